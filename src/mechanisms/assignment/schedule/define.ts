/**
 * Decides which definition of a schedule is in force. The last `addTo` wins. Workers follow the rule
 * of a queue's policy, in `kit/records/stored-policy.ts`.
 *
 * Invariants:
 * - I1 Only an explicit call brings an earlier definition of workers back while a later one is alive.
 * - I2 Workers renew their definitions only while several are alive. So when a definition arrives
 *   after a silence, as after an outage, the later ones get time to answer.
 * - I3 A repeated request creates no schedule, and replaces none that `addTo` has stored.
 */
import { must } from "../../../base/assert.ts";
import { utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import { Definitions, DEFINITIONS_MAX } from "../../kit/records/stored-policy.ts";
import { requireRoom } from "../queue/layout.ts";
import { idOfPlan, type Plan, planSchema, type ScheduleState } from "./state.ts";
import {
  changeTimes,
  hasHadItsRun,
  intervalStart,
  oneShotTime,
  resumedSince,
  wasMoved,
} from "./times.ts";

/** How often a worker repeats its definition, while `isContested`. */
export const REPEAT_MS = 5_000;
const ALIVE_MS = 4 * REPEAT_MS;

export const defineFields = {
  plan: planSchema,
  /** `set`: an explicit call. `repeat`: this worker has sent its definition before. */
  how: is.optional(is.oneOf("set", "repeat")),
};
export type Define = is.Shape<typeof defineFields>;

type Known = NonNullable<ScheduleState["definitions"]>[number];

/** Returns the state after the request. It is the same object if nothing changes. */
export function define(
  tx: Tx,
  { plan, how }: Define,
  state: ScheduleState | undefined,
): ScheduleState | undefined {
  if (state === undefined) return how === "repeat" ? state : withPlan(tx, plan, state);
  if (plan.target !== undefined) return replaceJob(tx, keepDelay(plan, state), state);
  if (state.plan.target !== undefined)
    return how === "repeat" ? state : { ...withPlan(tx, plan, state), definitions: undefined };
  return arrive(tx, how === "set" ? keepDelay(plan, state) : plan, how, state);
}

/** Reports whether a worker must repeat its definition, to keep it in force or to bring it back. */
export function isContested(state: ScheduleState, own: Plan, now: number): boolean {
  if (state.plan.target !== undefined) return false;
  const id = idOfPlan(own);
  const definitions = new Definitions(state.definitions, now);
  if (id === idOfPlan(state.plan)) return definitions.newerThan().some((each) => each.id !== id);
  return !hasHadItsRun(state, own) && !definitions.newerThan(id).some(({ isSet }) => isSet);
}

function replaceJob(tx: Tx, plan: Plan, state: ScheduleState): ScheduleState {
  const inForce = idOfPlan(state.plan);
  if (idOfPlan(plan) === inForce) return state;
  const hasNewJob = idOfPlan({ ...state.plan, target: plan.target }) !== inForce;
  if (hasNewJob && (plan.times.at ?? Infinity) <= (state.begun ?? -Infinity))
    throw fail("INVALID", {
      object: "schedule",
      what: "would never add this job, because the run of that time or of a later one has begun",
      remedy: "Give a later time.",
    });
  // A single run that is over is planned again. Otherwise the new job would never be added.
  const isOver = (oneShotTime(state.plan.times, state.since) ?? Infinity) <= state.last;
  const after = withPlan(tx, plan, state, undefined, hasNewJob && (isOver || wasMoved(state)));
  return {
    ...after,
    definitions: undefined,
    movedFrom: after.since === state.since ? state.movedFrom : undefined,
  };
}

/** Handles the definition of a worker, or `setPolicy` on a schedule of workers. */
function arrive(tx: Tx, plan: Plan, how: Define["how"], state: ScheduleState): ScheduleState {
  const id = idOfPlan(plan);
  const inForce = idOfPlan(state.plan);
  if (id === inForce && state.definitions === undefined && how !== "set") return state;
  const definitions = new Definitions<Known>(
    state.definitions ?? [{ id: inForce, aliveUntil: 0 }],
    tx.now,
  );
  const isNew = how !== "repeat" && definitions.find(id) === undefined;
  if (how !== "set" && id !== inForce && !isNew && hasHadItsRun(state, plan)) return state;
  const own = how === "set" ? setExplicitly(definitions, id) : renew(definitions, id, how, tx.now);
  if (id === inForce || definitions.newerThan(id).length > 0)
    return isSame(definitions.all, state.definitions)
      ? state
      : { ...state, definitions: definitions.all };

  const oldAt = oneShotTime(state.plan.times, state.since);
  const replaced = definitions.find(inForce);
  if (replaced !== undefined) {
    replaced.since = intervalStart(state.plan.times, state.since, tx.now);
    replaced.at = oldAt;
  }
  const since = how === "set" ? undefined : resumedSince(state, plan.times, own.since, tx.now);
  const after = withPlan(tx, plan, state, since);
  const newAt = oneShotTime(plan.times, after.since);
  const isPlannedAgain = (how === "set" || isNew) && newAt !== oldAt;
  const movedFrom = state.movedFrom?.filter((at) => !isPlannedAgain || at !== newAt);
  return { ...after, movedFrom, definitions: definitions.all };
}

function setExplicitly(definitions: Definitions<Known>, id: string): Known {
  const { all } = definitions;
  // Forget a definition that never had a worker. A deployed one would come back as the newest.
  const spare = all.findIndex((each) => each.aliveUntil === undefined && each.id !== id);
  if (spare >= 0 && all.length >= DEFINITIONS_MAX) all.splice(spare, 1);
  definitions.set({ id });
  return must(definitions.find(id), "the definition that was set");
}

/** Notes that a worker with the definition `id` is alive. */
function renew(
  definitions: Definitions<Known>,
  id: string,
  how: Define["how"],
  now: number,
): Known {
  const { all } = definitions;
  if (how === "repeat" && definitions.find(id) === undefined) {
    // The schedule has forgotten it, so it is the oldest.
    if (all.length >= DEFINITIONS_MAX) all.shift();
    all.unshift({ id });
  }
  const own = definitions.arrive({ id });
  const renewedAt = (own.aliveUntil ?? 0) - ALIVE_MS;
  const wasSilent = now - renewedAt > 2 * REPEAT_MS;
  own.aliveUntil = now + ALIVE_MS;
  for (const later of wasSilent ? all.slice(all.indexOf(own) + 1) : [])
    if (later.aliveUntil !== undefined) later.aliveUntil = now + ALIVE_MS;
  return own;
}

/**
 * Keeps the stored `delayMs` if the given `at` is the same instant, as `explain` shows it. If `at`
 * replaced the delay, the next deployment would restart the delay.
 */
function keepDelay(given: Plan, state: ScheduleState): Plan {
  const { plan, since, last } = state;
  const { at } = given.times;
  if (at === undefined || at !== oneShotTime(plan.times, since)) return given;
  const isOver = at <= last || wasMoved(state);
  // A new queue or payload would restart an elapsed delay, so use the caller's fixed time instead.
  const restarts = isOver && idOfPlan({ ...plan, target: given.target }) !== idOfPlan(plan);
  return restarts ? given : { ...given, times: plan.times };
}

function withPlan(
  tx: Tx,
  plan: Plan,
  state: ScheduleState | undefined,
  since?: number,
  restarts = false,
): ScheduleState {
  // The transaction that adds a job also stores the schedule, which has a copy of it.
  if (plan.target !== undefined) requireRoom(tx, utf8(JSON.stringify(plan.target)), 2);
  const timesOf = ({ times: { timeZone = "UTC", ...others } }: Plan): unknown => [timeZone, others];
  if (state !== undefined && !restarts && isSame(timesOf(state.plan), timesOf(plan)))
    return { ...state, plan };
  return changeTimes(state, plan, Math.floor(tx.now), since);
}

function isSame(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}
