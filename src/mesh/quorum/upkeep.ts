/**
 * The background work of a replica: hinted hand-off, anti-entropy, and the clean-up of tombstones.
 *
 * A tombstone is a version vector whose versions are all gone. Clean-up removes such entries from
 * every record, so it also keeps the vector of a live key short.
 *
 * Invariants:
 * - I1 A hint is dropped only after every owner has stored it, and only if it has not changed since.
 * - I2 An entry is removed only when it is `keepDeletedMs` old and every owner has stored it. So no
 *   owner can bring the deleted value back, however long it was away.
 * - I3 A step that fails is repeated in a later round, and delays no other kind of work.
 * - I4 A replica that has started empty may have lost acknowledged writes. It answers a read only after
 *   it has compared with each other replica in its view.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import { idle, sleep } from "../../base/ports/clock.ts";
import { reconcile } from "../anti-entropy/reconcile.ts";
import { BACKGROUND_TIMEOUT_MS } from "./links.ts";
import type { Command } from "./messages.ts";
import { NO_RECORD, tombstone } from "./record.ts";
import type { Replica } from "./replica.ts";

const HAND_OFF_MS = 1_000;
const CLEAN_UP_MS_MAX = 60_000;
/** The keys that one round works on at a time. Their writes share a flush. */
const BATCH = 32;

export interface UpkeepSettings {
  readonly antiEntropyMs: number;
  readonly keepDeletedMs: number;
}

export class Upkeep {
  /** When the last complete comparison with each other replica began, by the wall clock. */
  readonly comparedAtMs: Map<string, number> = new Map();
  /** The replicas that a replica which has started empty has not compared with yet. */
  readonly #uncompared = new Set<string>();
  #catchingUp: Promise<unknown> | undefined;
  readonly #replica: Replica;
  readonly #settings: UpkeepSettings;
  readonly #call: { readonly timeoutMs: number; readonly signal: AbortSignal };

  constructor(replica: Replica, settings: UpkeepSettings, signal: AbortSignal) {
    this.#replica = replica;
    this.#settings = settings;
    this.#call = { timeoutMs: BACKGROUND_TIMEOUT_MS, signal };
  }

  /** Works until the signal aborts. */
  start(): void {
    const { antiEntropyMs, keepDeletedMs } = this.#settings;
    const others = [...this.#replica.index.others.keys()];
    if (this.#replica.index.revisions.size === 0)
      for (const other of others) this.#uncompared.add(other);
    this.#replica.beforeRead = () => this.#catchUp();
    let round = this.#replica.links.peers.random.u32();
    void this.#repeat(HAND_OFF_MS, () => this.handOff());
    // Otherwise the first read after a member's death would still need that member.
    void this.#repeat(HAND_OFF_MS, () => this.#catchUp());
    void this.#repeat(antiEntropyMs, () => this.#compare(others[round++ % others.length]));
    void this.#repeat(Math.min(keepDeletedMs, CLEAN_UP_MS_MAX), () => this.#cleanUp());
  }

  /** Offers each hint to the owners that lack it and are in the view. Never rejects. */
  async handOff(): Promise<void> {
    const { index, links } = this.#replica;
    const due = [...index.others].filter(([to, { owed }]) => owed.size > 0 && links.isMember(to));
    await Promise.allSettled(
      due.map(([to, { owed }]) => this.#inBatches(owed, (key) => this.#deliver(key, to, owed))),
    );
  }

  async #deliver(key: string, to: string, owed: Set<string>): Promise<void> {
    const { index, links, storage } = this.#replica;
    const revision = index.revisions.get(key);
    const { record } = await storage.read(key);
    await links.ask(to, key, { kind: "merge", record }, this.#call);
    if (index.revisions.get(key) !== revision) return;
    owed.delete(key);
    if (index.isOwed(key)) return;
    try {
      await storage.change(key, (own) => (index.isOwed(key) ? own : NO_RECORD));
    } catch (error) {
      if (index.hints.has(key)) owed.add(key);
      throw error;
    }
  }

  /** Throws UNAVAILABLE if a comparison that I4 needs fails. */
  async #catchUp(): Promise<void> {
    const { links } = this.#replica;
    const missing = (): string[] => [...this.#uncompared].filter((other) => links.isMember(other));
    if (missing().length === 0) return;
    this.#catchingUp ??= Promise.allSettled(missing().map((other) => this.#compare(other))).then(
      () => (this.#catchingUp = undefined),
    );
    await this.#catchingUp;
    if (missing().length === 0) return;
    const what = `has started empty, and has not compared its data with ${missing().join(", ")}`;
    throw fail("UNAVAILABLE", { object: links.object, what, remedy: "Try again." });
  }

  async #compare(other: string | undefined): Promise<void> {
    const { peers, placement, service } = this.#replica.links;
    if (other === undefined || !this.#replica.links.isMember(other)) return;
    const shared = this.#replica.sharedWith(other);
    if (shared === undefined) return;
    const beganAtMs = peers.clock.wallMs();
    const options = { ...this.#call, scope: placement.fingerprint };
    const { skipped } = await reconcile(peers, other, `anti-entropy/${service}`, shared, options);
    if (skipped === 0) this.comparedAtMs.set(other, beganAtMs);
    // A record that cannot be compared now never will, and must not block all reads.
    this.#uncompared.delete(other);
  }

  async #cleanUp(): Promise<void> {
    const { index, links, storage } = this.#replica;
    const dueMs = links.peers.clock.wallMs() - this.#settings.keepDeletedMs;
    const keys: string[] = [];
    for (const [key, sinceMs] of index.retiredSinceMs) if (sinceMs <= dueMs) keys.push(key);

    await this.#inBatches(keys, async (key) => {
      const owners = links.placement.owners(key);
      if (!owners.every((owner) => links.isMember(owner))) return;
      const due = (await storage.read(key)).retired.filter(({ sinceMs }) => sinceMs <= dueMs);
      const entries = Object.fromEntries(due.map(({ writer, counter }) => [writer, counter]));
      const tell = (names: readonly string[], command: Command): Promise<unknown> =>
        Promise.all(names.map((to) => links.ask(to, key, command, this.#call)));
      await tell(owners, { kind: "merge", record: tombstone(entries) });
      // This replica is the first owner. It forgets last, so that it repeats a round that fails.
      await tell(owners.slice(1), { kind: "forget", entries });
      await tell(owners.slice(0, 1), { kind: "forget", entries });
    });
  }

  /**
   * Ends early if a whole batch fails, unless its keys were to blame. It begins at a random key,
   * because the keys that keep failing collect at the front.
   */
  async #inBatches(given: Iterable<string>, work: (key: string) => Promise<void>): Promise<void> {
    const keys = [...given];
    const start = keys.length > BATCH ? this.#replica.links.peers.random.u32() % keys.length : 0;
    for (const key of keys.splice(0, start)) keys.push(key);
    for (let at = 0; at < keys.length && !this.#call.signal.aborted; at += BATCH) {
      const results = await Promise.allSettled(keys.slice(at, at + BATCH).map(work));
      const isAway = results.every(
        (each) => each.status === "rejected" && !QuorateError.is(each.reason, "TOO_LARGE"),
      );
      if (isAway) return;
    }
  }

  async #repeat(everyMs: number, round: () => Promise<void>): Promise<void> {
    const { signal } = this.#call;
    for (;;) {
      await sleep(idle(this.#replica.links.peers.clock), everyMs, signal);
      if (signal.aborted) return;
      await round().catch(() => {});
    }
  }
}
