/**
 * `POST /v1/KIND/METHOD`: calls a method of a primitive.
 *
 * Invariants:
 * - I1 A method that waits ends when its caller disconnects.
 * - I2 Any other method runs to completion, so that its result is stored for its idempotency key.
 */
import * as z from "zod";
import { fail, QuorateError } from "../base/errors.ts";
import { TIMEOUT_MS } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { apis } from "../mechanisms/apis.ts";
import type { Method, Target } from "../mechanisms/kit/methods/method.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import { finishBeforeClose } from "../mechanisms/kit/object/object.ts";
import { requireWrite } from "./access.ts";
import { withActionLog } from "./action-log.ts";
import type { Exchange } from "./exchange.ts";
import { keyBytesOf, traceBytesOf } from "./growth.ts";
import { claimFieldOf, isRepetition, runOnce } from "./idempotency.ts";
import { parametersOf, validate } from "./input.ts";
import type { Growth } from "./ledger.ts";
import { withTraceContext } from "./trace-context.ts";

/** Proxies end a silent request after about a minute. */
export const WAIT_MS_MAX = 60_000;

const ADDRESSING = {
  name: is.objectName.describe("the name of the object, such as orders/42"),
  client: is
    .object({
      service: is.word.max(200),
      host: is.word.max(200).optional(),
      pid: is.count.optional(),
    })
    .optional()
    .describe("who calls; others see it as the holder, waiter or worker"),
};
const WAITING = {
  waitMs: z.number().min(0).max(WAIT_MS_MAX).default(0).describe("how long to wait"),
};
const NO_PARAMETERS = is.object({});

type Body = z.output<z.ZodObject<typeof ADDRESSING>> &
  Readonly<Partial<Record<"waitMs" | "claimMs" | "ttlMs", number>>>;

/** A method with the schema of its request body. */
export interface Call {
  readonly kind: string;
  readonly name: string;
  readonly method: Method;
  readonly body: z.ZodObject;
}

export const calls: readonly Call[] = apis.flatMap(({ descriptor, methods }) =>
  Object.entries(methods).map(([name, method]) => {
    const body = is.object({ ...ADDRESSING, ...method.input.shape, ...(method.waits && WAITING) });
    return { kind: descriptor.name, name, method, body };
  }),
);

