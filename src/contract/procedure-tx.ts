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
 * - I4 Keys and values are byte strings, whatever the procedure passes.
 * - I5 A procedure reads at most 16 MiB and writes at most 4 MiB.
 * - I6 A transaction that exceeded a limit fails, even if the procedure catches the error.
 * - I7 A procedure has one budget of steps, whatever is stored (`budget.ts`).
 */
import type { Bytes } from "../base/bytes.ts";
import { fail, failure, QuorateError, type Failure } from "../base/errors.ts";
import { COPY_STEPS, spend, spendOnJson, withBudget } from "./budget.ts";
import { COMMIT_REVISION } from "./commit-revision.ts";
import {
  DEADLINE_BYTES_MAX,
  deadlineKey,
  deadlineValue,
  withKeyPrefix,
  type DeadlineScope,
} from "./deadline.ts";
import { decodeData } from "./json-data.ts";
import {
  BATCH_KEYS_MAX,
  PROCEDURE_KEYS_MAX,
  READ_BYTES_MAX,
  WRITE_BYTES_MAX,
  type CommitRevision,
  type Procedure,
  type ProcedureName,
  type Reserve,
  type Tx,
  type TxRangeOptions,
} from "./procedure.ts";
import type { KeyValue } from "./requests.ts";
import { Suspension } from "./suspension.ts";
import { toKeyValue } from "./range.ts";
import { requireBytes } from "./validate.ts";

/**
 * Reads keys at a fixed revision. Each method may throw `Suspension` if the data must be fetched
 * first.
 */
export interface ReadSource {
  /** The offset that is added to a revision to form a fencing token. */
  readonly tokenBase: number;
  /** Absent if the store gets a new token base instead. */
  readonly skips?: Tx["skips"];
  /** Set if the backend accepts less than `WRITE_BYTES_MAX`. */
  readonly writeBytesMax?: number;
  readonly conditionsMax?: number;
  /** The name of the caller, if the backend has users. */
  readonly user?: string | undefined;
  /** Absent if every caller may use every key. */
  may?(access: "read" | "write", key: Bytes): boolean;
  get(key: Bytes): KeyValue | undefined;
  range(key: Bytes, end: Bytes, options: TxRangeOptions): readonly KeyValue[];
  byAge(key: Bytes, end: Bytes, limit: number | undefined): readonly KeyValue[];
  /** Throws if a write to `key` cannot commit, for example because the caller may only read. */
  authorizeWrite?(key: Bytes): void;
  /** Throws unless the caller may set and cancel deadlines of `object`. Absent if everyone may. */
  authorizeDeadline?(object: Bytes): void;
  /** Returns the caller's permissions below `prefix`, or undefined if they cover all of it. */
  scopeWithin?(prefix: Bytes): DeadlineScope | undefined;
}

/**
 * A write by a procedure. The transaction keeps only the last write to each key. Writes are ordered
 * by when their key was first written.
 */
export type Write =
  | { readonly kind: "put"; readonly key: Bytes; readonly value: Bytes; readonly lease: bigint }
  | { readonly kind: "delete"; readonly key: Bytes };

/** The state of a key in the transaction before a write. */
interface Undo {
  readonly key: Bytes;
  readonly write: Write | undefined;
  readonly isDeadline: boolean;
}

