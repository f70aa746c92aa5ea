/**
 * Evaluates procedure calls in order against a read cache, and collects their writes into one
 * transaction.
 *
 * Invariants:
 * - I1 A call sees the state at the cache's revision, plus the writes of earlier calls in the
 *   batch.
 * - I2 On a cache miss, the read returns no keys and the procedure continues, so one round trip can
 *   fetch all missing reads. The results of that run are discarded.
 * - I3 Calls share a revision only if no client can observe the sharing. Within a batch, a call
 *   must not touch a key that an earlier call created. Only a procedure with `ignoresRevisions` may
 *   read such a key. A call also must not put a key that an earlier call deleted. At most one call
 *   uses the commit revision.
 * - I4 The numbers of conditions, reads and writes stay within etcd's limit per transaction.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fail, type Failure } from "../../base/errors.ts";
import type { CommitRevision, Procedure, TxRangeOptions } from "../../contract/procedure.ts";
import type { Compare, KeyValue } from "../../contract/requests.ts";
import { Suspension } from "../../contract/suspension.ts";
import { ProcedureTx, thrownBy, type ReadSource, type Write } from "../../contract/procedure-tx.ts";
import { OPERATIONS_MAX, REQUEST_BYTES_MAX } from "../../contract/validate.ts";
import {
  readConditions,
  isTruncated,
  isLonger,
  sortAndLimit,
  readName,
  writesWithin,
  applyPut,
  type ReadResult,
  type Read,
} from "./reads.ts";

/**
 * The factor by which a refetch grows. If a procedure needs n keys of a range and fewer are cached,
 * the next fetch requests `GROWTH` × n keys.
 */
const GROWTH = 2;

export interface Call {
  readonly procedure: Procedure<never, unknown>;
  readonly args: Bytes;
  readonly prefix: Bytes;
}

/** Read results at one revision, keyed by `readName`. */
export interface ReadCache {
  revision: number;
  readonly results: Map<string, ReadResult>;
}

export type Outcome =
  | {
      readonly kind: "returned";
      readonly result: unknown;
      readonly wrote: boolean;
      /** True if a later call in the same commit changed a key that this call read or wrote. */
      overtaken: boolean;
    }
  | { readonly kind: "thrown"; readonly failure: Failure };

export function wrote(outcome: Outcome | undefined): boolean {
  return outcome?.kind === "returned" && outcome.wrote;
}

/** The result of evaluating a batch of calls against the cache. */
export interface Evaluation {
  /** Reads that missed the cache. If there are any, the outcomes and writes must be discarded. */
  readonly missing: readonly Read[];
  /** All reads, both cache hits and misses. */
  readonly allReads: readonly Read[];
  /** The outcomes of the first calls in the batch, as many as fit into one transaction. */
  readonly outcomes: readonly Outcome[];
  readonly writes: ReadonlyMap<Bytes, Write>;
  readonly used: ReadonlyMap<string, ReadResult>;
}

export interface EvaluationContext {
  /** Keyspace time, in ms since 1970. */
  readonly now: number;
  readonly tokenBase: number;
}

/** Evaluates `calls` in order. */
export function evaluate(
  calls: readonly Call[],
  cache: ReadCache,
  context: EvaluationContext,
): Evaluation {
  const batch = new Batch(cache);
  const missing = new Map<string, Read>();
  const allReads = new Map<string, Read>();
  const outcomes: Outcome[] = [];
  const attempts: Attempt[] = [];
  for (const call of calls) {
    const attempt = new Attempt(batch, cache, context.tokenBase);
    const outcome = attempt.run(call, context.now);
    for (const { read } of attempt.used.values()) addRead(allReads, read);
    // This call needs a separate commit, so end the batch before it. The batch then does not have
    // to fetch this call's uncached reads.
    if (outcome === undefined) break;
    for (const read of attempt.missing) {
      addRead(missing, read);
      addRead(allReads, read);
    }
    if (missing.size > 0) {
      // After a cache miss, the remaining calls of the batch run only to discover their reads.
      batch.commitRevisionUsed ||= attempt.usesCommitRevision;
      continue;
    }
    if (!batch.tryAdd(attempt)) {
      if (outcomes.length > 0) break;
      outcomes.push(tooLarge(call));
      break;
    }
    for (const [at, earlier] of attempts.entries()) {
      const before = outcomes[at];
      if (before?.kind === "returned") before.overtaken ||= earlier.overtakenBy(attempt);
    }
    outcomes.push(outcome);
    attempts.push(attempt);
  }
  return {
    missing: [...missing.values()],
    allReads: [...allReads.values()],
    outcomes,
    writes: batch.writes,
    used: batch.used,
  };
}

