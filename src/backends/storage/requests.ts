/**
 * Executes the requests of the Keyspace contract on `Rows`. A request that is refused throws, and
 * the storage then rolls its transaction back.
 *
 * Not supported: users, moves, request deduplication and alarms.
 */
import { EMPTY, utf8 } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { fail, QuorateError, type Failure } from "../../base/errors.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import { checkRevision, selectRange } from "../../contract/range.ts";
import type * as contract from "../../contract/requests.ts";
import { OPEN_END } from "../../contract/requests.ts";
import { keyNotFound, leaseNotFound } from "../../contract/validate.ts";
import type { Rows } from "./rows.ts";

const EVERYTHING = { key: OPEN_END, end: OPEN_END };

export async function execute(
  rows: Rows,
  request: contract.Request,
  entropy: Entropy,
): Promise<contract.Response> {
  switch (request.kind) {
    case "range":
      return await range(rows, request);
    case "put":
      return await put(rows, request);
    case "deleteRange":
      return await deleteRange(rows, request);
    case "txn":
      return await txn(rows, request, rows.revision);
    case "leaseGrant":
      return await grant(rows, request.id || id63(entropy), Math.max(1, Math.ceil(request.ttlMs)));
    case "leaseRevoke":
    case "leaseKeepAlive":
    case "leaseTimeToLive":
      return await onLease(rows, request);
    case "leases":
      return { revision: rows.revision, ids: (await rows.leases()).map(({ id }) => id) };
    case "compact":
      requireReadable(rows, request.revision, rows.compactRevision + 1);
      if (request.revision > 0) await rows.compact(request.revision);
      return { revision: rows.revision };
    case "hash": {
      const { kvs } = await range(rows, { ...request, kind: "range", ...EVERYTHING });
      const hash = crc32c(utf8(JSON.stringify(kvs.map((kv) => Object.values(kv).map(String)))));
      return { revision: rows.revision, hash, compactRevision: rows.compactRevision };
    }
    case "status":
      return await status(rows, request);
    default:
      throw fail("GUARANTEE", {
        object: `request ${request.kind}`,
        what: "is not supported by a backend that storageBackend() has made",
        remedy: "Use one of the built-in backends for it.",
      });
  }
}

function refuse(reason: Failure): never {
  throw new QuorateError(reason);
}

function requireReadable(rows: Rows, revision: number, oldest = rows.compactRevision): void {
  const now = { revision: rows.revision, compactRevision: oldest };
  const problem = checkRevision(EMPTY, revision, now);
  if (problem !== undefined) refuse({ ...problem, object: `revision ${revision}` });
}

async function range(rows: Rows, request: contract.RangeRequest): Promise<contract.RangeResponse> {
  const { revision = 0, limit = 0 } = request;
  requireReadable(rows, revision);
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  const isFiltered = [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision].some(
    Boolean,
  );
  const isPage = request.skipCount === true && limit > 0 && !isFiltered && !request.sort;
  const kvs = await rows.keys(
    request,
    isPage ? limit + 1 : Infinity,
    revision > 0 ? revision : undefined,
  );
  return selectRange(kvs, request, rows.revision);
}

async function put(rows: Rows, request: contract.PutRequest): Promise<contract.PutResponse> {
  const { key, value, lease = 0n, ignoreValue, ignoreLease } = request;
  if (lease !== 0n && (await rows.lease(lease)) === undefined) refuse(leaseNotFound(lease));
  const [before] = await rows.keys({ key });
  const kept = (): contract.KeyValue => before ?? refuse(keyNotFound(key));
  await rows.put(
    key,
    ignoreValue ? kept().value : value,
    ignoreLease ? kept().lease : lease,
    before,
  );
  return { revision: rows.revision, ...(request.prevKv === true && { prevKv: before }) };
}

async function deleteRange(
  rows: Rows,
  request: contract.DeleteRangeRequest,
): Promise<contract.DeleteRangeResponse> {
  const kvs = await rows.keys(request);
  for (const kv of kvs) await rows.delete(kv);
  return { revision: rows.revision, deleted: kvs.length, prevKvs: request.prevKv ? kvs : [] };
}

