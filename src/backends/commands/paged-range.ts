/**
 * Reads a range in several messages if its values are large. Other reads run between the messages.
 *
 * Invariant: all pages are read at one revision, so the caller gets the same result as from one read.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import type { RangeRequest, RangeResponse } from "../../contract/requests.ts";

/** The response for the start of a range. If `next` is set, the rest begins at that key. */
export type Page = RangeResponse & { readonly next?: Bytes | undefined };

/** Reports whether `request` returns the values of a range in key order. */
export function isPaged({ end, sort, keysOnly, countOnly }: RangeRequest): boolean {
  const isInKeyOrder = sort === undefined || (sort.target === "key" && sort.order !== "descend");
  return end !== undefined && isInKeyOrder && keysOnly !== true && countOnly !== true;
}

const bytesOf = ({ kvs }: RangeResponse): number =>
  kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);

const roomAfter = ({ kvs }: RangeResponse, { pageBytes }: RangeRequest): number | undefined =>
  pageBytes && kvs.reduce((room, { value }) => room - value.length, pageBytes);

export async function readPaged(
  request: RangeRequest,
  readPage: (request: RangeRequest) => Promise<Page>,
): Promise<RangeResponse> {
  let { next, ...all } = await readPage(request);
  const { limit = 0, revision: given = 0, bytesMax = Infinity } = request;
  const revision = given > 0 ? given : all.revision;
  try {
    for (let bytes = bytesOf(all); next !== undefined;) {
      if (bytes > bytesMax) throw tooManyBytes(bytesMax, false);
      const left = limit > 0 ? limit - all.kvs.length : undefined;
      const pageBytes = roomAfter(all, request);
      const isFull = all.kvs.length > 0 && pageBytes !== undefined && pageBytes <= 0;
      if (isFull && request.skipCount === true && given <= 0)
        return { ...all, count: all.count + 1, more: true };
      const countOnly = left === 0 || isFull;
      const page: Page = await readPage({
        ...request,
        key: next,
        revision,
        limit: left,
        pageBytes: countOnly ? undefined : pageBytes,
        countOnly,
      });
      const more = all.more || page.more || (countOnly && page.count > 0);
      all = { ...all, kvs: all.kvs.concat(page.kvs), count: all.count + page.count, more };
      [next, bytes] = [page.next, bytes + bytesOf(page)];
    }
  } catch (error) {
    if (given > 0 || !QuorateError.is(error, "COMPACTED")) throw error;
    return await readPaged(request, readPage);
  }
  return all;
}

export function tooManyBytes(bytesMax: number | undefined, mayHaveWritten: boolean): QuorateError {
  return fail("TOO_LARGE", {
    object: "range",
    what: `would return more than ${bytesMax} bytes`,
    remedy: "Read in pages, with a limit.",
    outcome: mayHaveWritten ? "indefinite" : "definite",
  });
}
