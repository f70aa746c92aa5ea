/**
 * The fake SQL database of `virtual()`. It has transactions for `{ tx }`, and keeps the invariants
 * of `contract/sql.ts`. It has no savepoints, and detects no deadlocks. Guards stay in the keyspace.
 *
 * Invariants:
 * - I1 A staged call runs `STAGED_MS` after its commit, or earlier if a call waits for it.
 * - I2 A transaction changes only rows that it has locked, so a rollback can restore them.
 * - I3 A transaction rolls back as soon as a process that has used it is killed.
 */
import type { Bytes } from "../base/bytes.ts";
import { fail, type Failure, QuorateError } from "../base/errors.ts";
import { type Clock, sleep } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { decodeData, encodeArgs } from "../contract/json-data.ts";
import type { CallOptions, Keyspace } from "../contract/keyspace.ts";
import * as sql from "../contract/sql.ts";
import { REQUEST_BYTES_MAX } from "../contract/validate.ts";
import { accepts } from "../mechanisms/selection/guard/guard.ts";
import { admit, guardRecord } from "../mechanisms/selection/guard/procedures.ts";

const STAGED_MS = 50;
const TIMEOUT_MS = 10_000;
const WAIT_MS_MAX = 0x7fff_ffff;

type Action = () => unknown;

interface Transaction {
  readonly id: string;
  readonly ended: AbortController;
  /** Aborts when the transaction releases a lock or ends. */
  unlocked: AbortController;
  readonly guards: Map<string, sql.GuardState>;
  /** The locked keys whose work has not finished, and the writes of the finished work. */
  readonly running: Set<string>;
  readonly written: Map<string, Bytes>;
  /** These run before the locks are released. */
  readonly now: { readonly commit: Action[]; readonly rollback: Action[] };
  readonly staged: { readonly commit: Action[]; readonly rollback: Action[] };
  hasFailed: boolean;
  wasKilled?: true;
  ending?: Promise<void>;
}

export class VirtualDatabase implements sql.SqlSupport {
  readonly guardTable: sql.GuardTable;
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  readonly #transactions = new WeakMap<object, Transaction>();
  readonly #locks = new Map<string, Transaction>();
  /** The message ids of inboxes, and when each expires. */
  readonly #ids = new Map<string, number>();
  readonly #refused: { readonly of: sql.JoinOptions; readonly error: string }[] = [];
  readonly #staged: Action[] = [];
  #moved: Promise<unknown> = Promise.resolve();
  #count = 0;

