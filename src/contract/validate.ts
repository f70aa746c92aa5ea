/**
 * Validates a request before it is evaluated, so that a transaction cannot fail halfway. The checks
 * match etcd's.
 *
 * Source: etcd v3 `api/v3rpc/key.go`, for the rules on operation counts and duplicate keys.
 */
import { isBytes, printable, type Bytes } from "../base/bytes.ts";
import { fail, failure, QuorateError, type Failure } from "../base/errors.ts";
import type { AuthCommand, KeyRange } from "./auth.ts";
import type { Command, PutRequest, RangeRequest, TxnOperation, TxnRequest } from "./requests.ts";
import { validateMove } from "./move.ts";
import { scanEnd } from "./range.ts";

/**
 * A transaction may have at most this many compares, and each branch at most this many operations.
 * Nested transactions share the limit.
 */
export const OPERATIONS_MAX = 128;
/** The widths of nested transactions multiply, and the check for duplicate keys is quadratic. */
const TREE_OPERATIONS_MAX = 1_024;
/** The maximum total size of the keys and values in one request. */
export const REQUEST_BYTES_MAX: number = 1.5 * (1 << 20);
/** The maximum lease TTL. It equals etcd's limit of 9,000,000,000 s. */
export const LEASE_TTL_MS_MAX = 9e12;

/** Returns the first validation error, or undefined if `command` is valid. */
export function validateRequest(command: Command | RangeRequest): Failure | undefined {
  if (!hasOnlyBytes(command)) return notBytes("key or value");
  if (requestBytes(command) > REQUEST_BYTES_MAX) {
    return failure("TOO_LARGE", {
      object: "request",
      what: `holds more than ${REQUEST_BYTES_MAX} bytes of keys and values`,
      remedy: "Store large values elsewhere and keep a reference here, or split the request.",
    });
  }
  switch (command.kind) {
    case "put":
      return validatePut(command);
    case "deleteRange":
    case "range":
      return command.key === "" ? emptyKeyError() : undefined;
    case "txn":
      return (
        validateTxn(command, OPERATIONS_MAX) ??
        checkTreeSize(command) ??
        checkDuplicateKeys(command)
      );
    case "leaseGrant":
      return validateTtl(command.id, command.ttlMs);
    case "move":
      return validateMove(command.step, LEASE_TTL_MS_MAX);
    default:
      return undefined;
  }
}

/**
 * Returns `value` if it is a byte string, and throws INVALID otherwise. A wider character would
 * sort differently in memory and on disk, which makes snapshots unreadable.
 */
export function requireBytes(value: unknown, object: string): Bytes {
  if (isBytes(value)) return value;
  throw new QuorateError(notBytes(object));
}

function notBytes(object: string): Failure {
  return failure("INVALID", {
    object,
    what: "is not a byte string",
    remedy: "Encode text as UTF-8, with one byte in each character.",
  });
}

/** The wire can only carry bytes, but a caller in the same process can pass anything. */
function hasOnlyBytes(request: Command | RangeRequest): boolean {
  switch (request.kind) {
    case "put":
      return isBytes(request.key) && isBytes(request.value);
    case "deleteRange":
    case "range":
      return isByteRange(request);
    case "txn":
      return (
        request.compare.every(
          (each) =>
            isByteRange(each) && (each.target.kind !== "value" || isBytes(each.target.value)),
        ) &&
        request.success.every(hasOnlyBytes) &&
        request.failure.every(hasOnlyBytes)
      );
    case "run":
      return isBytes(request.args) && isBytes(request.prefix ?? "");
    default:
      return true;
  }
}

function isByteRange({ key, end }: KeyRange): boolean {
  return isBytes(key) && (end === undefined || isBytes(end));
}

const NUMBER_BYTES = 8;

function authCommandBytes(command: AuthCommand): number {
  let bytes = 0;
  for (const value of Object.values(command) as readonly (string | number | KeyRange)[]) {
    if (typeof value === "number") bytes += NUMBER_BYTES;
    else if (typeof value === "string") bytes += value.length;
    else bytes += value.key.length + (value.end?.length ?? 0);
  }
  return bytes;
}

function emptyKeyError(): Failure {
  return failure("INVALID", {
    object: "key",
    what: "is empty",
    remedy: 'Name a key; for all keys use key "\\0" with end "\\0".',
  });
}

function validatePut(put: PutRequest): Failure | undefined {
  if (put.key === "") return emptyKeyError();
  const given =
    put.ignoreValue === true && put.value !== ""
      ? "a value is given together with ignoreValue"
      : "";
  const leased =
    put.ignoreLease === true && (put.lease ?? 0n) !== 0n
      ? "a lease is given together with ignoreLease"
      : "";
  if (given === "" && leased === "") return undefined;
  return failure("INVALID", {
    object: `key ${printable(put.key)}`,
    what: given || leased,
    remedy: "Give one of the two.",
  });
}

function validateTtl(id: bigint, ttlMs: number): Failure | undefined {
  if (ttlMs <= LEASE_TTL_MS_MAX && !Number.isNaN(ttlMs)) return undefined;
  return failure("LEASE_TTL", {
    object: `lease ${id.toString(16)}`,
    what: `a time to live of ${ttlMs} ms is too large, at most ${LEASE_TTL_MS_MAX} ms can be granted`,
    remedy: "Ask for less and keep the lease alive.",
  });
}