/** All compares see the state at revision `before`, including those of a nested transaction. */
async function txn(
  rows: Rows,
  request: contract.TxnRequest,
  before: number,
): Promise<contract.TxnResponse> {
  let succeeded = true;
  for (const compare of request.compare)
    succeeded &&= holds(compare, await rows.keys(compare, Infinity, before));
  const responses: contract.TxnOperationResponse[] = [];
  for (const each of succeeded ? request.success : request.failure) {
    if (each.kind === "txn") responses.push({ kind: "txn", ...(await txn(rows, each, before)) });
    else if (each.kind === "put") responses.push({ kind: "put", ...(await put(rows, each)) });
    else if (each.kind === "range") responses.push({ kind: "range", ...(await range(rows, each)) });
    else responses.push({ kind: "deleteRange", ...(await deleteRange(rows, each)) });
  }
  return { revision: rows.revision, succeeded, responses };
}

function holds({ result, target }: contract.Compare, kvs: readonly contract.KeyValue[]): boolean {
  const fields = {
    version: "version",
    create: "createRevision",
    mod: "modRevision",
    lease: "lease",
    value: "value",
  } as const;
  if (kvs.length === 0 && target.kind === "value") return false;
  const found = kvs.length === 0 ? [0] : kvs.map((kv) => kv[fields[target.kind]]);
  return found.every((each) => {
    const order = each < target.value ? "less" : each > target.value ? "greater" : "equal";
    return result === "notEqual" ? order !== "equal" : order === result;
  });
}

async function grant(rows: Rows, id: bigint, ttlMs: number): Promise<contract.LeaseGrantResponse> {
  if ((await rows.lease(id)) !== undefined) {
    const remedy = "Pass the id 0 to get an unused id.";
    throw fail("LEASE_EXISTS", {
      object: `lease ${id.toString(16)}`,
      what: "already exists",
      remedy,
    });
  }
  await rows.renew(id, ttlMs);
  return { revision: rows.revision, id, ttlMs };
}

/** An overdue lease can be renewed until `expireLease` ends it, because no client saw it expire. */
async function onLease(
  rows: Rows,
  request:
    | contract.LeaseRevokeRequest
    | contract.LeaseKeepAliveRequest
    | contract.LeaseTimeToLiveRequest,
): Promise<contract.Response> {
  const { id } = request;
  const lease = await rows.lease(id);
  switch (request.kind) {
    case "leaseRevoke":
      await rows.revoke(lease?.id ?? refuse(leaseNotFound(id)));
      return { revision: rows.revision };
    case "leaseKeepAlive":
      if (lease !== undefined) await rows.renew(id, lease.ttlMs);
      return { revision: rows.revision, ttlMs: lease?.ttlMs ?? 0 };
    case "leaseTimeToLive":
      return {
        revision: rows.revision,
        ttlMs: lease === undefined ? -1 : Math.max(0, lease.expiresMs - rows.nowMs),
        grantedTtlMs: lease?.ttlMs ?? 0,
        keys: request.keys === true ? await rows.keysOfLease(id) : [],
      };
  }
}

/**
 * Returns the overdue leases. Also restarts each lease that has more than its TTL left, which
 * happens when the clock is set back.
 */
export async function overdueLeases(rows: Rows): Promise<readonly bigint[]> {
  const leases = await rows.leases();
  for (const { id, ttlMs, expiresMs } of leases)
    if (expiresMs > rows.nowMs + ttlMs) await rows.renew(id, ttlMs);
  return leases.filter(({ expiresMs }) => expiresMs < rows.nowMs).map(({ id }) => id);
}

/** Ends the lease, unless it has ended or was renewed. */
export async function expireLease(rows: Rows, id: bigint): Promise<void> {
  const lease = await rows.lease(id);
  if (lease !== undefined && lease.expiresMs < rows.nowMs) await rows.revoke(id);
}

/** Reads every key unless `isBrief` is set, because the storage keeps no totals. */
async function status(
  rows: Rows,
  { isBrief }: contract.StatusRequest,
): Promise<contract.StatusResponse> {
  const kvs = isBrief === true ? [] : await rows.keys(EVERYTHING);
  const { revision, compactRevision, tokenBase, nowMs: time } = rows;
  return {
    ...{ revision, compactRevision, tokenBase, time, version: "", alarms: [], procedures: [] },
    ...{ clusterId: 0n, memberId: 0n, leader: 0n, term: 0, commitIndex: revision },
    keys: kvs.length,
    bytes: kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0),
    quotaBytes: 0,
    leases: (await rows.leases()).length,
    watchers: 0,
  };
}
