/**
 * The requests that take effect when a user's SQL transaction commits. The transaction reads the run
 * first, so that its caller learns of most refusals. A later refusal is set aside, and `explain` reports it.
 */
import { must } from "../../../base/assert.ts";
import { type Bytes, text } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { type JoinedTransaction, scopeOf } from "../../../contract/sql.ts";
import { inCallOrder } from "../../kit/object/call-order.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import type { TxOptions } from "../../kit/object/sql-transaction.ts";
import type { IfMatchOptions } from "../../kit/records/if-match.ts";
import { canonicalJson } from "../../kit/values/fingerprint.ts";
import { type Run, runPart, runRecord, type RunRef } from "./layout.ts";
import type { BatchProcedure } from "../../kit/records/batch.ts";
import {
  hasExpired,
  refuseSignal,
  replyToCancel,
  requireSameInput,
  type RunReply,
  type RunRequest,
} from "./requests.ts";

type Request = RunRef & RunRequest;

/** Reports whether a user's transaction sees the run `id`. Throws INVALID if that has another input. */
export async function isStarted(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  start: Pick<RunRef, "id"> & Pick<Run, "input">,
): Promise<boolean> {
  const run = await readRun(on, joined, start.id);
  if (run !== undefined) requireSameInput(on.object, text(start.id as Bytes), run, start);
  return run !== undefined;
}

/** Stages a signal or a cancellation, in the order of the transaction's calls. */
export function stage(
  on: PrimitiveObject,
  procedure: BatchProcedure<Request, RunReply>,
  id: string,
  prepare: () => RunRequest | Promise<RunRequest>,
  call: IfMatchOptions & TxOptions,
): Promise<RunReply> {
  if (call.ifMatch !== undefined)
    throw on.invalid("ifMatch cannot be combined with tx", "Give one of them.");
  return inCallOrder(on, call, {
    hasSchema: true,
    prepare,
    send: async (request, _onSent, _left, joining) => {
      const joined = await must(joining, "a transaction");
      return await stageIfNew(on, joined, procedure, { ...request, prefix: on.prefix, id });
    },
  });
}

/** Stages nothing if the transaction sees that the request would change nothing. */
async function stageIfNew(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  procedure: BatchProcedure<Request, RunReply>,
  request: Request,
): Promise<RunReply> {
  // A run that the transaction does not see may have a start that is still staged.
  const run = await readRun(on, joined, request.id);
  const reply = run && foresee(run, request);
  if (reply !== undefined) return reply;
  const call = procedure.defer({ ...request, isStaged: true });
  await joined.stage([{ ...call, scope: scopeOf([request]) }]);
  return { is: "ok" };
}

/** Throws if a staged signal or cancellation was refused, so that it is set aside. */
export function requireAccepted(request: Request, reply: RunReply): void {
  const why = whyRefused(request, reply);
  if (why === undefined) return;
  const what = `run ${text(request.id as Bytes)} ${why}, so its ${request.do} call had no effect`;
  throw fail("INVALID", { object: "saga", what, remedy: "Look at the run with get." });
}

function whyRefused(request: Request, reply: RunReply): string | undefined {
  if (reply.is === "none") return "does not exist";
  if (reply.is === "refused") return reply.why;
  if (reply.is !== "exists" || request.do !== "signal") return undefined;
  const isSame = canonicalJson(reply.value) === canonicalJson(request.value);
  return isSame ? undefined : `has the signal ${request.name} with another value`;
}

function foresee(run: Run, request: Request): RunReply | undefined {
  if (request.do !== "signal") return replyToCancel(run);
  const { name } = request;
  const step = run.steps.find((each) => each.name === name && each.kind === "signal");
  const taken = step?.state === "skipped" ? undefined : step?.result;
  const { value = taken } = run.signals?.find((each) => each.name === name) ?? {};
  return value === undefined ? refuseSignal(run, name) : { is: "exists", value };
}

async function readRun(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  id: string,
): Promise<Run | undefined> {
  const { values, now } = await joined.read([(on.prefix + runPart(id)) as Bytes], true);
  const run = values[0] === undefined ? undefined : runRecord.read({ value: values[0] });
  return run === undefined || hasExpired(run, now) ? undefined : run;
}
