/**
 * Builds the commands that SQL functions or Lua scripts execute. A transaction becomes one command,
 * however deeply it is nested.
 *
 * A command has three lists. The server evaluates the groups of `conditions`, checks the
 * preconditions in `needs`, and then runs the `steps`. Each precondition and step has a `when`
 * field, which lists required results of the condition groups. It is skipped unless the results
 * match.
 *
 * Consecutive single-key reads share one step. So do consecutive single-key writes.
 */
import { printable, type Bytes } from "../../base/bytes.ts";
import { fail, failure, QuorateError, type Failure } from "../../base/errors.ts";
import { checkRevision, selectRange } from "../../contract/range.ts";
import type * as contract from "../../contract/requests.ts";
import { keyNotFound, keyTooLong, leaseNotFound } from "../../contract/validate.ts";
import {
  bounds,
  DELETED_MAX,
  keyValue,
  requireVersioned,
  type Dialect,
  type Row,
} from "./dialect.ts";
import { type Page, tooManyBytes } from "./paged-range.ts";

/**
 * The result of an executed command. `answers` has one entry per step, which is null if the step
 * was skipped.
 */
export interface Executed {
  readonly revision: number;
  readonly held: When;
  readonly answers: readonly unknown[];
  /** Set if the answers were left out, because they exceed `Command.bytesMax`. */
  readonly isTooLarge?: true;
}
interface Refused {
  readonly revision: number;
  /** The index of the failed precondition in `needs`. */
  readonly unmet: number;
  readonly compacted: number;
}
export type Result = Executed | Refused | { readonly failure: Failure };

type When = Readonly<Record<number, boolean>>;
type Fields = Readonly<Record<string, unknown>>;

/** Steps that change state. Only a commit can run them. */
const WRITE_STEPS = new Set([
  "write",
  "clear",
  "revoke",
  "grant",
  "renew",
  "set guard",
  "compact",
  "take",
]);

export class Command {
  readonly conditions: unknown[] = [];
  readonly needs: Fields[] = [];
  readonly steps: Fields[] = [];
  /** Limits the total size of the answers. Redis ignores it: its scripts have their own limits. */
  bytesMax: number | undefined;
  readonly #failures: ((refused: Refused) => Failure)[] = [];
  readonly #dialect: Dialect;

  constructor(dialect: Dialect) {
    this.#dialect = dialect;
  }

  get dialect(): Dialect {
    return this.#dialect;
  }

  get changes(): boolean {
    return this.steps.some((step) => WRITE_STEPS.has(step["do"] as string));
  }

  /** Adds a step and returns its index in `answers`. */
  step(name: string, fields: Fields = {}, when: When = {}): number {
    return this.steps.push({ do: name, when, ...fields }) - 1;
  }

  need(is: string, fields: Fields, unmet: (refused: Refused) => Failure, when: When = {}): void {
    this.needs.push({ is, when, ...fields });
    this.#failures.push(unmet);
  }

  /** Adds the precondition that revision `at` is neither compacted nor in the future. */
  needRevision(key: Bytes, at: number, when?: When): void {
    const unmet = ({ revision, compacted }: Refused): Failure =>
      checkRevision(key, at, {
        revision,
        compactRevision: compacted,
      }) as Failure;
    this.need("revision", { at }, unmet, when);
  }