export class ProcedureTx implements Tx {
  readonly #source: ReadSource;
  readonly #name: string;
  readonly #keysMax: number;
  readonly #writes = new Map<Bytes, Write>();
  readonly #deadlines = new Set<Bytes>();
  readonly #undo: Undo[] = [];
  #reads = 0;
  #readBytes = 0;
  #writeBytes = 0;
  #exceeded: Error | undefined;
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
  /** The writes to commit. Throws if the transaction exceeded a limit. */
  get writes(): readonly Write[] {
    if (this.#exceeded !== undefined) throw this.#exceeded;
    return [...this.#writes.values()];
  }
  /** The keys of the deadlines that this transaction set or cancelled. */
  get deadlines(): ReadonlySet<Bytes> {
    return this.#deadlines;
  }
  get commitRevision(): CommitRevision {
    return COMMIT_REVISION;
  }

  get tokenBase(): number {
    return this.#source.tokenBase;
  }

  get skips(): Tx["skips"] {
    return this.#source.skips ?? [];
  }

  get readBytes(): number {
    return this.#readBytes;
  }

  get writeBytesMax(): number {
    return this.#source.writeBytesMax ?? WRITE_BYTES_MAX;
  }

  get conditionsMax(): number | undefined {
    return this.#source.conditionsMax;
  }

  get room(): Tx["room"] {
    return "ample";
  }

  /** Runs `procedure` with the JSON `args` and within its budget, on the keys below `prefix`. */
  run(procedure: Procedure<never, unknown>, args: Bytes, prefix: Bytes): unknown {
    return withBudget(this.#object(), () => {
      spendOnJson(args);
      return procedure.run(withKeyPrefix(this, prefix), decodeData(args) as never);
    });
  }

  may(access: "read" | "write", key: Bytes): boolean {
    return this.#source.may?.(access, requireBytes(key, "key")) ?? true;
  }

  get(key: Bytes): KeyValue | undefined {
    const own = this.#writes.get(requireBytes(key, "key"));
    if (own?.kind === "delete") return undefined;
    const stored = this.#read(() => this.#source.get(key));
    this.#countRead(sizeOf(own ?? stored));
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
    const lease = options.lease ?? 0n;
    if (typeof lease !== "bigint") throw this.#invalid("names a lease that is not a bigint");
    this.#write({ kind: "put", key, value: requireBytes(value, "value"), lease });
  }

  delete(key: Bytes): void {
    this.#write({ kind: "delete", key });
  }

  setDeadline<A>(
    atMs: number,
    object: string,
    procedure: ProcedureName<A>,
    args: A,
    prefix: Bytes = "" as Bytes,
  ): void {
    this.#checkDeadline(atMs, object);
    requireBytes(prefix, "prefix");
    // Keys store whole milliseconds. Round a future deadline up so that it never fires early. Round
    // any other deadline down so that it fires at once.
    const key = deadlineKey(atMs > this.now ? Math.ceil(atMs) : atMs, object);
    const plain = deadlineValue(procedure, args, prefix, undefined);
    if (key.length + plain.length > DEADLINE_BYTES_MAX) {
      const what = `sets a deadline of more than ${DEADLINE_BYTES_MAX} bytes; it wrote nothing`;
      throw fail("TOO_LARGE", {
        object: this.#object(),
        what,
        remedy: "Use shorter names and ids.",
      });
    }
    const scope = this.#source.scopeWithin?.(prefix);
    const user = procedure.needsUser && this.#source.user;
    const isPlain = scope === undefined && user === undefined;
    this.put(key, isPlain ? plain : deadlineValue(procedure, args, prefix, scope, user));
    this.#deadlines.add(key);
  }

  cancelDeadline(atMs: number, object: string): void {
    this.#checkDeadline(atMs, object);
    for (const key of [deadlineKey(atMs, object), deadlineKey(Math.ceil(atMs), object)]) {
      this.delete(key);
      this.#deadlines.add(key);
    }
  }

  atomically<T>(step: () => T): T {
    const start = this.#undo.length;
    try {
      return step();
    } catch (error) {
      for (const { key, write, isDeadline } of this.#undo.splice(start).reverse()) {
        const undone = this.#writes.get(key);
        this.#writeBytes += sizeOf(write) - sizeOf(undone);
        this.replaced?.(key, undone, write);
        if (write === undefined) this.#writes.delete(key);
        else this.#writes.set(key, write);
        if (isDeadline) this.#deadlines.add(key);
        else this.#deadlines.delete(key);
      }
      throw error;
    }
  }

  useReserve(_reserve: Reserve): void {}

  /** Called when the transaction's write to `key` changes. Undefined stands for no write. */
  protected replaced?(key: Bytes, before?: Write, after?: Write): void;

  #checkDeadline(atMs: number, object: string): void {
    if (typeof atMs !== "number" || Number.isNaN(atMs))
      throw this.#invalid("names a deadline whose time is not a number");
    const key = requireBytes(object, "key");
    this.#source.authorizeDeadline?.(key);
  }