  constructor(keyspace: Keyspace, clock: Clock) {
    [this.#keyspace, this.#clock] = [keyspace, clock];
    this.guardTable = this.#guardsThrough(keyspace);
  }

  async transaction<T>(work: (tx: sql.SqlTransaction) => T | PromiseLike<T>): Promise<T> {
    const tx = {} as sql.SqlTransaction;
    const own: Transaction = {
      id: String(++this.#count),
      ended: new AbortController(),
      unlocked: new AbortController(),
      guards: new Map(),
      running: new Set(),
      written: new Map(),
      now: { commit: [], rollback: [] },
      staged: { commit: [], rollback: [] },
      hasFailed: false,
    };
    this.#transactions.set(tx, own);
    let end: "commit" | "rollback" = "rollback";
    try {
      const result = await work(tx);
      requireOpen("world.transaction", own);
      end = "commit";
      return result;
    } finally {
      await (own.ending ??= this.#end(own, end));
    }
  }

  /** Returns the database as the process of `keyspace` sees it. `killed` aborts at its kill. */
  seenBy(keyspace: Keyspace, killed: AbortSignal): sql.SqlSupport {
    const rollBack = (own: Transaction): void => {
      own.wasKilled = true;
      own.ending ??= this.#end(own, "rollback");
    };
    return {
      guardTable: this.#guardsThrough(keyspace),
      awaitStaged: () => this.awaitStaged(),
      refusals: (of) => this.refusals(of),
      peek: (of, keys) => this.peek(of, keys),
      join: (tx, options) => {
        const own = this.#transactions.get(tx as object);
        if (own !== undefined && killed.aborted) rollBack(own);
        else if (own !== undefined)
          onAbort(
            own.ended.signal,
            onAbort(killed, () => rollBack(own)),
          );
        return this.join(tx, options);
      },
    };
  }

  #guardsThrough(keyspace: Keyspace): sql.GuardTable {
    const last: sql.GuardTable["last"] = async (key, options) => {
      const [kv] = (await keyspace.call({ kind: "range", key }, options)).kvs;
      if (kv === undefined) return undefined;
      const { token, holder } = guardRecord.decode(kv);
      return { token, holder };
    };
    return {
      last,
      raise: async (key, { token, holder }, options) => {
        for (;;) {
          await this.#awaitUnlocked(key, options);
          try {
            await keyspace.run(admit, { key, object: "guard", token, holder }, options);
            // A transaction may have admitted an older token while the call was on its way.
            if (!this.#locks.has(key)) return { token, holder };
          } catch (error) {
            if (!QuorateError.is(error, "STALE_TOKEN")) throw error;
            const stored = await last(key, options);
            if (stored !== undefined) return stored;
          }
        }
      },
      clear: async (key, options) => {
        await this.#awaitUnlocked(key, options);
        return (await keyspace.call({ kind: "deleteRange", key }, options)).deleted > 0;
      },
    };
  }

  /** Waits until no transaction has locked `key`. After an abort, the caller's next call throws. */
  async #awaitUnlocked(key: Bytes, options: CallOptions = {}): Promise<void> {
    const { signal = new AbortController().signal, timeoutMs = TIMEOUT_MS } = options;
    const until = this.#clock.monotonicMs() + timeoutMs;
    for (;;) {
      const holder = this.#locks.get(key);
      if (holder === undefined || signal.aborted) return;
      const leftMs = Math.min(until - this.#clock.monotonicMs(), WAIT_MS_MAX);
      if (leftMs <= 0) {
        const what = `was locked by an open transaction for ${timeoutMs} ms`;
        throw fail("TIMEOUT", { object: "guard", what, remedy: "End it, or pass it as tx." });
      }
      await sleep(this.#clock, leftMs, AbortSignal.any([signal, holder.unlocked.signal]));
    }
  }

  async #end(own: Transaction, end: "commit" | "rollback"): Promise<void> {
    for (const act of own.now[end]) await act();
    for (const [key, holder] of this.#locks) if (holder === own) this.#locks.delete(key);
    own.ended.abort();
    own.unlocked.abort();
    for (const call of own.staged[end]) this.#staged.push(call);
    this.#clock.after(STAGED_MS, () => void this.awaitStaged());
  }

  async awaitStaged(): Promise<void> {
    for (const call of this.#staged.splice(0)) this.#moved = this.#moved.then(call);
    await this.#moved;
  }

  async refusals({ prefix, object }: sql.JoinOptions): Promise<readonly string[]> {
    const own = this.#refused.filter(({ of }) => of.prefix === prefix && of.object === object);
    return own
      .slice(-sql.REFUSALS_MAX)
      .map(({ error }) => error)
      .toReversed();
  }

  async peek({ prefix }: sql.JoinOptions, keys: readonly Bytes[]): Promise<sql.Values | undefined> {
    return this.#locks.has(prefix + keys[0]) ? undefined : await this.#read(prefix, keys);
  }

  async join(tx: unknown, options: sql.JoinOptions): Promise<sql.JoinedTransaction> {
    const { prefix, object } = options;
    const own = this.#transactions.get(tx as object);
    if (own === undefined) {
      const what = "is stored in virtual:, which cannot take part in this transaction";
      throw fail("TX_ELSEWHERE", { object, what, remedy: "Use the tx of world.transaction." });
    }
    requireOpen(object, own);
    const keyspace = this.#keyspace;
    const later = (call: sql.DeferredCall): Action => this.#stagedCall(call, options);
    const read = (keys: readonly Bytes[]): Promise<sql.Values> => this.#read(prefix, keys, own);
    return {
      requireNoRollback: () => requireOpen(object, own),
      stage: async (calls) => {
        requireOpen(object, own);
        for (const action of calls.map(later)) own.staged.commit.push(action);
      },
      prepare: async (procedure, args, settle) => {
        const { result } = await keyspace.run(procedure, args(own.id), { prefix });
        const calls = settle(result, own.id);
        if (calls !== undefined) {
          own.staged.commit.push(later(calls.onCommit));
          own.staged.rollback.push(later(calls.onRollback));
          if (own.ended.signal.aborted) await later(calls.onRollback)();
        }
        return result;
      },
      outside: (work) => work(own.ended.signal),
      read: async (keys) => {
        requireOpen(object, own);
        return await read(keys);
      },
      lock: async (keys, waitMs, expected) => {
        const key = prefix + keys[0];
        const wasLocked = this.#locks.get(key) === own;
        if (!(await this.#lock(own, key, waitMs)) || own.running.has(key)) return undefined;
        own.running.add(key);
        const values = await read(keys);
        requireOpen(object, own);
        if (values.values[0] === expected) return values;
        own.running.delete(key);
        if (!wasLocked && this.#locks.get(key) === own) this.#locks.delete(key);
        own.unlocked.abort();
        own.unlocked = new AbortController();
        return values;
      },
      finish: async (key, write) => {
        requireOpen(object, own);
        own.running.delete(prefix + key);
        if (write === undefined) return;
        own.written.set(prefix + write.key, write.value);
        own.staged.commit.push(later(write.call));
      },
      remember: async (key, keepMs) => {
        await this.#lock(own, prefix + key, Infinity);
        const [before = -Infinity, now] = [this.#ids.get(prefix + key), this.#clock.monotonicMs()];
        if (before > now) return false;
        own.now.rollback.unshift(() => this.#ids.set(prefix + key, before));
        this.#ids.set(prefix + key, now + keepMs);
        return true;
      },
      raise: async (key, token, holder) => {
        await this.#lock(own, prefix + key, Infinity);
        const [kv] = (await keyspace.call({ kind: "range", key: (prefix + key) as Bytes })).kvs;
        const last = own.guards.get(prefix + key) ?? (kv && guardRecord.decode(kv));
        if (last !== undefined && !accepts(last, token, holder)) return last;
        own.guards.set(prefix + key, { token, holder });
        // Ignore a refusal: a call without `tx` may have stored a higher token meanwhile.
        const args = { key, object, token, holder };
        own.now.commit.push(() => keyspace.run(admit, args, { prefix }).catch(() => {}));
        return { token, holder };
      },
      abort: async () => void (own.hasFailed = true),
    };
  }

  async #read(prefix: Bytes, keys: readonly Bytes[], own?: Transaction): Promise<sql.Values> {
    await this.awaitStaged();
    const values = keys.map(async (part) => {
      const key = (prefix + part) as Bytes;
      const { kvs } = await this.#keyspace.call({ kind: "range", key });
      return own?.written.get(key) ?? kvs[0]?.value;
    });
    return { values: await Promise.all(values), now: this.#clock.wallMs(), storeId: "virtual" };
  }

  /** Locks `key` until `own` ends. Returns false if another transaction keeps it for `waitMs`. */
  async #lock(own: Transaction, key: string, waitMs: number): Promise<boolean> {
    const until = this.#clock.monotonicMs() + waitMs;
    for (;;) {
      requireOpen("world.transaction", own);
      const holder = this.#locks.get(key) ?? own;
      if (holder === own) break;
      const leftMs = Math.min(until - this.#clock.monotonicMs(), WAIT_MS_MAX);
      if (leftMs <= 0) return false;
      await sleep(this.#clock, leftMs, holder.unlocked.signal);
    }
    this.#locks.set(key, own);
    return true;
  }

  /** Returns a function that runs `call`. Nobody awaits it, so its error is kept for `explain`. */
  #stagedCall({ procedure, args }: sql.DeferredCall, of: sql.JoinOptions): Action {
    const { prefix } = of;
    const request = { kind: "run", procedure, args: encodeArgs(args, procedure), prefix } as const;
    if (request.args.length > REQUEST_BYTES_MAX) {
      const what = `the payload is longer than ${REQUEST_BYTES_MAX} bytes`;
      throw fail("TOO_LARGE", { object: of.object, what, remedy: "Make it shorter." });
    }
    const run = async (): Promise<void> => {
      const result = decodeData((await this.#keyspace.call(request)).result);
      // A batch procedure returns its errors instead of throwing them.
      for (const step of (Array.isArray(result) ? result : []) as { failure?: Failure }[])
        if (step.failure !== undefined) throw new QuorateError(step.failure);
    };
    return () => run().catch((error: unknown) => this.#refused.push({ of, error: String(error) }));
  }
}

function requireOpen(object: string, { ended, hasFailed, wasKilled }: Transaction): void {
  if (!ended.signal.aborted && !hasFailed && !wasKilled) return;
  const what = wasKilled
    ? "the transaction was rolled back, because its process was killed"
    : `the transaction has ${hasFailed ? "failed, and can only roll back" : "ended"}`;
  throw fail("INVALID", { object, what, remedy: "Use a new transaction." });
}
