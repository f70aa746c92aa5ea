/**
 * Runs calls one after another on the mirror, and collects what a round needs.
 *
 * Invariants:
 * - I1 A call sees the mirror plus the writes of the calls before it.
 * - I2 Each call that changes a key gets the next revision. A call that fails changes nothing.
 * - I3 A read outside the known ranges is a miss. It returns the mirror's guess, and the call goes
 *   on, so that one round trip can fetch or confirm all misses.
 * - I4 `end` restores the mirror.
 */
import { after, type Bytes } from "../../base/bytes.ts";
import { fail, failure, QuorateError, type Failure } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { encodeResult } from "../../contract/commit-revision.ts";
import { READ_BYTES_MAX, type Procedure, type TxRangeOptions } from "../../contract/procedure.ts";
import {
  ProcedureTx,
  thrownBy,
  type ReadSource,
  type Write as TxWrite,
} from "../../contract/procedure-tx.ts";
import { QuotaTx } from "../../contract/quota-tx.ts";
import type { KeyValue, Reply } from "../../contract/requests.ts";
import { keyTooLong, leaseNotFound, unversionedKey } from "../../contract/validate.ts";
import { firesDeadline, type Call } from "./calls.ts";
import type { GoneRows } from "./gone-rows.ts";
import type { Mirror } from "./mirror.ts";
import type { ExecutorBackend, Expectation, Range, Scan, Write } from "./port.ts";

/** A round takes no further call once it has reached one of these sizes. */
const WRITES_MAX = 4_096;
const READS_MAX = 16_384;
const BYTES_MAX = 4 << 20;
/**
 * A round fires no more deadlines of a client after this many writes or this much time. A deadline
 * that fires late has more work, which makes the next ones later still. Without a limit, rounds
 * would grow until the client that runs them seemed dead.
 */
const DEADLINES_MAX = { writes: 256, ms: 10 };

export interface Outcome {
  readonly call: Call;
  readonly reply: Reply;
  readonly hasWritten: boolean;
  /** What the procedure returned. */
  readonly result?: unknown;
  /** The leases and external rows that must exist for the call's writes. */
  readonly needs?: readonly (bigint | Bytes)[];
}

export interface Read {
  /** What the call asked for. */
  readonly scan: Scan;
  /** The keys on which the result depends. */
  readonly range: Range;
  /** The part of `range` that the mirror lacks, if any. */
  readonly missing: Range | undefined;
  /** True if the mirror lacks a key that the call writes without reading it. */
  readonly isBlindMiss?: boolean;
}

export class Evaluation implements ReadSource {
  readonly tokenBase: number;
  readonly skips: ExecutorBackend["skips"];
  readonly outcomes: Outcome[] = [];
  readonly reads: Read[] = [];
  readonly misses: Read[] = [];
  readonly writes: Write[] = [];
  /** The leases and external rows that the calls need. */
  readonly needs: Set<bigint | Bytes> = new Set();
  /** True if a call has read a write of this round. The round's revisions then cannot shift. */
  hasSeenOwnRevision = false;
  /** The size of what the calls have read, written and returned. */
  bytes = 0;
  readonly #mirror: Mirror;
  readonly #goneRows: GoneRows;
  readonly #backend: ExecutorBackend;
  readonly #clock: Clock;
  readonly #now: number;
  /** The entry that each written key had before the round. */
  readonly #undo = new Map<Bytes, KeyValue | undefined>();
  readonly #keysRead = new Set<Bytes>();
  #revision: number;

  constructor(
    mirror: Mirror,
    goneRows: GoneRows,
    { backend, clock }: { readonly backend: ExecutorBackend; readonly clock: Clock },
    now: number,
    headroom: number,
  ) {
    this.tokenBase = backend.tokenBase;
    this.skips = backend.skips;
    this.#mirror = mirror;
    this.#goneRows = goneRows;
    this.#backend = backend;
    this.#clock = clock;
    this.#now = now;
    this.#revision = mirror.revision + headroom;
  }

  get isFull(): boolean {
    const { writes, reads, bytes } = this;
    return writes.length >= WRITES_MAX || reads.length >= READS_MAX || bytes >= BYTES_MAX;
  }

