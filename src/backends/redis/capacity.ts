/**
 * Tracks whether Redis is full, and sends the requests that need memory.
 *
 * Invariants:
 * - I1 Redis counts as full only if it still refuses a commit after the history was trimmed.
 * - I2 In a full Redis, a commit runs only if it was checked against the reserves.
 */
import type { HistoryDropper } from "../../contract/object-history.ts";
import type { CommitLock, Sent } from "./commit-lock.ts";
import type { Connection, Request } from "./connection.ts";
import { codeOf } from "./errors.ts";
import type { List } from "./replies.ts";

interface Full {
  /** The first of `RESERVES` that had room. */
  readonly reserve: number;
}

export class Capacity {
  readonly #connection: Connection;
  readonly #lock: CommitLock;
  readonly #history: HistoryDropper;
  #full: Full | undefined;

  constructor(connection: Connection, lock: CommitLock, history: HistoryDropper) {
    this.#history = history;
    this.#connection = connection;
    this.#lock = lock;
  }

  /** Undefined unless Redis is full. */
  get full(): Full | undefined {
    return this.#full;
  }

  /** Returns undefined if Redis is full. The request has then not run. */
  async sendIfRoom(request: Request, limitMs: number): Promise<Sent | undefined> {
    // The first trim spares the newest commit, which watches may still need. The second does not.
    for (let trims = this.#full === undefined ? 0 : 1; ; trims++) {
      try {
        const sent = await this.#lock.send(request, { variant: "growing", limitMs });
        this.#full = undefined;
        this.#history.onRoom(false);
        return sent;
      } catch (error) {
        if (codeOf(error) !== "OOM") throw error;
      }
      const trim = { op: "trim", includesNewest: trims === 1 };
      const [reserve, hasNewest] = (await this.#connection.send(trim)) as List;
      if (trims === 0 || hasNewest === 1) continue;
      this.#full = { reserve: reserve as number };
      this.#history.onRoom(true);
      return undefined;
    }
  }

  sendToFull(request: Request, limitMs: number): Promise<Sent> {
    return this.#lock.send({ ...request, ...this.#full, isFull: true }, { limitMs });
  }
}
