/**
 * Implements the transaction that a procedure runs in. It reads from a source at a fixed revision:
 * either the store's latest state, or a client's read cache.
 *
 * Invariants:
 * - I1 All reads see one revision plus the procedure's own writes.
 * - I2 A procedure makes at most 96 reads and 96 writes. For a batch procedure, both limits are
 *   1,024.
 * - I3 A `Suspension` poisons the transaction. Every later read or write throws again, and the
 *   evaluator discards the transaction.
 */
import type { Bytes } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import { COMMIT_REVISION } from "./commit-revision.ts";
import { dueKey, dueValue } from "./due.ts";
import type { CommitRevision, Procedure, ProcedureName, Tx, TxRangeOptions } from "./procedure.ts";
import { BATCH_KEYS_MAX, PROCEDURE_KEYS_MAX } from "./procedure.ts";
import type { KeyValue } from "./requests.ts";
import { Suspension } from "./suspension.ts";
import { toKeyValue } from "./range.ts";

/**
 * Reads keys at a fixed revision. Each method may throw `Suspension` if the data must be fetched
 * first.
 */
export interface ReadSource {
  /** The offset that is added to a revision to form a fencing token. */
  readonly tokenBase: number;
  get(key: Bytes): KeyValue | undefined;
  range(key: Bytes, end: Bytes, options: TxRangeOptions): readonly KeyValue[];
  byAge(key: Bytes, end: Bytes, limit: number | undefined): readonly KeyValue[];
}

/**
 * A write by a procedure. The transaction keeps only the last write to each key. Writes are ordered
 * by when their key was first written.
 */
export type Write =
  | { readonly kind: "put"; readonly key: Bytes; readonly value: Bytes; readonly lease: bigint }
  | { readonly kind: "delete"; readonly key: Bytes };

export class ProcedureTx implements Tx {
  readonly #source: ReadSource;
  readonly #name: string;
  readonly #keysMax: number;
  readonly #writes = new Map<Bytes, Write>();
  readonly #deadlines = new Set<Bytes>();
  #reads = 0;
  #poisoned = false;
  readonly now: number;

  constructor(
    source: ReadSource,
    { name, isBatch }: Pick<Procedure<never, unknown>, "name" | "isBatch">,
    now: number,
  ) {
    this.#source = source;
    this.#name = name;
    this.#keysMax = isBatch === true ? BATCH_KEYS_MAX : PROCEDURE_KEYS_MAX;
    this.now = now;
  }

  get poisoned(): boolean {
    return this.#poisoned;
  }
  get writes(): readonly Write[] {
    return [...this.#writes.values()];
  }
  /** The keys of the timers that this transaction set with `due` or removed with `cancelDue`. */
  get deadlines(): ReadonlySet<Bytes> {
    return this.#deadlines;
  }
  get commitRevision(): CommitRevision {
    return COMMIT_REVISION;
  }

  get tokenBase(): number {
    return this.#source.tokenBase;
  }

  get(key: Bytes): KeyValue | undefined {
    const own = this.#writes.get(key);
    if (own?.kind === "delete") return undefined;
    const stored = this.#read(() => this.#source.get(key));
    if (own !== undefined) return applyPut(own, stored);
    return stored === undefined ? undefined : toKeyValue(stored);
  }

  range(key: Bytes, end: Bytes, options: TxRangeOptions = {}): readonly KeyValue[] {
    const own = this.#writesInRange(key, end);
    const limit = options.limit === undefined ? undefined : options.limit + own.length;
    const stored = this.#read(() => this.#source.range(key, end, { ...options, limit }));
    const merged = this.#merge(stored, own);
    merged.sort((a, b) => (a.key < b.key ? -1 : 1));
    if (options.reverse === true) merged.reverse();
    return options.limit === undefined ? merged : merged.slice(0, options.limit);
  }

  byAge(
    key: Bytes,
    end: Bytes,
    options: { readonly limit?: number | undefined } = {},
  ): readonly KeyValue[] {
    const own = this.#writesInRange(key, end);
    const limit = options.limit === undefined ? undefined : options.limit + own.length;
    const stored = this.#read(() => this.#source.byAge(key, end, limit));
    const merged = this.#merge(stored, own);
    // The sort is stable, so keys created by this transaction stay in the order in which it wrote
    // them.
    merged.sort((a, b) => ageOf(a) - ageOf(b));
    return options.limit === undefined ? merged : merged.slice(0, options.limit);
  }

  put(key: Bytes, value: Bytes, options: { readonly lease?: bigint | undefined } = {}): void {
    this.#write({ kind: "put", key, value, lease: options.lease ?? 0n });
  }

  delete(key: Bytes): void {
    this.#write({ kind: "delete", key });
  }

  due<A>(
    atMs: number,
    object: string,
    procedure: ProcedureName<A>,
    args: A,
    prefix: Bytes = "" as Bytes,
  ): void {
    // Keys store whole milliseconds. Round a future deadline up so that it never fires early. Round
    // any other deadline down so that it fires at once.
    const key = dueKey(atMs > this.now ? Math.ceil(atMs) : atMs, object);
    this.put(key, dueValue(procedure, args, prefix));
    this.#deadlines.add(key);
  }

  cancelDue(atMs: number, object: string): void {
    for (const key of [dueKey(atMs, object), dueKey(Math.ceil(atMs), object)]) {
      this.delete(key);
      this.#deadlines.add(key);
    }
  }

  #write(write: Write): void {
    if (this.#poisoned) throw new Suspension();
    this.#deadlines.delete(write.key);
    if (write.key === "") {
      throw fail("INVALID", {
        object: this.#object(),
        what: "writes an empty key",
        remedy: "Name a key.",
      });
    }
    this.#writes.set(write.key, write);
    if (this.#writes.size > this.#keysMax) this.#throwTooMany("writes");
  }

  #read<T>(read: () => T): T {
    if (this.#poisoned) throw new Suspension();
    if (++this.#reads > this.#keysMax) this.#throwTooMany("reads");
    try {
      return read();
    } catch (error) {
      if (error instanceof Suspension) this.#poisoned = true;
      throw error;
    }
  }

  #throwTooMany(what: string): never {
    throw fail("TOO_MANY_OPERATIONS", {
      object: this.#object(),
      what: `needs more than ${this.#keysMax} ${what}`,
      remedy: "Split the work into several transactions.",
    });
  }

  #object(): string {
    return `procedure ${this.#name}`;
  }

  #writesInRange(key: Bytes, end: Bytes): readonly Write[] {
    return [...this.#writes.values()].filter((write) => write.key >= key && write.key < end);
  }

  #merge(stored: readonly KeyValue[], own: readonly Write[]): KeyValue[] {
    if (own.length === 0) return stored.map(toKeyValue);
    const byKey = new Map(stored.map((kv) => [kv.key, toKeyValue(kv)]));
    for (const write of own) {
      if (write.kind === "delete") byKey.delete(write.key);
      else byKey.set(write.key, applyPut(write, byKey.get(write.key)));
    }
    return [...byKey.values()];
  }
}

/**
 * Returns the key's state after `write`. Revision 0 stands for the commit revision, which is not
 * known yet.
 */
function applyPut(write: Write & { readonly kind: "put" }, before: KeyValue | undefined): KeyValue {
  return {
    key: write.key,
    value: write.value,
    createRevision: before?.createRevision ?? 0,
    modRevision: 0,
    version: (before?.version ?? 0) + 1,
    lease: write.lease,
  };
}

function ageOf(kv: KeyValue): number {
  return kv.createRevision === 0 ? Number.MAX_SAFE_INTEGER : kv.createRevision;
}