  /** Runs the first of `calls`, as many as fit into the round. */
  run<C extends Call>(calls: readonly C[]): readonly (Outcome & { readonly call: C })[] {
    const first = this.outcomes.length;
    let end: typeof DEADLINES_MAX | undefined;
    for (const call of calls) {
      if (this.isFull) break;
      if (firesDeadline(call)) {
        const writes = this.writes.length;
        const ms = this.#clock.monotonicMs();
        end ??= { writes: writes + DEADLINES_MAX.writes, ms: ms + DEADLINES_MAX.ms };
        if (writes >= end.writes || ms >= end.ms) break;
      }
      this.outcomes.push(this.#run(call));
    }
    return this.outcomes.slice(first) as (Outcome & { readonly call: C })[];
  }

  end(): void {
    for (const [key, kv] of this.#undo) this.#mirror.set(key, kv);
  }

  /** Returns the condition under which `reads` would give the same results. Call it after `end`. */
  expect(reads: readonly Read[]): Expectation {
    const ranges = new Map<string, Range & { readonly count: number }>();
    const keys = new Set<KeyValue>();
    let last: Range | undefined;
    for (const { range } of reads) {
      // Skip a read within the previous range, whose condition already covers it. This is common,
      // because calls often write into a range that they have read.
      if (last !== undefined && last.from <= range.from && range.to <= last.to) continue;
      const kvs = this.#mirror.entries(range);
      for (const kv of kvs) keys.add(kv);
      const isOneKey = kvs.length === 1 && range.to === after(range.from);
      if (isOneKey) continue;
      const { from, to } = (last = range);
      ranges.set(nameOf(range), { from, to, count: kvs.length });
    }
    return { ranges: [...ranges.values()], keys: [...keys] };
  }

  authorizeWrite(key: Bytes): void {
    this.#backend.requireWritable?.();
    if (this.#backend.isExternal(key) && (this.needs.has(key) || this.#goneRows.has(key)))
      throw externalRowGone();
  }

  may(_access: unknown, key: Bytes): boolean {
    return this.#backend.isUnversioned?.(key) !== true;
  }

  get(key: Bytes): KeyValue | undefined {
    const kv = this.#lookUp(key, "read");
    if (kv !== undefined) this.#see(kv);
    return kv;
  }

  range(from: Bytes, to: Bytes, options: TxRangeOptions): readonly KeyValue[] {
    // Stop scanning at the read limit, because the transaction fails beyond it anyway.
    return this.#scan(from, to, options, this.bytes + READ_BYTES_MAX);
  }

  byAge(from: Bytes, to: Bytes, limit: number | undefined): readonly KeyValue[] {
    const kvs = this.#scan(from, to, {}, Infinity);
    return kvs.sort((a, b) => a.createRevision - b.createRevision).slice(0, limit);
  }

  #scan(from: Bytes, to: Bytes, options: TxRangeOptions, bytesMax: number): KeyValue[] {
    const { limit, reverse = false } = options;
    const kvs: KeyValue[] = [];
    if (from >= to || (limit !== undefined && !(limit >= 1))) return kvs;
    let range: Range = { from, to };
    this.#mirror.scan(range, reverse, (kv) => {
      if (!this.may("read", kv.key)) throw unversionedKey(kv.key);
      this.#see(kv);
      if (kvs.push(kv) < (limit ?? Infinity) && this.bytes <= bytesMax) return true;
      range = reverse ? { from: kv.key, to } : { from, to: after(kv.key) };
      return false;
    });
    this.#record({ from, to, limit, reverse }, range);
    return kvs;
  }

