/**
 * Evaluates etcd transactions against the leader's latest state, including uncommitted changes.
 *
 * Rules (etcd v3):
 * - All compares, including nested ones, see the state before the transaction.
 * - Leases, revisions and ignored fields are checked before the first write.
 * - Ranges see the transaction's earlier writes.
 * - All changes share one revision. A transaction that changes nothing creates no revision.
 *
 * Unlike etcd, it limits what one transaction scans (`contract/budget.ts`) and returns.
 */
import { printable, type Bytes } from "../../base/bytes.ts";
import { fail, failure, QuorateError, type Failure } from "../../base/errors.ts";
import { spend, STEP_BYTES } from "../../contract/budget.ts";
import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  KeyValue,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  TxnOperation,
  TxnOperationResponse,
  TxnRequest,
  TxnResponse,
} from "../../contract/requests.ts";
import {
  rangeWork,
  resultBytes,
  scanEnd,
  checkRevision,
  toKeyValue,
  type RangeSource,
} from "../../contract/range.ts";
import { keyNotFound, leaseNotFound } from "../../contract/validate.ts";
import { CHANGES_MAX, type Scratch } from "./scratch.ts";

/** The parts of the leader's state that a transaction needs. */
export interface TransactionScope {
  /** State before the transaction. */
  readonly before: RangeSource;
  readonly scratch: Scratch;
  readonly revision: number;
  readonly compactRevision: number;
  readonly resultBytesMax: number;
  leaseAccepts(id: bigint): boolean;
  /** Returns the state at a past revision. */
  at(revision: number): RangeSource;
}

/**
 * The chosen branch of a transaction and of each nested transaction. All branches are chosen before
 * the first write.
 */
interface Plan {
  readonly succeeded: boolean;
  readonly operations: readonly TxnOperation[];
  readonly nested: ReadonlyMap<TxnRequest, Plan>;
}

/** What the ranges of a transaction may return in addition to the largest one. */
const FURTHER_READ_BYTES_MAX: number = 32 << 20;

/** The bytes that the ranges of a transaction have returned. */
interface Returned {
  total: number;
  largest: number;
}

/** The work that a range does between two pauses. */
const PAUSE_STEPS = 512;

/** Evaluates a transaction. A failed check throws before any write. */
export function evaluateTxn(scope: TransactionScope, txn: TxnRequest): TxnResponse {
  const plan = planOf(scope, txn);
  check(scope, plan);
  return execute(scope, plan, { total: 0, largest: 0 });
}

export function evaluatePut(scope: TransactionScope, put: PutRequest): PutResponse {
  checkPut(scope, put);
  return applyPut(scope, put);
}

export function evaluateDelete(
  scope: TransactionScope,
  request: DeleteRangeRequest,
): DeleteRangeResponse {
  const found: KeyValue[] = [];
  if (request.end === undefined) {
    const kv = scope.scratch.get(request.key);
    if (kv !== undefined) found.push(kv);
  } else {
    scope.scratch.scan(request.key, scanEnd(request.end), (kv) => {
      found.push(kv);
      return found.length <= CHANGES_MAX;
    });
  }
  if (found.length > CHANGES_MAX) raise(tooManyToDelete(request));
  for (const kv of found) scope.scratch.delete(kv.key);
  return {
    revision: revisionOf(scope),
    deleted: found.length,
    prevKvs: request.prevKv === true ? found.map(toKeyValue) : [],
  };
}

function tooManyToDelete({ key }: DeleteRangeRequest): Failure {
  return failure("TOO_LARGE", {
    object: `range from key ${printable(key)}`,
    what: `holds more than ${CHANGES_MAX} keys, the most that one transaction may change; none was deleted`,
    remedy: `Delete page by page: read ${CHANGES_MAX} keys (keys only, with that limit), delete from the first through the last, and repeat until none are left.`,
  });
}

function planOf(scope: TransactionScope, txn: TxnRequest): Plan {
  const succeeded = txn.compare.every((compare) => holds(scope.before, compare));
  const operations = succeeded ? txn.success : txn.failure;
  const nested = new Map<TxnRequest, Plan>();
  for (const operation of operations) {
    if (operation.kind === "txn") nested.set(operation, planOf(scope, operation));
  }
  return { succeeded, operations, nested };
}

function check(scope: TransactionScope, plan: Plan): void {
  for (const operation of plan.operations) {
    if (operation.kind === "txn") check(scope, plan.nested.get(operation) as Plan);
    else if (operation.kind === "put") checkPut(scope, operation);
    else if (operation.kind === "range")
      raise(checkRevision(operation.key, operation.revision, scope));
  }
}

