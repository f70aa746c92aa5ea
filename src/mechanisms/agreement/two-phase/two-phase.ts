/**
 * Two-phase commit: one change to several databases or services, which all commit or all abort.
 * The decision is stored in the backend, so any process can finish a transaction.
 *
 * Rules: TPC-1 to TPC-13.
 */
import {
  formatValue,
  requireCallOptions,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { requireHandlerTimeout } from "../../../contract/retry-options.ts";
import { requireDuration } from "../../kit/values/arguments.ts";
import type { Listed, ListOptions } from "../../kit/object/list.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Kind, objectOf, type PrimitiveObject } from "../../kit/object/object.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { type Branch, coordinate, type TwoPhaseResult } from "./coordinate.ts";
import {
  explainTwoPhase,
  listInDoubt,
  type InDoubt,
  type TwoPhaseExplanation,
} from "./in-doubt.ts";
import {
  PARTICIPANTS_MAX,
  requireParticipants,
  type Participants,
  type WorkOf,
} from "./participant.ts";
import { keepRecovering, recover, type Recovered, type RecoveryOptions } from "./recover.ts";

export const TWO_PHASE: Kind = {
  name: "two-phase",
  itemName: "transaction",
  requires: { consistency: "linearizable" },
};

export interface TwoPhaseOptions<P extends Participants = Participants> {
  /** A name must stand for the same database or service in every process. */
  readonly participants: P;
}

export interface TwoPhaseHandle<P extends Participants = Participants> {
  readonly name: string;
  /**
   * Prepares each participant's `work`, in the order of their names. Then commits all of them, or
   * aborts all if one refuses. Some process must run `keepRecovering`, in case this one dies.
   *
   * All participants must prepare within `timeoutMs` (default: 10,000). After that time, recovery may
   * abort the transaction. Each of the three later steps gets `timeoutMs` again: storing the
   * decision, applying it, and deleting it. `signal` has no effect once the decision is stored.
   *
   * Guarantee: all participants commit or none does. They do not commit at the same instant.
   *
   * Cost: 3 round trips and flushes, shared by all callers in this process, and 2 calls of each
   * participant.
   *
   * Errors: TIMEOUT, ABORTED, UNAVAILABLE, QUOTA, and CONFIG if a participant throws it. After a
   * definite error, no participant commits. After an indefinite one, recovery commits all or none.
   * LOST (indefinite) means that the store may have lost the decision, so an operator must do that.
   */
  run(work: WorkOf<P>, options?: CallOptions): Promise<TwoPhaseResult>;
  /**
   * Commits or aborts the transactions that their coordinators have not finished in time. Any number
   * of processes may do this at once. `timeoutMs` applies to each request.
   *
   * Cost for each participant: one call and one round trip, and two more per transaction in doubt.
   *
   * If a participant or the backend fails, it finishes what it can and throws an indefinite error.
   * The error is LOST if the store may have lost the decision of a prepared transaction.
   */
  recover(options?: CallOptions): Promise<Recovered>;
  /**
   * Repeats `recover` until `signal` aborts or the connection closes, and then resolves. It outlasts
   * every fault, and logs when one begins and ends.
   */
  keepRecovering(options?: RecoveryOptions): Promise<void>;
  /** Lists the transactions in doubt, including running ones. Cost: one round trip per 1,000. */
  list(options?: ListOptions<InDoubt["state"]>): AsyncGenerator<Listed<InDoubt>, void>;
  /** Counts the transactions in doubt, and shows the oldest. Cost: two round trips. */
  explain(options?: CallOptions): Promise<TwoPhaseExplanation>;
  /** Yields the result of `explain`, and then each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<TwoPhaseExplanation, void>;
}

/** Returns the coordinator called `name`. Does no I/O. Throws INVALID for an invalid argument. */
export function twoPhase<P extends Participants>(
  on: OnCommitment,
  name: Name,
  options?: TwoPhaseOptions<P>,
): TwoPhaseHandle<P> {
  const object = objectOf(on, TWO_PHASE, name);
  const given: Partial<TwoPhaseOptions> = options ?? {};
  requireKnownOptions(object.object, given, { participants: true });
  const { participants = {} } = given;
  requireParticipants(object, participants);
  const requireSome = (): void => {
    if (Object.keys(participants).length === 0)
      throw object.invalid("has no participants", "Give the option participants.");
  };
  return {
    name: object.name,
    run: async (work, call = {}) => {
      requireSome();
      requireCallOptions(object.object, call, {});
      requireHandlerTimeout(object.object, call.timeoutMs);
      const branches = branchesOf(object, participants, work);
      const ended = object.layer.trackCallback(object.object);
      return await coordinate(object, branches, call).finally(ended);
    },
    recover: async (call = {}) => {
      requireSome();
      requireCallOptions(object.object, call, {});
      requireHandlerTimeout(object.object, call.timeoutMs);
      return await recover(object, participants, call);
    },
    keepRecovering: async (recovery = {}) => {
      requireSome();
      requireKnownOptions(object.object, recovery, { signal: true, everyMs: true });
      requireDuration(object, "everyMs", recovery.everyMs ?? 1);
      await keepRecovering(object, participants, recovery);
    },
    list: (listing = {}) => listInDoubt(object, listing),
    explain: (call) => explainTwoPhase(object, call),
    watch: (call) => watchExplanation(object, call, () => explainTwoPhase(object, call)),
  };
}

/** Pairs the work with its participants, sorted by name. Throws INVALID if they do not match. */
function branchesOf(
  on: PrimitiveObject,
  participants: Participants,
  work: WorkOf<Participants>,
): readonly Branch[] {
  const remedy = `Give work for 1 to ${PARTICIPANTS_MAX} of ${Object.keys(participants).join(", ")}.`;
  const names = typeof work === "object" && work !== null ? Object.keys(work).sort() : [];
  if (names.length === 0 || names.length > PARTICIPANTS_MAX)
    throw on.invalid(`was given work for ${names.length} participants`, remedy);
  return names.map((name) => {
    const participant = Object.hasOwn(participants, name) ? participants[name] : undefined;
    if (participant === undefined)
      throw on.invalid(`has no participant ${formatValue(name)}`, remedy);
    // Skipping it would commit a part of the transaction, if the value is missing by mistake.
    if (work[name] === undefined)
      throw on.invalid(`the work for ${name} is undefined`, "Give its work, or leave it out.");
    return { name, participant, work: work[name] };
  });
}