  #run(call: Call): Outcome {
    const { name, procedure } = call;
    if (procedure === undefined)
      return { call, reply: { ok: false, failure: unknown(name) }, hasWritten: false };
    try {
      const tx = this.#begin(procedure);
      const result = tx.run(procedure, call.args, call.prefix);
      const { changes, needs } = this.#check(tx.writes);
      const gone = call.missing?.find((need) => needs.includes(need));
      if (gone !== undefined)
        throw typeof gone === "bigint" ? new QuorateError(leaseNotFound(gone)) : externalRowGone();
      const revision = this.#revision + (changes.length > 0 ? 1 : 0);
      const response = { revision, result: encodeResult(result, revision, name) };
      this.bytes += response.result.length;
      this.#revision = revision;
      for (const write of changes) this.#apply(write);
      for (const need of needs) this.needs.add(need);
      const hasWritten = changes.length + needs.length > 0;
      return { call, reply: { ok: true, response }, hasWritten, result, needs };
    } catch (error) {
      const thrown = { ...thrownBy(`procedure ${name}`, error), outcome: "definite" } as const;
      return { call, reply: { ok: false, failure: thrown }, hasWritten: false };
    }
  }

  #begin(procedure: Procedure<never, unknown>): ProcedureTx {
    const { requireRoom } = this.#backend;
    if (requireRoom === undefined) return new ProcedureTx(this, procedure, this.#now);
    return new QuotaTx(this, procedure, this.#now, {
      require: (_growth, purpose) => requireRoom(purpose),
      after: () => "none",
      bytesOf: (key, write) => {
        const entry = write ?? this.#lookUp(key, "write");
        return entry !== undefined && "value" in entry ? key.length + entry.value.length : 0;
      },
    });
  }

  /** Returns the writes that change the keyspace, and what must exist. Throws if one cannot commit. */
  #check(writes: readonly TxWrite[]): { changes: TxWrite[]; needs: (bigint | Bytes)[] } {
    const changes: TxWrite[] = [];
    const needs: (bigint | Bytes)[] = [];
    const { keyBytesMax } = this.#backend;
    for (const write of writes) {
      const { key } = write;
      if (write.kind === "put") {
        if (key.length > keyBytesMax) throw keyTooLong(key, keyBytesMax);
        if (write.lease !== 0n) needs.push(write.lease);
      } else if (this.#backend.isExternal(key)) {
        needs.push(key);
        continue;
      }
      // A write depends on the key's present version, so it counts as a read.
      if (this.#lookUp(key, "write") !== undefined || write.kind === "put") changes.push(write);
    }
    return { changes, needs };
  }

  #apply(write: TxWrite): void {
    const { key } = write;
    const revision = this.#revision;
    const before = this.#mirror.get(key);
    const kv =
      write.kind === "delete"
        ? undefined
        : {
            key,
            value: write.value,
            createRevision: before?.createRevision ?? revision,
            modRevision: revision,
            version: (before?.version ?? 0) + 1,
            lease: write.lease,
          };
    if (!this.#undo.has(key)) this.#undo.set(key, before);
    this.#mirror.set(key, kv);
    this.writes.push({ key, kv, revision });
    this.bytes += key.length + (kv?.value.length ?? 0);
  }

  #lookUp(key: Bytes, purpose: "read" | "write"): KeyValue | undefined {
    if (!this.#keysRead.has(key)) {
      if (!this.may("read", key)) throw unversionedKey(key);
      const scan = { from: key, to: after(key), limit: 1, reverse: false };
      this.#record(scan, scan, purpose === "write");
      this.#keysRead.add(key);
    }
    return this.#mirror.get(key);
  }

  #record(scan: Scan, range: Range, isBlind = false): void {
    const missing = this.#mirror.unknownPart(range);
    const read = { scan, range, missing, isBlindMiss: isBlind && missing !== undefined };
    this.reads.push(read);
    if (read.missing !== undefined) this.misses.push(read);
  }

  #see(kv: KeyValue): void {
    this.bytes += kv.key.length + kv.value.length;
    if (kv.modRevision > this.#mirror.revision) this.hasSeenOwnRevision = true;
  }
}

/** Returns a string that is equal only for equal ranges. */
export function nameOf({ from, to }: Range): string {
  return `${from.length} ${from}${to}`;
}

function externalRowGone(): QuorateError {
  const what = "has been deleted by another call";
  return fail("KEY_NOT_FOUND", { object: "the call's row", what, remedy: "Read the table again." });
}

function unknown(name: string): Failure {
  const what = "is not known to the executor";
  const remedy = "Run it in the calling process.";
  return failure("PROCEDURE_UNKNOWN", { object: `procedure ${name}`, what, remedy });
}
