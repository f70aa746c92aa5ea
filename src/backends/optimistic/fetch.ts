/** Fills a read cache from the backend. */
import { failure, type Failure } from "../../base/errors.ts";
import type { TxnRequest, TxnResponse } from "../../contract/requests.ts";
import { OPERATIONS_MAX } from "../../contract/validate.ts";
import type { Call, ReadCache } from "./batch.ts";
import { rangeFor, type Read, readName, withReadAhead } from "./reads.ts";

/** A batch needs several fetches if one read depends on the result of another. */
export const FETCHES_MAX = 128;

/** Fetches `reads` at the cache's revision. If the cache has none yet, the first reply sets it. */
export async function fetchInto(
  cache: ReadCache,
  reads: readonly Read[],
  send: (request: TxnRequest) => Promise<TxnResponse>,
): Promise<void> {
  for (let from = 0; from < reads.length; from += OPERATIONS_MAX) {
    const page = reads.slice(from, from + OPERATIONS_MAX).map(withReadAhead);
    const revision = cache.revision === 0 ? undefined : cache.revision;
    const success = page.map((read) => rangeFor(read, revision));
    const response = await send({ kind: "txn", compare: [], success, failure: [] });
    if (cache.revision === 0) cache.revision = response.revision;
    storeResults(cache, page, response);
  }
}

/** Stores the response to a transaction that has one range for each of `reads`. */
export function storeResults(
  cache: ReadCache,
  reads: readonly Read[],
  { responses }: TxnResponse,
): void {
  reads.forEach((read, at) => {
    const result = responses[at];
    if (result?.kind === "range") cache.results.set(readName(read), { read, kvs: result.kvs });
  });
}

export function contentionFailure({ procedure }: Call, label: string, what: string): Failure {
  return failure("CONTENTION", {
    object: `procedure ${procedure.name} at ${label}`,
    what,
    remedy: "Try again later, or make these calls from fewer processes.",
  });
}