  /**
   * Returns `result` if the command was executed. Otherwise throws the error of the failed
   * precondition.
   */
  unwrap(result: Result): Executed {
    if ("failure" in result) throw new QuorateError(result.failure);
    if ("isTooLarge" in result) throw tooManyBytes(this.bytesMax, this.changes);
    if (!("unmet" in result)) return result;
    throw new QuorateError(this.#failures[result.unmet]?.(result) as Failure);
  }
}

/** Builds a response from the result of a command. */
export type Reader<R> = (done: Executed) => R;

/** For each operator, the signs of a three-way comparison that satisfy it. */
const SIGNS = { equal: [0], notEqual: [-1, 1], less: [-1], greater: [1] } as const;

/** Adds `txn` to `command`. Throws TOO_LARGE for a key that is too long for the server. */
export function addTxn(
  command: Command,
  txn: contract.TxnRequest,
  when: When = {},
): Reader<contract.TxnResponse> {
  const branch = (operations: readonly contract.TxnOperation[], counts: When): Operation[] => {
    const adding = new Branch(command, counts);
    return operations.map((operation) => adding.add(operation));
  };
  const isPlain = txn.compare.length === 0;
  const group = isPlain
    ? -1
    : command.conditions.push(txn.compare.map((each) => condition(command.dialect, each))) - 1;
  const success = branch(txn.success, isPlain ? when : { ...when, [group]: true });
  const otherwise = isPlain ? [] : branch(txn.failure, { ...when, [group]: false });
  return (done) => {
    const succeeded = done.held[group] !== false;
    const responses = (succeeded ? success : otherwise).map((read) => read(done));
    return { revision: done.revision, succeeded, responses };
  };
}

/** Adds a read of the first page of `range`. See `paged-range.ts`. */
export function addPage(command: Command, range: contract.RangeRequest): Reader<Page> {
  const read = new Branch(command, {}).add({ ...range, bytesMax: undefined });
  command.steps[0] = { ...command.steps[0], paged: true, pageBytes: range.pageBytes };
  return (done) => {
    const { kind: _, ...page } = read(done) as contract.RangeResponse & { readonly kind: "range" };
    const { next } = done.answers[0] as { readonly next: string | null };
    return next === null ? page : { ...page, next: command.dialect.decode(next) };
  };
}

function condition(dialect: Dialect, compare: contract.Compare): unknown {
  const { key, end } = bounds(dialect, compare);
  const { target, result } = compare;
  requireVersioned(dialect, compare.key, compare.end);
  const value = target.kind === "value" ? dialect.encodeValue(target.value) : int64(target.value);
  return [key, end, target.kind, SIGNS[result], value];
}

/**
 * Formats `value` for the server. Throws INVALID unless it is a 64-bit integer. If an invalid number
 * reached the server, every command in the same message would fail.
 */
export function int64(value: number | bigint): string {
  const fits =
    typeof value === "bigint" ? BigInt.asIntN(64, value) === value : Number.isSafeInteger(value);
  if (fits) return String(value);
  const what = `contains ${value} where a 64-bit integer is required`;
  throw fail("INVALID", {
    object: "request",
    what,
    remedy: "Use a value from an earlier response.",
  });
}

type Operation = Reader<contract.TxnOperationResponse>;

/** One step that executes several consecutive single-key operations. */
interface SharedStep {
  readonly name: string;
  readonly index: number;
  readonly keys: Set<Bytes>;
  readonly items: unknown[];
  found?: ReadonlyMap<Bytes, contract.KeyValue>;
}

/** Adds the operations of one branch of a transaction. */
class Branch {
  readonly #command: Command;
  readonly #dialect: Dialect;
  readonly #when: When;
  /**
   * The lease ids and revisions that already have a precondition. Includes lease id 0, which means
   * "no lease" and needs no check.
   */
  readonly #needed = new Set<bigint | number>([0n]);
  #shared: SharedStep | undefined;

  constructor(command: Command, when: When) {
    this.#command = command;
    this.#dialect = command.dialect;
    this.#when = when;
  }

