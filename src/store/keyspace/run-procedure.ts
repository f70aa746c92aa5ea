/**
 * Runs a procedure against the leader's latest state, including uncommitted changes.
 *
 * Strict mode imitates external backends, which have to re-run procedures. It first starts the
 * procedure, suspends it at a random read and discards that attempt. Then it runs the procedure
 * twice and requires the same outcome.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fail, QuorateError, type Failure } from "../../base/errors.ts";
import type { Prng } from "../../base/prng.ts";
import type { DeadlineScope } from "../../contract/deadline.ts";
import type { Procedure, TxRangeOptions } from "../../contract/procedure.ts";
import type { KeyValue, RunRequest } from "../../contract/requests.ts";
import { Suspension } from "../../contract/suspension.ts";
import { encodeResult } from "../../contract/commit-revision.ts";
import type { KeyOperation, ProcedureAccess } from "./auth/procedure-access.ts";
import type { ProcedureTx, ReadSource, Write } from "../../contract/procedure-tx.ts";
import type { RangeSource } from "../../contract/range.ts";

/** Serves a procedure's reads from the latest state, including uncommitted changes. */
export class HeadReads implements ReadSource {
  readonly #source: RangeSource;
  readonly tokenBase: number;
  constructor(source: RangeSource, tokenBase: number) {
    this.#source = source;
    this.tokenBase = tokenBase;
  }
  get(key: Bytes): KeyValue | undefined {
    return this.#source.get(key);
  }
  range(key: Bytes, end: Bytes, options: TxRangeOptions): readonly KeyValue[] {
    const found: KeyValue[] = [];
    const limit = options.limit ?? Infinity;
    const forward = options.reverse !== true;
    if (limit === 0) return found;
    this.#source.scan(key, end, (kv) => found.push(kv) < limit || !forward);
    return forward ? found : found.reverse().slice(0, limit);
  }
  byAge(key: Bytes, end: Bytes, limit: number | undefined): readonly KeyValue[] {
    const found = this.range(key, end, {}) as KeyValue[];
    found.sort((a, b) => a.createRevision - b.createRevision);
    return limit === undefined ? found : found.slice(0, limit);
  }
}

/**
 * Checks permission for each read of a procedure. One denied read fails the run, even if the
 * procedure catches the error.
 */
export class GuardedReads implements ReadSource {
  readonly #reads: ReadSource;
  /** Replaced when a deadline hands over to the procedure that it names. */
  access: ProcedureAccess;
  refused: Failure | undefined;

  constructor(reads: ReadSource, access: ProcedureAccess) {
    this.#reads = reads;
    this.access = access;
  }
  get tokenBase(): number {
    return this.#reads.tokenBase;
  }
  get user(): string | undefined {
    return this.access.user;
  }
  get(key: Bytes): KeyValue | undefined {
    this.#check({ kind: "range", key });
    return this.#reads.get(key);
  }
  range(key: Bytes, end: Bytes, options: TxRangeOptions): readonly KeyValue[] {
    this.#check({ kind: "range", key, end });
    return this.#reads.range(key, end, options);
  }
  byAge(key: Bytes, end: Bytes, limit: number | undefined): readonly KeyValue[] {
    this.#check({ kind: "range", key, end });
    return this.#reads.byAge(key, end, limit);
  }
  may(access: "read" | "write", key: Bytes): boolean {
    const kind = access === "read" ? "range" : "deleteRange";
    return this.access.authorize({ kind, key }) === undefined;
  }
  authorizeDeadline(object: Bytes): void {
    this.#check({ kind: "deleteRange", key: object });
  }
  scopeWithin(prefix: Bytes): DeadlineScope | undefined {
    return this.access.scopeWithin(prefix);
  }
  #check(operation: KeyOperation): void {
    this.refused ??= this.access.authorize(operation);
    if (this.refused !== undefined) throw new QuorateError(this.refused);
  }

  /** Checks permission for the run's writes. Throws if any read or write was denied. */
  approve({ writes, deadlines }: Run): void {
    for (const write of writes) {
      const { key } = write;
      // Deadlines are stored under `due/`, and `authorizeDeadline` has already checked them. If the
      // procedure writes to that prefix directly, the write is still checked.
      if (deadlines.has(key)) continue;
      this.refused ??= this.access.authorize(
        write.kind === "delete"
          ? { kind: "deleteRange", key }
          : { kind: "put", key, value: "" as Bytes, lease: write.lease },
      );
    }
    if (this.refused !== undefined) throw new QuorateError(this.refused);
  }
}

/**
 * Calls `run` and checks its permissions. If an access was denied, throws the permission error,
 * even if `run` later throws a different error.
 */
export function runGuarded(reads: GuardedReads, run: () => Run): Run {
  try {
    const done = run();
    reads.approve(done);
    return done;
  } catch (error) {
    throw reads.refused === undefined ? error : new QuorateError(reads.refused);
  }
}

export interface Run {
  readonly result: unknown;
  readonly writes: readonly Write[];
  /** The keys in `writes` that are deadline records. */
  readonly deadlines: ReadonlySet<Bytes>;
}

/** Begins a transaction that reads from `source`. */
type Begin = (source: ReadSource) => ProcedureTx;

export function runProcedure(
  procedure: Procedure<never, unknown>,
  request: RunRequest,
  reads: ReadSource,
  begin: Begin,
  strict: Prng | undefined,
): Run {
  if (strict !== undefined) interruptOnce(procedure, request, reads, begin, strict);
  const first = attempt(procedure, request, begin(reads));
  if (strict === undefined) return first;
  const second = attempt(procedure, request, begin(reads));
  if (trace(first) === trace(second)) return first;
  throw fail("INVALID", {
    object: `procedure ${procedure.name}`,
    what: "gave two outcomes for the same state, so it depends on something outside its transaction",
    remedy: "Take time from tx.now and everything else from arguments and reads.",
  });
}

function attempt(procedure: Procedure<never, unknown>, request: RunRequest, tx: ProcedureTx): Run {
  const result = tx.run(procedure, request.args, request.prefix ?? ("" as Bytes));
  if (tx.poisoned) throw new Suspension();
  return { result, writes: tx.writes, deadlines: tx.deadlines };
}

/** Runs the procedure, suspends it at one of its first four reads, and discards the outcome. */
function interruptOnce(
  procedure: Procedure<never, unknown>,
  request: RunRequest,
  reads: ReadSource,
  begin: Begin,
  strict: Prng,
): void {
  let left = strict.below(4);
  const interrupt = <T>(read: T): T => {
    if (left-- === 0) throw new Suspension();
    return read;
  };
  const source: ReadSource = {
    tokenBase: reads.tokenBase,
    get: (key) => interrupt(reads.get(key)),
    range: (key, end, options) => interrupt(reads.range(key, end, options)),
    byAge: (key, end, limit) => interrupt(reads.byAge(key, end, limit)),
  };
  try {
    attempt(procedure, request, begin(source));
  } catch {
    // The error is expected, because this attempt exists only to be interrupted.
  }
}

function trace(run: Run): string {
  const result = encodeResult(run.result, -1, "strict mode");
  return JSON.stringify([result, run.writes], (_key, value: unknown) =>
    typeof value === "bigint" ? `${value}n` : value,
  );
}
