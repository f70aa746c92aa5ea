/**
 * Classifies and runs queries, the requests that are served from committed state without a log
 * entry.
 */
import { failure, type Failure } from "../../base/errors.ts";
import { isServing, movedFailure, needsServing } from "../../contract/move.ts";
import type { Query, Request, Response } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import { showAuth } from "../keyspace/auth/show.ts";
import { validateRequest } from "../../contract/validate.ts";

const QUERIES: ReadonlySet<Request["kind"]> = new Set([
  "range",
  "leaseTimeToLive",
  "leases",
  "leaseKeepAlive",
  "hash",
  "status",
  "authShow",
]);

export function isQuery(request: Request): request is Query {
  return QUERIES.has(request.kind);
}

/**
 * Reports whether the query can be served from this member's state, which might be stale. This is
 * always true for serializable range queries. For hash and status queries, it is true unless this
 * member is the leader.
 */
export function isLocal(query: Query, leads: boolean): boolean {
  if (query.kind === "range") return query.consistency === "serializable";
  return !leads && (query.kind === "hash" || query.kind === "status");
}

/**
 * Runs a query and returns its response or an error. For a long query, returns a generator that
 * computes the response in steps. The caller must authorize the query first. The driver handles
 * `status` itself.
 */
export function runQuery(
  base: Base,
  query: Exclude<Query, { readonly kind: "status" }>,
  nowMs: number,
  resultBytesMax?: number,
):
  | { readonly work: Generator<undefined, Response> }
  | { readonly response: Response }
  | { readonly failure: Failure } {
  if (!isServing(base.move) && needsServing(query)) return { failure: movedFailure(base.move) };
  switch (query.kind) {
    case "range": {
      const refused = validateRequest(query);
      if (refused !== undefined) return { failure: refused };
      return toWorkResult(base.range(query, resultBytesMax));
    }
    case "hash":
      return toWorkResult(base.hash(query.revision, query.withAuth));
    case "authShow": {
      const found = showAuth(base.users, query, base.revision);
      return "code" in found ? { failure: found } : { response: found };
    }
    case "leases":
      return { work: base.leaseIds() };
    case "leaseTimeToLive":
      return { work: base.leaseTimeToLive(query.id, query.keys === true, nowMs) };
    case "leaseKeepAlive": {
      const { revision } = base;
      const renewed = base.leases.renew(query.id, nowMs);
      return {
        response: { revision, ttlMs: renewed ? base.leases.remainingMs(query.id, nowMs) : 0 },
      };
    }
  }
}

function toWorkResult(
  found: Generator<undefined, Response> | Failure,
): { readonly work: Generator<undefined, Response> } | { readonly failure: Failure } {
  return "code" in found ? { failure: found } : { work: found };
}

/** Returns the error for any request to a stopped replica. */
export function stoppedError(reason: Failure): Failure {
  // Any further lines are a stack trace, which is for the operator and not for clients.
  const [summary] = reason.what.split("\n", 1);
  return failure("SHUTDOWN", {
    object: "replica",
    what: `has stopped: ${reason.code} ${summary}`,
    remedy: "Start it again, or connect to another one.",
  });
}