  add(operation: contract.TxnOperation): Operation {
    switch (operation.kind) {
      case "range":
        return this.#range(operation);
      case "put":
        return this.#put(operation);
      case "deleteRange":
        return this.#delete(operation);
      case "txn": {
        this.#shared = undefined;
        const read = addTxn(this.#command, operation, this.#when);
        return (done) => ({ kind: "txn", ...read(done) });
      }
    }
  }

  #range(request: contract.RangeRequest): Operation {
    const { key, revision = 0 } = request;
    this.#command.bytesMax ??= request.bytesMax;
    const at = revision > 0 ? int64(revision) : undefined;
    if (revision > 0 && this.#isNew(revision))
      this.#command.needRevision(key, revision, this.#when);
    // Only a scan can leave out the value. At a past revision, each scan would search the history.
    const omitsValue =
      (request.keysOnly || request.countOnly) &&
      at === undefined &&
      !this.#dialect.isUnversioned?.(key);
    if (request.end === undefined && key !== "" && !omitsValue) {
      const found = this.#addToSharedStep("get", key, this.#dialect.encode(key), at);
      return (done) => ({ kind: "range", ...selectRange(found(done), request, done.revision) });
    }
    if (this.#shared?.name === "write") this.#shared = undefined;
    const scan = scanOf(request);
    const skipsCount = request.skipCount === true && (scan.limit ?? 0) > 0;
    // One more row shows whether the limit cut the result.
    const limit = skipsCount ? (scan.limit ?? 0) + 1 : scan.limit;
    const fields = { ...bounds(this.#dialect, request), ...scan, limit, at, count: !skipsCount };
    const index = this.#command.step("scan", fields, this.#when);
    return (done) => {
      const { rows, count } = done.answers[index] as { rows: Row[]; count: number };
      const byKey = rows
        .map((row) => keyValue(this.#dialect, row))
        .sort((a, b) => (a.key < b.key ? -1 : 1));
      const { kvs, more } = selectRange(byKey, request, done.revision);
      const isCut = (scan.limit ?? 0) > 0 && count > kvs.length;
      return { kind: "range", revision: done.revision, kvs, more: more || isCut, count };
    };
  }

  #put(put: contract.PutRequest): Operation {
    const { key, lease = 0n, ignoreValue = false, ignoreLease = false } = put;
    const { keyBytesMax } = this.#dialect;
    if (key.length > keyBytesMax) throw keyTooLong(key, keyBytesMax);
    if (ignoreValue || ignoreLease)
      this.#command.need(
        "key",
        { key: this.#dialect.encode(key) },
        () => keyNotFound(key),
        this.#when,
      );
    if (this.#isNew(lease))
      this.#command.need("lease", { id: int64(lease) }, () => leaseNotFound(lease), this.#when);
    const found = this.#addToSharedStep("write", key, [
      "put",
      this.#dialect.encode(key),
      put.prevKv === true ? "row" : "",
      ignoreValue ? null : this.#dialect.encodeValue(put.value),
      ignoreLease ? null : String(lease),
    ]);
    return (done) => {
      const [prevKv] = found(done);
      const response = { kind: "put", revision: done.revision } as const;
      return prevKv === undefined ? response : { ...response, prevKv };
    };
  }

  #delete(request: contract.DeleteRangeRequest): Operation {
    const found = this.#addDeleteStep(request);
    return (done) => {
      const kvs = found(done);
      const prevKvs = request.prevKv === true ? kvs : [];
      return { kind: "deleteRange", revision: done.revision, deleted: kvs.length, prevKvs };
    };
  }

  #addDeleteStep(request: contract.DeleteRangeRequest): Reader<contract.KeyValue[]> {
    const { key, end, prevKv } = request;
    const wants = prevKv === true ? "row" : "key";
    if (end === undefined)
      return this.#addToSharedStep("write", key, ["delete", this.#dialect.encode(key), wants]);
    this.#shared = undefined;
    const fields = { ...bounds(this.#dialect, request), wants };
    this.#command.need("few keys", fields, () => tooManyKeys(key), this.#when);
    const index = this.#command.step("clear", fields, this.#when);
    return (done) => rowsAt(this.#dialect, done, index);
  }

  /**
   * Adds the single-key operation `item` to a step. Reuses the previous operation's
   * step if the two operations are compatible. Returns a function that extracts the row of
   * `key` from the result.
   */
  #addToSharedStep(
    verb: "get" | "write",
    key: Bytes,
    item: unknown,
    at?: string,
  ): Reader<contract.KeyValue[]> {
    const name = verb + (at ?? "");
    if (this.#shared?.name !== name || this.#shared.keys.has(key)) {
      const items: unknown[] = [];
      const fields = verb === "get" ? { keys: items, at } : { writes: items };
      const index = this.#command.step(verb, fields, this.#when);
      this.#shared = { name, index, keys: new Set(), items };
    }
    const shared = this.#shared;
    shared.keys.add(key);
    shared.items.push(item);
    return (done) => {
      shared.found ??= new Map(rowsAt(this.#dialect, done, shared.index).map((kv) => [kv.key, kv]));
      const kv = shared.found.get(key);
      return kv === undefined ? [] : [kv];
    };
  }

  #isNew(need: bigint | number): boolean {
    if (this.#needed.has(need)) return false;
    this.#needed.add(need);
    return true;
  }
}

function rowsAt(dialect: Dialect, { answers }: Executed, index: number): contract.KeyValue[] {
  return ((answers[index] ?? []) as Row[]).map((row) => keyValue(dialect, row));
}

/**
 * Returns the order and limit that the server applies to a range. It supports only the three
 * orders that procedures use. For any other order, or with a filter, the server returns every row.
 * The client then filters, sorts and limits the rows.
 */
function scanOf(request: contract.RangeRequest): {
  readonly order: string;
  readonly values: boolean;
  readonly limit?: number;
} {
  const { sort, limit = 0, keysOnly, countOnly } = request;
  if (countOnly === true) return { order: "key", values: false, limit: 0 };
  const [target, descends] = [sort?.target ?? "key", sort?.order === "descend"];
  const values = keysOnly !== true || target === "value";
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  const filters = [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision];
  if (Number.isSafeInteger(limit) && limit > 0 && !filters.some(Boolean)) {
    if (target === "key") return { order: descends ? "reverse" : "key", values, limit };
    if (target === "create" && !descends) return { order: "age", values, limit };
  }
  return { order: "key", values };
}

function tooManyKeys(key: Bytes): Failure {
  return failure("TOO_LARGE", {
    object: `range from key ${printable(key)}`,
    what: `holds more than ${DELETED_MAX} keys, so none was deleted`,
    remedy: "Delete it page by page.",
  });
}