function validateTxn(txn: TxnRequest, budget: number): Failure | undefined {
  const widest = Math.max(txn.compare.length, txn.success.length, txn.failure.length);
  if (widest > budget) {
    return failure("TOO_MANY_OPERATIONS", {
      object: "transaction",
      what: `holds more than ${OPERATIONS_MAX} operations in one branch, nested ones included`,
      remedy: "Split the transaction.",
    });
  }
  if (txn.compare.some((compare) => compare.key === "")) return emptyKeyError();
  for (const operation of [...txn.success, ...txn.failure]) {
    const refused =
      operation.kind === "txn"
        ? validateTxn(operation, budget - widest)
        : operation.kind === "put"
          ? validatePut(operation)
          : operation.key === ""
            ? emptyKeyError()
            : undefined;
    if (refused !== undefined) return refused;
  }
  return undefined;
}

function checkTreeSize(txn: TxnRequest): Failure | undefined {
  if (operationsIn(txn) <= TREE_OPERATIONS_MAX) return undefined;
  return failure("TOO_MANY_OPERATIONS", {
    object: "transaction",
    what: `holds more than ${TREE_OPERATIONS_MAX} operations in all its branches`,
    remedy: "Split the transaction.",
  });
}

function operationsIn({ success, failure: otherwise }: TxnRequest): number {
  let count = success.length + otherwise.length;
  for (const branch of [success, otherwise])
    for (const operation of branch) if (operation.kind === "txn") count += operationsIn(operation);
  return count;
}

interface Touched {
  readonly puts: Set<Bytes>;
  readonly deletes: { readonly key: Bytes; readonly end: Bytes | undefined }[];
}

/**
 * Returns an error if any path through the transaction puts a key twice, or both puts and deletes
 * it.
 */
function checkDuplicateKeys(txn: TxnRequest): Failure | undefined {
  const found = findConflict(txn.success) ?? findConflict(txn.failure);
  if (typeof found !== "string") return undefined;
  return failure("DUPLICATE_KEY", {
    object: `key ${printable(found)}`,
    what: "is changed twice in one transaction",
    remedy: "Change each key once.",
  });
}

/** Returns the first key that `operations` change twice, if there is one. */
function findConflict(operations: readonly TxnOperation[]): Bytes | undefined {
  const seen: Touched = { puts: new Set(), deletes: [] };
  return touch(operations, seen);
}

function touch(operations: readonly TxnOperation[], seen: Touched): Bytes | undefined {
  for (const operation of operations) {
    if (operation.kind === "deleteRange") {
      for (const put of seen.puts) if (covers(operation, put)) return put;
      seen.deletes.push({ key: operation.key, end: operation.end });
    } else if (operation.kind === "put") {
      const again =
        seen.puts.has(operation.key) || seen.deletes.some((range) => covers(range, operation.key));
      if (again) return operation.key;
      seen.puts.add(operation.key);
    } else if (operation.kind === "txn") {
      const found = touchBranches(operation, seen);
      if (found !== undefined) return found;
    }
  }
  return undefined;
}

/**
 * Checks each branch of a nested transaction against the surrounding operations. The two branches
 * cannot conflict with each other, because only one runs.
 */
function touchBranches(txn: TxnRequest, seen: Touched): Bytes | undefined {
  const fork = (): Touched => ({ puts: new Set(seen.puts), deletes: [...seen.deletes] });
  const [onSuccess, onFailure] = [fork(), fork()];
  const found = touch(txn.success, onSuccess) ?? touch(txn.failure, onFailure);
  const known = seen.deletes.length;
  for (const branch of [onSuccess, onFailure]) {
    for (const key of branch.puts) seen.puts.add(key);
    seen.deletes.push(...branch.deletes.slice(known));
  }
  return found;
}

function covers(
  range: { readonly key: Bytes; readonly end?: Bytes | undefined },
  key: Bytes,
): boolean {
  if (range.end === undefined) return key === range.key;
  const end = scanEnd(range.end);
  return key >= range.key && (end === undefined || key < end);
}

export function requestBytes(request: Command | RangeRequest): number {
  switch (request.kind) {
    case "put":
      return request.key.length + request.value.length;
    case "txn":
      return txnBytes(request);
    case "deleteRange":
    case "range":
      return request.key.length + (request.end?.length ?? 0);
    case "auth":
      return authCommandBytes(request.order);
    default:
      return 0;
  }
}

function txnBytes(txn: TxnRequest): number {
  let bytes = 0;
  for (const compare of txn.compare) {
    bytes +=
      compare.key.length + (compare.target.kind === "value" ? compare.target.value.length : 0);
  }
  for (const operation of txn.success) bytes += requestBytes(operation);
  for (const operation of txn.failure) bytes += requestBytes(operation);
  return bytes;
}

export function leaseNotFound(id: bigint): Failure {
  return failure("LEASE_NOT_FOUND", {
    object: `lease ${id.toString(16)}`,
    what: "does not exist: it has expired, was revoked or was never granted",
    remedy: "Grant a new lease and attach the keys again.",
  });
}

export function keyNotFound(key: Bytes): Failure {
  return failure("KEY_NOT_FOUND", {
    object: `key ${printable(key)}`,
    what: "does not exist, so there is no value or lease to keep",
    remedy: "Create it with a value and a lease first.",
  });
}

export function keyTooLong(key: Bytes, bytesMax: number): Error {
  return fail("TOO_LARGE", {
    object: `key ${printable(key.slice(0, 60) as Bytes)}…`,
    what: `has ${key.length} bytes, and on this backend a key has at most ${bytesMax}`,
    remedy: "Use a shorter name, or a hash of it.",
    details: { isKey: true },
  });
}

export function unversionedKey(key: Bytes): QuorateError {
  return fail("GUARANTEE", {
    object: `key ${printable(key)}`,
    what: "belongs to a rate limit, and changes without a revision on this backend",
    remedy: "Use the methods of the limit. Keep your own keys outside of l/.",
  });
}