  #write(write: Write): void {
    this.#checkUsable();
    const key = requireBytes(write.key, "key");
    this.#source.authorizeWrite?.(key);
    if (key === "") throw this.#invalid("writes an empty key");
    const before = this.#writes.get(key);
    this.#undo.push({ key, write: before, isDeadline: this.#deadlines.delete(key) });
    this.#writes.set(key, write);
    this.#writeBytes += sizeOf(write) - sizeOf(before);
    this.replaced?.(key, before, write);
    if (this.#writes.size > this.#keysMax)
      this.#exceed("TOO_MANY_OPERATIONS", `needs more than ${this.#keysMax} writes`);
    if (this.#writeBytes > WRITE_BYTES_MAX)
      this.#exceed("TOO_LARGE", `writes more than ${WRITE_BYTES_MAX} bytes`);
  }

  #read<T>(read: () => T): T {
    this.#checkUsable();
    if (++this.#reads > this.#keysMax)
      this.#exceed("TOO_MANY_OPERATIONS", `needs more than ${this.#keysMax} reads`);
    try {
      return read();
    } catch (error) {
      if (error instanceof Suspension) this.#poisoned = true;
      throw error;
    }
  }

  #countRead(bytes: number): void {
    this.#readBytes += bytes;
    if (this.#readBytes > READ_BYTES_MAX)
      this.#exceed("TOO_LARGE", `reads more than ${READ_BYTES_MAX} bytes`);
  }

  #checkUsable(): void {
    if (this.#poisoned) throw new Suspension();
    if (this.#exceeded !== undefined) throw this.#exceeded;
  }

  #exceed(code: "TOO_LARGE" | "TOO_MANY_OPERATIONS", what: string): never {
    const remedy = "Split the work into several transactions.";
    this.#exceeded = fail(code, { object: this.#object(), what, remedy });
    throw this.#exceeded;
  }

  #invalid(what: string): Error {
    return fail("INVALID", { object: this.#object(), what, remedy: "Check its arguments." });
  }

  #object(): string {
    return `procedure ${this.#name}`;
  }

  #writesInRange(key: Bytes, end: Bytes): readonly Write[] {
    requireBytes(key, "key");
    requireBytes(end, "range end");
    return [...this.#writes.values()].filter((write) => write.key >= key && write.key < end);
  }

  #merge(stored: readonly KeyValue[], own: readonly Write[]): KeyValue[] {
    spend(COPY_STEPS * (stored.length + own.length));
    for (const kv of stored) this.#countRead(sizeOf(kv));
    for (const write of own) this.#countRead(sizeOf(write));
    if (own.length === 0) return stored.map(toKeyValue);
    const byKey = new Map(stored.map((kv) => [kv.key, toKeyValue(kv)]));
    for (const write of own) {
      if (write.kind === "delete") byKey.delete(write.key);
      else byKey.set(write.key, applyPut(write, byKey.get(write.key)));
    }
    return [...byKey.values()];
  }
}

/** Converts what a procedure threw into the error for its caller. It never includes a stack. */
export function thrownBy(object: string, error: unknown): Failure {
  if (QuorateError.is(error)) return error.failure;
  return failure("INVALID", {
    object,
    what: `threw ${error instanceof Error ? error.message : String(error)}; it wrote nothing`,
    remedy: "Fix the function or its arguments.",
  });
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

function sizeOf(entry: { readonly key: Bytes; readonly value?: Bytes } | undefined): number {
  return entry === undefined ? 0 : entry.key.length + (entry.value?.length ?? 0);
}

function ageOf(kv: KeyValue): number {
  return kv.createRevision === 0 ? Number.MAX_SAFE_INTEGER : kv.createRevision;
}