function checkPut(scope: TransactionScope, put: PutRequest): void {
  if (
    (put.ignoreValue === true || put.ignoreLease === true) &&
    scope.before.get(put.key) === undefined
  ) {
    raise(keyNotFound(put.key));
  }
  const lease = put.lease ?? 0n;
  if (lease !== 0n && !scope.leaseAccepts(lease)) raise(leaseNotFound(lease));
}

function raise(refused: Failure | undefined): void {
  if (refused !== undefined) throw new QuorateError(refused);
}

function execute(scope: TransactionScope, plan: Plan, returned: Returned): TxnResponse {
  const responses = plan.operations.map((operation) =>
    executeOperation(scope, plan, operation, returned),
  );
  return { revision: revisionOf(scope), succeeded: plan.succeeded, responses };
}

function executeOperation(
  scope: TransactionScope,
  plan: Plan,
  operation: TxnOperation,
  returned: Returned,
): TxnOperationResponse {
  switch (operation.kind) {
    case "range":
      return { kind: "range", ...rangeWithin(scope, operation, returned) };
    case "put":
      return { kind: "put", ...applyPut(scope, operation) };
    case "deleteRange":
      return { kind: "deleteRange", ...evaluateDelete(scope, operation) };
    case "txn":
      return { kind: "txn", ...execute(scope, plan.nested.get(operation) as Plan, returned) };
  }
}

function rangeWithin(
  scope: TransactionScope,
  request: RangeRequest,
  returned: Returned,
): RangeResponse {
  const past = request.revision !== undefined && request.revision > 0;
  const source = past ? scope.at(request.revision) : scope.scratch;
  const work = rangeWork(source, request, revisionOf(scope), scope.resultBytesMax - returned.total);
  let step = work.next();
  // Charge the work budget each time `rangeWork` yields. It yields only when it sorts or reads a
  // past revision. All other scans charge the budget themselves, with `spendOnKey`.
  for (; step.done !== true; step = work.next()) spend(PAUSE_STEPS);
  const bytes = step.value.kvs.reduce((sum, kv) => sum + resultBytes(kv), 0);
  returned.total += bytes;
  returned.largest = Math.max(returned.largest, bytes);
  if (returned.total - returned.largest <= FURTHER_READ_BYTES_MAX) return step.value;
  throw fail("TOO_LARGE", {
    object: "txn",
    what: `would return more than ${FURTHER_READ_BYTES_MAX} bytes in addition to its largest range`,
    remedy: "Read each key once, or read in pages at one revision.",
  });
}

function applyPut(scope: TransactionScope, put: PutRequest): PutResponse {
  const present =
    put.ignoreValue === true || put.ignoreLease === true ? scope.scratch.get(put.key) : undefined;
  const value = put.ignoreValue === true ? (present?.value ?? ("" as Bytes)) : put.value;
  const lease = put.ignoreLease === true ? (present?.lease ?? 0n) : (put.lease ?? 0n);
  const before = scope.scratch.put(put.key, value, lease);
  const revision = revisionOf(scope);
  return put.prevKv === true && before !== undefined
    ? { revision, prevKv: toKeyValue(before) }
    : { revision };
}

/**
 * Returns the revision for a response. After the first change, this is the transaction's own
 * revision.
 */
function revisionOf(scope: TransactionScope): number {
  return scope.scratch.changes.length > 0 ? scope.scratch.revision : scope.revision;
}

const ABSENT: KeyValue = {
  key: "" as Bytes,
  value: "" as Bytes,
  createRevision: 0,
  modRevision: 0,
  version: 0,
  lease: 0n,
};

function holds(source: RangeSource, compare: Compare): boolean {
  if (compare.end === undefined) return holdsFor(source.get(compare.key) ?? ABSENT, compare);
  let any = false;
  const all = source.scan(compare.key, scanEnd(compare.end), (kv) => {
    any = true;
    return holdsFor(kv, compare);
  });
  return any ? all : holdsFor(ABSENT, compare);
}

function holdsFor(kv: KeyValue, compare: Compare): boolean {
  const { target, result } = compare;
  // A value compare on a missing key is false for every operator.
  if (target.kind === "value") {
    spend(Math.min(kv.value.length, target.value.length) / STEP_BYTES);
    return kv.version !== 0 && compareValues(kv.value, target.value, result);
  }
  if (target.kind === "lease") return compareValues(kv.lease, target.value, result);
  const number =
    target.kind === "version"
      ? kv.version
      : target.kind === "create"
        ? kv.createRevision
        : kv.modRevision;
  return compareValues(number, target.value, result);
}

function compareValues<T extends string | number | bigint>(
  left: T,
  right: T,
  result: Compare["result"],
): boolean {
  switch (result) {
    case "equal":
      return left === right;
    case "notEqual":
      return left !== right;
    case "greater":
      return left > right;
    case "less":
      return left < right;
  }
}
