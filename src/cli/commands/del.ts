/**
 * `quorate del` deletes keys. A range is deleted atomically if it fits into one transaction, and
 * otherwise page by page. Exits with 1 if no key was deleted.
 */
import { after } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import { plural } from "../../base/plural.ts";
import type { CallOptions, Keyspace } from "../../contract/keyspace.ts";
import type { DeleteRangeRequest, DeleteRangeResponse, KeyValue } from "../../contract/requests.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { keyRange } from "../key-range.ts";
import { jsonKeyValue, escapeBytes } from "../output.ts";
import { callOptions, type Context, withKeyspace } from "../context.ts";
import { showProgress } from "../progress.ts";

const PAGE = 1_000;

export async function run(
  context: Context,
  [key = ""]: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const range = keyRange(key, flags);
  const prevKv = flags.on("prev-kv");
  return await withKeyspace(context, async (keyspace) => {
    const request = { kind: "deleteRange", ...range, prevKv } as const;
    const options = callOptions(context);
    const { revision, deleted, prevKvs } = await keyspace
      .call(request, options)
      .catch((error: unknown) => {
        if (!QuorateError.is(error, "TOO_LARGE") || range.end === undefined) throw error;
        context.terminal.note("too much for one transaction: deleting page by page");
        return deleteInPages(keyspace, request, options, showProgress(context.terminal, "deleted"));
      });
    if (context.terminal.format === "json") {
      const before = prevKv ? { prevKvs: prevKvs.map(jsonKeyValue) } : {};
      context.terminal.json({ revision, deleted, ...before });
    } else {
      context.terminal.line(`deleted ${deleted} at revision ${revision}`);
      for (const kv of prevKvs)
        context.terminal.line(`before: ${escapeBytes(kv.key)} = ${escapeBytes(kv.value)}`);
    }
    return deleted === 0 ? EXIT.no : EXIT.ok;
  });
}

/** Deletes the range page by page, in key order. Halves the page size after a TOO_LARGE error. */
async function deleteInPages(
  keyspace: Keyspace,
  request: DeleteRangeRequest,
  options: CallOptions,
  onProgress: (deleted: number) => void,
): Promise<DeleteRangeResponse> {
  const total = { revision: 0, deleted: 0, prevKvs: [] as KeyValue[] };
  for (let [key, limit, more] = [request.key, PAGE, true]; more;) {
    try {
      const read = { key, end: request.end, limit, keysOnly: true, skipCount: true };
      const page = await keyspace.call({ kind: "range", ...read }, options);
      const last = page.kvs.at(-1);
      if (last === undefined) return { ...total, revision: page.revision };
      const done = await keyspace.call({ ...request, key, end: after(last.key) }, options);
      total.revision = done.revision;
      total.deleted += done.deleted;
      total.prevKvs.push(...done.prevKvs);
      [key, more] = [after(last.key), page.more];
      onProgress(total.deleted);
    } catch (error) {
      if (!QuorateError.is(error, "TOO_LARGE") || limit === 1) throw partly(error, total.deleted);
      limit = Math.ceil(limit / 2);
    }
  }
  return total;
}

/** Makes an error say that earlier pages were deleted. */
function partly(error: unknown, deleted: number): unknown {
  if (!QuorateError.is(error) || deleted === 0) return error;
  const what = `${error.failure.what}; ${plural(deleted, "key")} had already been deleted`;
  return new QuorateError({ ...error.failure, what, outcome: "indefinite" }, error);
}
