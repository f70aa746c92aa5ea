/**
 * The coordinator of one transaction: it begins, prepares, decides, and applies the decision.
 *
 * Invariants:
 * - I1 A participant commits only after the decision to commit is stored.
 * - I2 Only the coordinator decides to commit, with one request. Unless that request may have
 *   succeeded, it can abort the participants without the backend.
 * - I3 Participants prepare one at a time, in the order of their names. So two transactions cannot
 *   wait for each other at different participants, where no database would see the deadlock.
 */
import { must } from "../../../base/assert.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { processName } from "../../kit/worker/attempt-history.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import { asDefinite, TimeLimit } from "../time-limit.ts";
import { lostDecision } from "./in-doubt.ts";
import { branchId, callParticipant, type Participant } from "./participant.ts";
import { type Decision, type StepResult, twoPhaseSteps } from "./procedures.ts";

export type TwoPhaseResult =
  | {
      readonly ok: true;
      readonly id: string;
      /** The participants that have not confirmed the commit. Recovery will commit them. */
      readonly waitingFor: readonly string[];
    }
  /** The `prepare` of `participant` threw `error`. No participant will commit. */
  | (Refused<"refused"> & { readonly participant: string; readonly error: unknown });

/** One participant's part of a transaction. */
export interface Branch {
  readonly name: string;
  readonly participant: Participant;
  readonly work: never;
}

/** Runs one transaction. `branches` must be sorted by name. */
export async function coordinate(
  on: PrimitiveObject,
  branches: readonly Branch[],
  options: CallOptions,
): Promise<TwoPhaseResult> {
  return await TimeLimit.run(on, options, async (limit) => {
    const { clock } = on.layer;
    const recoverAt = clock.monotonicMs() + limit.call.timeoutMs;
    const id = await begin(on, branches, limit);
    /** The participants that may have prepared. */
    const asked: Branch[] = [];
    const finish = (decision: Decision, failed?: string): Promise<readonly string[]> =>
      applyDecision(
        on,
        { id, decision, branches, asked, failedToPrepare: failed },
        options.timeoutMs,
      );
    for (const branch of branches) {
      const { name, participant, work } = branch;
      try {
        asked.push(branch);
        await callParticipant(limit, name, (call) =>
          participant.prepare(branchId(id, name), work, call),
        );
      } catch (error) {
        const interruption: unknown = limit.signal.reason;
        await finish("abort", name);
        if (interruption !== undefined) throw interruption;
        if (QuorateError.is(error, "CONFIG")) throw error;
        // The work has escaped its transaction, so a refusal would promise too much.
        if (QuorateError.is(error, "INVALID") && error.outcome === "indefinite") throw error;
        const why = `participant ${name} refused: ${errorText(error)}`;
        return { ok: false, reason: "refused", why, participant: name, error };
      }
    }
    let decision: StepResult["decision"];
    try {
      const step = { do: "commit", prefix: on.prefix, id } as const;
      // With only the time that is left, a slow prepare would often end in an indefinite error.
      ({ decision } = await on.urgent.step(twoPhaseSteps, step, options));
    } catch (error) {
      if (!QuorateError.is(error) || error.outcome === "indefinite") throw inDoubt(id, error);
      await finish("abort");
      throw error;
    }
    if (decision === "commit") return { ok: true, id, waitingFor: await finish("commit") };
    // The request may have succeeded before a failover. Recovery acts on that only from `recoverAt`.
    if (decision !== "abort" && clock.monotonicMs() >= recoverAt) throw lostDecision(on, id);
    await finish("abort");
    throw decision === "abort" ? abortedByRecovery(on, id) : abortedByLoss(on, id);
  });
}

/** Stores the record and returns the id. If that fails, nothing prepares, so nothing can commit. */
async function begin(
  on: PrimitiveObject,
  branches: readonly Branch[],
  { call }: TimeLimit,
): Promise<string> {
  const step = {
    do: "begin",
    prefix: on.prefix,
    random: randomId(on.layer.entropy),
    participants: branches.map(({ name }) => name),
    coordinator: processName(on),
    timeoutMs: call.timeoutMs,
  } as const;
  try {
    return must((await on.step(twoPhaseSteps, step, call)).id, "begin returns an id");
  } catch (error) {
    throw asDefinite(error);
  }
}

interface Decided {
  readonly id: string;
  readonly decision: Decision;
  readonly branches: readonly Branch[];
  readonly asked: readonly Branch[];
  readonly failedToPrepare: string | undefined;
}

/**
 * Commits or aborts the participants, and returns those that did not confirm it. Never throws,
 * because the outcome is certain and recovery does the rest.
 */
async function applyDecision(
  on: PrimitiveObject,
  { id, decision, branches, asked, failedToPrepare: silent }: Decided,
  timeoutMs: number | undefined,
): Promise<readonly string[]> {
  const failed = new Set<string>();
  const apply = ({ name, participant }: Branch): Promise<unknown> =>
    TimeLimit.run(on, { timeoutMs }, (limit) =>
      callParticipant(limit, name, (call) => participant[decision](branchId(id, name), call)),
    ).catch((error: unknown) => {
      failed.add(name);
      warn(on, `left it to recovery to ${decision} ${branchId(id, name)}`, error);
    });
  await Promise.all(asked.map(apply));
  const names = branches.map(({ name }) => name);
  const participants = names.filter((name) => !failed.has(name));
  await on.urgent
    .step(
      twoPhaseSteps,
      { do: "settle", prefix: on.prefix, id, decision, participants, silent },
      { timeoutMs },
    )
    .catch((error: unknown) => warn(on, `left it to recovery to delete the record ${id}`, error));
  return names.filter((name) => failed.has(name));
}

function abortedByRecovery({ object }: PrimitiveObject, id: string): QuorateError {
  const what = `transaction ${id} was aborted, because it was not decided within its time limit`;
  const remedy = "Try again, or raise timeoutMs.";
  return fail("TIMEOUT", { object, what, remedy, outcome: "definite" });
}

function abortedByLoss({ object }: PrimitiveObject, id: string): QuorateError {
  const what = `transaction ${id} was aborted, because the store may have lost writes`;
  return fail("UNAVAILABLE", { object, what, remedy: "Try again.", outcome: "definite" });
}

function inDoubt(id: string, error: unknown): unknown {
  if (!QuorateError.is(error)) return error;
  const remedy = `Recovery will commit transaction ${id} everywhere or nowhere. Check a participant before you repeat it.`;
  return new QuorateError({ ...error.failure, remedy, details: { id } }, error.cause);
}