/** Returns the id of the job or message that `input` names by its number, if it is found within 1 s. */
async function jobIdOf(
  kind: string,
  object: Pick<Target, "commitment" | "name">,
  { id }: Readonly<Record<string, unknown>>,
): Promise<string | undefined> {
  if (!["queue", "outbox"].includes(kind) || !/^#\d+$/.test(String(id))) return undefined;
  const get = calls.find((each) => each.kind === kind && each.name === "get")?.method;
  const job = get?.call({ ...object, options: { timeoutMs: 1_000 } }, { id });
  return ((await job?.catch(() => {})) as { id?: string } | undefined)?.id;
}

/** Returns the JSON of the result. */
export async function runCall(call: Call, exchange: Exchange): Promise<string> {
  const { method } = call;
  const { request, grant, load } = exchange;
  const object = `${call.kind} ${call.name}`;
  if (method.access === "write") requireWrite(grant, object);
  if (exchange.query.size > 0)
    validate(`query of ${object}`, NO_PARAMETERS, parametersOf(exchange.query));
  if (request.headers.get("if-match") !== null) {
    const remedy = "If the method takes ifMatch, give the etag in that field of the body.";
    throw fail("INVALID", { object, what: "does not support the header If-Match", remedy });
  }
  const given = await exchange.json();
  const { name, client, ...input } = validate(object, call.body, given) as Body;
  if (exchange.redacts && "search" in input) {
    const what = "cannot search, because the matches would reveal redacted fields";
    throw fail("PERMISSION_DENIED", { object, what, remedy: "List the items, and filter them." });
  }
  if (exchange.redacts && object === "limit list") {
    const what = "cannot list, because the cursors would reveal redacted keys";
    throw fail("PERMISSION_DENIED", { object, what, remedy: "Use explain, or get one key." });
  }
  const on = method.access === "read" ? load.reading(grant) : grant;
  const commitment = withClient(withTraceContext(on.commitment, request), client);
  const { waitMs = 0 } = input;
  if (waitMs > 0) load.beginStream();
  const run = async (): Promise<object> => {
    const left = waitMs > 0 ? exchange.untilGone({ waits: true }) : undefined;
    const options = left && { signal: left.signal, timeoutMs: waitMs + TIMEOUT_MS };
    const target = { commitment, name, options: options ?? {}, isTenant: on.tenant !== undefined };
    const calling = method.call(target, input).catch(asShutdown).finally(left?.stop);
    if (method.access === "read") return await calling;
    return await finishBeforeClose({ layer: commitment, object }, calling);
  };
  const key = method.access === "write" ? request.headers.get("idempotency-key") : null;
  const traceBytes = commitment.tracer === undefined ? 0 : traceBytesOf(input as object);
  const { storesBytes = 0 } = method;
  const furtherBytes = typeof storesBytes === "number" ? storesBytes : storesBytes(input);
  const bytes = load.bytes + traceBytes + furtherBytes;
  const growth: Growth<object> = (result) =>
    bytes + keyBytesOf(commitment.prefix, name, input as object, result);
  // A payload counts as new data, even if it replaces another payload.
  const room = "payload" in input ? "quota" : method.room;
  const isStored = method.isStored?.bind(method, { commitment, name, options: {} }, input);
  const withRoom = (): Promise<object> =>
    room === "none" || load.ledger === undefined
      ? run()
      : load.ledger.run(growth, room, grant.tenant?.quotaBytes, run, isStored);
  const isRead = method.access === "read";
  const readJobId = () => jobIdOf(call.kind, { commitment, name }, input);
  const action = { kind: call.kind, name, action: call.name, input, readJobId };
  const first = isRead ? withRoom : () => withActionLog(exchange, action, withRoom);
  const field = claimFieldOf(method);
  const claimMs = field && (input[field] ?? 0);
  const result = await (key === null
    ? first()
    : admitKey(exchange, method, key, () => runOnce(grant, key, [object, given], first, claimMs)));
  const json = isRead ? exchange.serialize(result, method.result) : JSON.stringify(result ?? null);
  try {
    load.holdOnly(json.length, method.access);
    if (waitMs > 0 || key !== null) await grant.check();
    return json;
  } catch (error) {
    if (isRead || !QuorateError.is(error)) throw error;
    // An error that follows a write must not say that nothing happened.
    throw new QuorateError({ ...error.failure, outcome: "indefinite" });
  }
}

/** Runs `work` if the tenant's quota has room for the idempotency key, or the key exists. */
async function admitKey(
  { grant, load: { ledger } }: Exchange,
  method: Method,
  key: string,
  work: () => Promise<unknown>,
): Promise<unknown> {
  if (ledger === undefined) return await work();
  const growth = (): number => keyBytesOf(grant.commitment.prefix, key);
  const room = method.room === "none" ? "deletion" : "reserve";
  let hasBegun = false;
  const begin = (): Promise<unknown> => ((hasBegun = true), work());
  return await ledger
    .run(growth, room, grant.tenant?.quotaBytes, begin)
    .catch(async (error: unknown) => {
      if (hasBegun || !(await isRepetition(grant, key))) throw error;
      return await work();
    });
}

function withClient(layer: CommitmentLayer, client: Body["client"]): CommitmentLayer {
  const { service = "client", host = "http", pid = 0 } = client ?? {};
  return { ...layer, identity: { service, host, pid } };
}

/**
 * Converts ABORTED to SHUTDOWN. A caller that has disconnected never reads the response, so any
 * caller that sees this error was aborted by the server's shutdown.
 */
function asShutdown(error: unknown): never {
  if (!QuorateError.is(error, "ABORTED")) throw error;
  const { object, outcome, details } = error.failure;
  const [what, remedy] = ["the server stops", "Ask again."];
  throw fail("SHUTDOWN", { object, what, remedy, outcome, details });
}
