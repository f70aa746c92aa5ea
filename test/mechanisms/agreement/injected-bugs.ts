/** Bugs of `transact` and two-phase commit. Each changes the requests of a correct client. */
import type { Bytes } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { Compare, TxnRequest } from "../../../src/contract/requests.ts";
import {
  RECORDS,
  transactionRecord,
  twoPhaseSteps,
  type Step,
  type StepResult,
} from "../../../src/mechanisms/agreement/two-phase/procedures.ts";
import { unwrapStep } from "../../../src/mechanisms/kit/records/batch.ts";
import type { Wrap } from "../../support/wrapped.ts";

/** Keeps only some compares of a commit. */
function comparing(isKept: (compare: Compare, commit: TxnRequest) => boolean): Wrap {
  return (inner) => ({
    call: (request, options) => {
      const commit = request.kind === "txn" ? request.success[0] : undefined;
      if (commit?.kind !== "txn") return inner.call(request, options);
      const compare = commit.compare.filter((each) => isKept(each, commit));
      return inner.call({ ...request, success: [{ ...commit, compare }] }, options);
    },
  });
}

export const checksOnlyWrittenKeys = comparing(({ key }, { success }) =>
  success.some((write) => write.kind !== "txn" && write.key === key),
);

export const checksNoRanges = comparing(({ end }) => end === undefined);

export const readsLatest: Wrap = (inner) => ({
  call: (request, options) =>
    inner.call(request.kind === "range" ? { ...request, revision: 0 } : request, options),
});

export const callsUnknownDefinite: Wrap = (inner) => ({
  call: (request, options) =>
    inner.call(request, options).catch((error: unknown) => {
      if (!QuorateError.is(error)) throw error;
      throw new QuorateError({ ...error.failure, outcome: "definite" });
    }),
});

type Send = (step: Step) => Promise<StepResult>;

/** Replaces each step of two-phase commit. */
function stepping(change: (step: Step, send: Send, inner: Keyspace) => Promise<StepResult>): Wrap {
  return (inner) => ({
    run: async (_procedure, steps, options) => {
      const send: Send = async (step) =>
        unwrapStep((await inner.run(twoPhaseSteps, [step], options)).result[0]);
      const results = await Promise.all((steps as Step[]).map((step) => change(step, send, inner)));
      return { result: results.map((result) => ({ result })) as never, revision: 0 };
    },
  });
}

async function recordOf(inner: Keyspace, { prefix, id }: { prefix: string; id: string }) {
  const [kv] = (await inner.call({ kind: "range", key: (prefix + RECORDS + id) as Bytes })).kvs;
  return kv && transactionRecord.decode(kv);
}

export const abortsWithoutDeciding = stepping(async (step, send, inner) =>
  step.do === "recover" && (await recordOf(inner, step))?.state === "preparing"
    ? { decision: "abort" }
    : await send(step),
);

export const ignoresLostRace = stepping(async (step, send) => ({
  ...(await send(step)),
  ...(step.do === "commit" && { decision: "commit" }),
}));

export const forgetsEarly = stepping(async (step, send, inner) => {
  if (step.do !== "settle") return await send(step);
  return await send({ ...step, participants: (await recordOf(inner, step))?.waitingFor ?? [] });
});

export const needsRecord = stepping(async (step, send, inner) =>
  step.do === "recover" && (await recordOf(inner, step)) === undefined ? {} : await send(step),
);
