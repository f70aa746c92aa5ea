/**
 * `POST /v1/check`: tells whether a call would be refused now. It runs the method itself, so no rule
 * of a primitive is repeated here or in the console.
 *
 * Invariants:
 * - I1 No write reaches the backend.
 * - I2 A read after a dropped write would be stale, so it ends the check with `ok: true`.
 */
import * as z from "zod";
import { EMPTY } from "../base/bytes.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { ConnectionState } from "../contract/connection-state.ts";
import { changesState, type Request } from "../contract/requests.ts";
import { decodeData, encodeArgs } from "../contract/json-data.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { SqlSupport } from "../contract/sql.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import type { Refused } from "../mechanisms/kit/object/object.ts";
import { requireWrite } from "./access.ts";
import { calls } from "./calls.ts";
import type { Exchange } from "./exchange.ts";
import { validate } from "./input.ts";
import { runReadOnly } from "./keyspace/read-only-run.ts";

export const checkInput: z.ZodObject = is.object({
  method: is.word.describe("a method that writes and does not wait, such as lock/revoke"),
  input: z.unknown().describe("the body of the call"),
});
export const checkResult: z.ZodType = z.union([
  is.ok(),
  is.object({
    ok: z.literal(false),
    reason: z.string().describe("a reason of the method, or the code of its error"),
    why: z.string(),
  }),
]);

/** Methods refuse early, so the check assumes success after this many reads. */
const READS_MAX = 64;

export async function runCheck(exchange: Exchange): Promise<string> {
  const { grant, load } = exchange;
  requireWrite(grant, "check");
  const given = validate("check", checkInput, await exchange.json());
  const call = calls.find(({ kind, name }) => `${kind}/${name}` === given["method"]);
  if (call?.method.access !== "write" || call.method.waits) {
    const remedy = "Give a method that writes and does not wait, such as lock/revoke.";
    throw fail("INVALID", { object: "check", what: "cannot check this method", remedy });
  }
  let hasEnded = false;
  const end = (): never => {
    hasEnded = true;
    throw fail("PERMISSION_DENIED", { object: "check", what: "has ended", remedy: "" });
  };
  const { channels: _, tracer: _tracer, ...layer } = load.reading(grant).commitment;
  const keyspace = withoutWrites(layer.keyspace, end);
  // Real calls must not find a producer or a cache that uses this keyspace.
  const state = new ConnectionState();
  const commitment = { ...layer, keyspace, state, session: end, logger: { warn: () => {} } };
  try {
    const { name, client: _client, ...input } = validate("input", call.body, given["input"]);
    const target = { commitment, name: String(name), options: {}, isTenant: Boolean(grant.tenant) };
    const { ok, reason, why } = (await call.method.call(target, input)) as Refused<string>;
    if (!ok && !hasEnded) return JSON.stringify({ ok, reason, why });
  } catch (error) {
    if (!hasEnded) return JSON.stringify(refusalOf(error));
  }
  return JSON.stringify({ ok: true });
}

/** Converts an error of the checked call to a refusal. Rethrows an error of the check itself. */
function refusalOf(error: unknown): Refused<string> {
  if (!QuorateError.is(error)) throw error;
  const { code, object, what, remedy, details } = error.failure;
  if (!["INVALID", "TOO_LARGE", "LAYOUT"].includes(code) && !details?.["maxWaiting"]) throw error;
  return { ok: false, reason: code, why: `${object}: ${what}. ${remedy}` };
}

function withoutWrites(inner: Keyspace, end: () => never): Keyspace {
  let readsLeft = READS_MAX;
  const call = async (request: Request): Promise<never> => (await simulate(request)) as never;
  const simulate = async (request: Request): Promise<object> => {
    if (readsLeft-- <= 0) end();
    if (!changesState(request)) return await inner.call(request);
    if (request.kind === "deleteRange") {
      const range = {
        key: request.key,
        end: request.end,
        limit: 1,
        keysOnly: true,
        skipCount: true,
      };
      const { kvs, revision } = await inner.call({ kind: "range", ...range });
      return kvs.length > 0 ? end() : { revision, deleted: 0, prevKvs: [] };
    }
    if (request.kind !== "txn") return end();
    const compared = await inner.call({ ...request, success: [], failure: [] });
    const responses: object[] = [];
    for (const each of compared.succeeded ? request.success : request.failure)
      responses.push({ ...(await simulate(each)), kind: each.kind });
    return { ...compared, responses };
  };
  const reader = { status: () => call({ kind: "status", isBrief: true }), range: call };
  return {
    ...{ guarantee: inner.guarantee, label: inner.label, call, watch: end, close: end },
    ...(inner.sql && { sql: async (options) => sqlWithoutWrites(await inner.sql?.(options), end) }),
    status: () => inner.status(),
    observe: () => () => {},
    async run(procedure, args, { prefix = EMPTY } = {}) {
      const sent = decodeData(encodeArgs(args, procedure.name));
      const ran = await runReadOnly(reader, procedure, sent, prefix, () => (readsLeft = 0));
      return { revision: ran.revision, result: decodeData(ran.result) as never };
    },
  };
}

/** Forwards only the listed functions, so that one added to `SqlSupport` cannot write unnoticed. */
function sqlWithoutWrites(sql: SqlSupport | undefined, end: () => never): SqlSupport | undefined {
  if (sql === undefined) return undefined;
  const table = sql.guardTable;
  return {
    awaitStaged: sql.awaitStaged.bind(sql),
    refusals: sql.refusals.bind(sql),
    peek: sql.peek.bind(sql),
    guardTable: table && {
      last: table.last.bind(table),
      clear: async (key) => (await table.last(key)) !== undefined && end(),
      async raise(key, { token }) {
        const stored = await table.last(key);
        return stored !== undefined && stored.token >= token ? stored : end();
      },
    },
  };
}
