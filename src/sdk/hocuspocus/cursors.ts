/**
 * Shares the cursors of one open document with the other servers. A cursor is the awareness state
 * of one Yjs client.
 *
 * Invariants:
 * - I1 A server announces only the cursors of its own editors, so they end with its session.
 * - I2 One request is in flight, with the latest state of each cursor that has changed.
 *
 * A provider renews its cursor every 15 s. That also repairs the announcements of a lost session.
 */
import type { AwarenessUpdate, ConnectionTransactionOrigin } from "@hocuspocus/server";
import {
  applyAwarenessUpdate,
  encodeAwarenessUpdate,
  removeAwarenessStates,
} from "y-protocols/awareness";
import { Backoff } from "../../base/ports/backoff.ts";
import { idle, sleep } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { warn } from "../../mechanisms/kit/object/warn.ts";
import { isTemporaryForMember } from "../../mechanisms/kit/object/retry-waiting.ts";
import type { Replica } from "./replica.ts";
import { FROM_LOG } from "./updates.ts";

/** A cursor moves with every key, and each announcement is a write. Pauses last 50 to 100 ms. */
const INTERVAL_MS = 100;
const CURSORS_MAX = 1_000;
/** An editor has one cursor, but can invent more. Each takes room in the backend. */
const CURSORS_PER_EDITOR_MAX = 8;

export class Cursors {
  readonly #replica: Replica;
  /** The clients of this server, each with its connection. */
  readonly #own = new Map<number, object | undefined>();
  #hasWarned = false;
  readonly #changed = new Set<number>();
  #isAnnouncing = false;

  constructor(replica: Replica) {
    this.#replica = replica;
    replica.document.awareness.on("update", this.#onUpdate);
    onAbort(replica.unloaded, () => {
      replica.document.awareness.off("update", this.#onUpdate);
      this.#onUpdate({ added: [], updated: [], removed: [...this.#own.keys()] }, null);
    });
  }

  /** Shows the cursors of other servers until the document is unloaded. Never rejects. */
  async follow(): Promise<void> {
    const { log, unloaded } = this.#replica;
    const backoff = new Backoff(log.on.layer);
    const isStopped = (): boolean => unloaded.aborted || log.on.layer.closing.aborted;
    let shown: ReadonlyMap<string, Uint8Array> = new Map();
    while (!isStopped()) {
      try {
        for await (const all of log.handle.announcements({ signal: unloaded })) {
          this.#show(all, shown);
          shown = all;
        }
      } catch (error) {
        if (isStopped()) return;
        if (!isTemporaryForMember(error)) return warn(log.on, "cannot read cursors", error);
        await backoff.pause(unloaded);
      }
    }
  }

  #show(all: ReadonlyMap<string, Uint8Array>, before: ReadonlyMap<string, Uint8Array>): void {
    const { awareness } = this.#replica.document;
    const gone = [...before.keys()].filter((id) => !all.has(id)).map(Number);
    const others = gone.filter((client) => !this.#own.has(client));
    removeAwarenessStates(awareness, others, FROM_LOG);
    for (const [id, state] of all) {
      try {
        if (state !== before.get(id)) applyAwarenessUpdate(awareness, state, FROM_LOG);
      } catch {
        // Another program has announced something that is not a cursor.
      }
    }
  }

  readonly #onUpdate = ({ added, updated, removed }: AwarenessUpdate, origin: unknown): void => {
    const { connection } = Object(origin) as Partial<ConnectionTransactionOrigin>;
    const present = [...added, ...updated] as number[];
    // A newer state from another server means that the editor has moved there.
    for (const client of [...(removed as number[]), ...(origin === FROM_LOG ? present : [])])
      if (this.#own.delete(client)) this.#changed.add(client);
    for (const client of origin === FROM_LOG ? [] : present) {
      if (this.#own.has(client) || this.#hasRoom(connection)) this.#own.set(client, connection);
      if (this.#own.has(client)) this.#changed.add(client);
      // Hocuspocus removes a cursor with its connection only if it had never seen it before.
      if (connection !== undefined) this.#replica.document.getClients(connection).add(client);
    }
    if (!this.#isAnnouncing) void this.#announceAll();
  };

  #hasRoom(connection: object | undefined): boolean {
    if (this.#own.size >= CURSORS_MAX) return false;
    const { length } = [...this.#own.values()].filter((each) => each === connection);
    return connection === undefined || length < CURSORS_PER_EDITOR_MAX;
  }

  /** It goes on after the document is unloaded, because the session would keep the cursors. */
  async #announceAll(): Promise<void> {
    const { layer } = this.#replica.log.on;
    const backoff = new Backoff(layer, { minMs: INTERVAL_MS });
    this.#isAnnouncing = true;
    while (this.#changed.size > 0 && !layer.closing.aborted) {
      const clients = [...this.#changed];
      this.#changed.clear();
      const ended = await Promise.all(clients.map((client) => this.#announce(client)));
      if (ended.every(Boolean)) backoff.reset();
      await sleep(idle(layer.clock), backoff.nextMs(), layer.closing);
    }
    this.#isAnnouncing = false;
  }

  /** Returns false after a temporary error, and marks the cursor as changed again. */
  async #announce(client: number): Promise<boolean> {
    const { log, document } = this.#replica;
    try {
      const isOwn = this.#own.has(client);
      const state = isOwn ? encodeAwarenessUpdate(document.awareness, [client]) : undefined;
      await log.handle.announce(String(client), state);
    } catch (error) {
      if (isTemporaryForMember(error)) {
        this.#changed.add(client);
        return false;
      }
      if (!this.#hasWarned && !log.on.layer.closing.aborted)
        warn(log.on, "cannot share a cursor", error);
      this.#hasWarned = true;
    }
    return true;
  }
}