function addRead(reads: Map<string, Read>, read: Read): void {
  const name = readName(read);
  if (isLonger(read, reads.get(name))) reads.set(name, read);
}

function addResult(used: Map<string, ReadResult>, name: string, readResult: ReadResult): void {
  if (isLonger(readResult.read, used.get(name)?.read)) used.set(name, readResult);
}

function tooLarge({ procedure }: Call): Outcome {
  const error = fail("TOO_MANY_OPERATIONS", {
    object: `procedure ${procedure.name}`,
    what: `needs more than ${OPERATIONS_MAX} conditions, reads or writes in one transaction`,
    remedy: "Split the work into several transactions, or read fewer keys.",
  });
  return { kind: "thrown", failure: error.failure };
}

/** The combined reads and writes of the calls accepted so far. */
class Batch {
  readonly writes = new Map<Bytes, Write>();
  readonly used = new Map<string, ReadResult>();
  readonly created = new Set<Bytes>();
  commitRevisionUsed = false;
  readonly #revision: number;
  /**
   * An upper bound on the number of conditions in the batch. It also bounds the number of reads and
   * the number of writes.
   */
  #operations = 0;

  constructor(cache: ReadCache) {
    this.#revision = cache.revision;
  }

  /** Adds the reads and writes of `attempt`. Returns false if they exceed the transaction limit. */
  tryAdd(attempt: Attempt): boolean {
    const seen = new Set<Bytes>();
    for (const { kvs } of attempt.used.values()) for (const { key } of kvs) seen.add(key);
    this.#operations += attempt.used.size + seen.size + attempt.writes.size;
    if (this.#operations >= OPERATIONS_MAX && !this.#fits(attempt)) return false;
    for (const write of attempt.writes.values()) {
      const known = seen.has(write.key) || this.writes.has(write.key);
      if (write.kind === "put" && !known) this.created.add(write.key);
      this.writes.set(write.key, write);
    }
    for (const [name, readResult] of attempt.used) addResult(this.used, name, readResult);
    this.commitRevisionUsed ||= attempt.usesCommitRevision;
    return true;
  }

  #fits(attempt: Attempt): boolean {
    const writes = new Set([...this.writes.keys(), ...attempt.writes.keys()]);
    // A read-only batch has no limit. It needs no commit, because reads at one revision are already
    // consistent.
    if (writes.size === 0) return true;
    const used = new Map(this.used);
    for (const [name, readResult] of attempt.used) addResult(used, name, readResult);
    const { length } = conditionsOf(used.values(), this.#revision);
    // The etcd backend adds one condition and one read of its own.
    this.#operations = Math.max(used.size + 1, length + 1, writes.size);
    return this.#operations <= OPERATIONS_MAX;
  }
}

/**
 * Returns the conditions that validate the reads, without duplicates. If a key must be unchanged,
 * there is no separate condition that it still exists.
 */
export function conditionsOf(results: Iterable<ReadResult>, revision: number): readonly Compare[] {
  const distinct = new Map<string, Compare>();
  const exact = new Set<Bytes>();
  for (const readResult of results) {
    for (const each of readConditions(readResult, revision)) {
      const { key, end, target } = each;
      if (end === undefined && target.kind === "mod") exact.add(key);
      distinct.set(`${target.kind} ${end === undefined ? "" : `${end.length} ${end}`}${key}`, each);
    }
  }
  return [...distinct.values()].filter(
    ({ key, end, target }) => end !== undefined || target.kind === "mod" || !exact.has(key),
  );
}

/**
 * One run of a procedure. It reads from the cache, overlaid with the earlier writes of the batch.
 */
class Attempt implements ReadSource {
  readonly used = new Map<string, ReadResult>();
  writes: ReadonlyMap<Bytes, Write> = new Map();
  readonly missing: Read[] = [];
  usesCommitRevision = false;
  #ignoresRevisions = false;
  readonly #batch: Batch;
  readonly #cache: ReadCache;
  readonly tokenBase: number;
  readonly writeBytesMax = REQUEST_BYTES_MAX;
  readonly conditionsMax = OPERATIONS_MAX - 1;

  constructor(batch: Batch, cache: ReadCache, tokenBase: number) {
    this.#batch = batch;
    this.#cache = cache;
    this.tokenBase = tokenBase;
  }

  /**
   * Runs the call. Returns undefined if the call needs a separate commit. The outcome is valid only
   * if `missing` is empty.
   */
  run({ procedure, args, prefix }: Call, now: number): Outcome | undefined {
    this.#ignoresRevisions = procedure.ignoresRevisions === true;
    const tx = new TrackingTx(this, procedure, now);
    let outcome: Outcome;
    try {
      const result = tx.run(procedure, args, prefix);
      this.writes = new Map(tx.writes.map((write) => [write.key, write]));
      outcome = { kind: "returned", result, wrote: this.writes.size > 0, overtaken: false };
    } catch (error) {
      const failed = thrownBy(`procedure ${procedure.name}`, error);
      outcome = { kind: "thrown", failure: { ...failed, outcome: "definite" } };
    }
    this.usesCommitRevision = tx.usesCommitRevision;
    return tx.poisoned || this.#conflicts() ? undefined : outcome;
  }

  /** Returns true if `later` writes a key that this attempt read or wrote. */
  overtakenBy(later: Attempt): boolean {
    if (later.writes.size === 0) return false;
    for (const key of later.writes.keys()) if (this.writes.has(key)) return true;
    for (const { read } of this.used.values())
      if (writesWithin(read, later.writes).length > 0) return true;
    return false;
  }

  get(key: Bytes): KeyValue | undefined {
    return this.#read({ order: "key", key })[0];
  }
  range(key: Bytes, end: Bytes, { limit, reverse }: TxRangeOptions): readonly KeyValue[] {
    return this.#read({ order: reverse === true ? "reverse" : "key", key, end, limit });
  }
  byAge(key: Bytes, end: Bytes, limit: number | undefined): readonly KeyValue[] {
    return this.#read({ order: "age", key, end, limit });
  }

  #conflicts(): boolean {
    if (this.usesCommitRevision && this.#batch.commitRevisionUsed) return true;
    for (const [key, write] of this.writes) {
      if (this.#batch.created.has(key)) return true;
      if (write.kind === "put" && this.#batch.writes.get(key)?.kind === "delete") return true;
    }
    return false;
  }

  #read(wanted: Read): readonly KeyValue[] {
    const before = writesWithin(wanted, this.#batch.writes);
    const readsCreated = before.some((write) => this.#batch.created.has(write.key));
    if (readsCreated && !this.#ignoresRevisions) throw new Suspension();
    const readResult = this.#lookUp(wanted, before);
    if (before.length === 0) return readResult.kvs;
    const byKey = new Map(readResult.kvs.map((kv) => [kv.key, kv]));
    // A truncated read by age holds the oldest keys, so any other key falls beyond its limit.
    const isCutByAge = wanted.order === "age" && isTruncated(readResult);
    for (const write of before) {
      const known = byKey.get(write.key);
      if (write.kind === "delete") byKey.delete(write.key);
      else if (known !== undefined || !isCutByAge) byKey.set(write.key, applyPut(write, known, 0));
    }
    return sortAndLimit(wanted, [...byKey.values()]);
  }

  /**
   * Looks up `wanted` in the cache. On a miss, adds the read to `missing` and returns any keys that
   * are cached.
   */
  #lookUp(wanted: Read, before: readonly Write[]): ReadResult {
    const name = readName(wanted);
    const cached = this.#cache.results.get(name);
    const gone = before.filter((write) => write.kind === "delete").length;
    // Read one extra key for each key that an earlier call deleted, so the result can still fill
    // the limit.
    const limit = wanted.limit === undefined ? undefined : wanted.limit + gone;
    const read = limit === wanted.limit ? wanted : { ...wanted, limit };
    const readResult = { read, kvs: cached?.kvs.slice(0, limit) ?? [] };
    if (cached === undefined) this.missing.push(read);
    else if (isTruncated(cached) && isLonger(read, cached.read))
      this.missing.push({ ...read, limit: limit === undefined ? undefined : GROWTH * limit });
    else addResult(this.used, name, readResult);
    return readResult;
  }
}

/** A transaction that records whether the procedure used `commitRevision`. */
class TrackingTx extends ProcedureTx {
  usesCommitRevision = false;
  override get commitRevision(): CommitRevision {
    this.usesCommitRevision = true;
    return super.commitRevision;
  }
}
