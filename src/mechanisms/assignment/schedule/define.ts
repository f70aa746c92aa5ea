/**
 * Decides which definition of a schedule is in force. A definition is alive while a process holds a
 * key for it with its session. A schedule that has never changed has no list and no such keys.
 *
 * Invariants:
 * - I1 Only an explicit call brings an earlier definition back while a later one is alive.
 * - I2 An outage ends all sessions. So an earlier definition also needs `takeover`, which its
 *   process sends only after it has waited for the others to return.
 * - I3 A repeated request creates no schedule. If its definition is unknown, that counts as the oldest.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { lockProcedure } from "../../kit/records/procedure.ts";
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

export const defineFields = {
  plan: planSchema,
  /**
   * - `set`: an explicit call.
   * - `unheld`: the process will hold no key, so its definition stays alive until a new one appears.
   * - `repeat`: the process has sent this definition before.
   */
  how: is.optional(is.oneOf("set", "unheld", "repeat")),
  /** The id of the connection. If a connection changes its own definition, that counts as an explicit call. */
  by: is.optional(is.shortText),
  /** Lets the request replace the definition `from`, unless it arrives after `until`. */
  takeover: is.optional(is.shape({ from: is.text, until: is.number })),
};
export type Define = is.Shape<typeof defineFields>;

/**
 * Why the caller's definition does not apply.
 * - `set`: an explicit call stored a later one, or the caller's single run has begun.
 * - `alive`: a process holds a later one.
 * - `gone`: no process holds the later one any more.
 */
export type Later = "set" | "alive" | "gone";

/** Returns up to `limit` of the keys that are held for the definitions whose ids begin with `id`. */
export function readHolders(tx: Tx, key: string, id: string, limit: number): readonly KeyValue[] {
  const prefix = `${key}/${id}` as Bytes;
  return tx.range(prefix, prefixEnd(prefix), { limit });
}

/** Returns the state after the request. It is the same object if nothing changes. */
export function define(
  tx: Tx,
  { key, plan: given, how, by, takeover }: Define & { readonly key: string },
  state: ScheduleState | undefined,
): { readonly after: ScheduleState | undefined; readonly later?: Later } {
  const plan = how === "set" && state !== undefined ? keepDelay(given, state) : given;
  const installer = plan.target && by;
  if (state === undefined)
    return { after: how === "repeat" ? state : { ...withPlan(tx, plan, state), installer } };
  const [id, inForce] = [idOfPlan(plan), idOfPlan(state.plan)];
  if (id === inForce && state.definitions === undefined) return { after: state };
  const definitions = new Definitions<NonNullable<ScheduleState["definitions"]>[number]>(
    state.definitions ?? [{ id: inForce }],
    tx.now,
    (each) => readHolders(tx, key, `${each.id}/`, 1).length > 0,
  );
  const rankOf = (of: string): number => definitions.all.findIndex((each) => each.id === of);
  const hasOtherTarget = (): boolean =>
    idOfPlan({ ...state.plan, target: plan.target }) !== inForce;
  const isOwn = by !== undefined && by === state.installer;
  const isExplicit = how === "set" || (isOwn && id !== inForce);
  const current = definitions.find(inForce);
  // `setPolicy` is the only explicit call without `by`.
  const inherits = how === "set" && by === undefined && (!current?.isSet || current.inherits);
  const spare = definitions.all.findIndex(({ isCall }) => isCall);
  const isNew = how !== "repeat" && rankOf(id) < 0;
  if (isNew && spare >= 0 && definitions.all.length >= DEFINITIONS_MAX)
    definitions.all.splice(spare, 1);
  if (isExplicit) definitions.set({ id, isCall: true });
  else if (id !== inForce && !isNew) {
    if (hasHadItsRun(state, plan)) return { after: state, later: "set" };
    if (current?.inherits && hasOtherTarget()) current.isSet = undefined;
    const newest = definitions.newerThan(id).at(-1);
    if (newest !== undefined) return { after: state, later: newest.isSet ? "set" : "alive" };
    const hasWaited = takeover?.from === inForce && tx.now <= takeover.until;
    if (rankOf(id) <= rankOf(inForce) && !hasWaited) return { after: state, later: "gone" };
  }
  const own = definitions.arrive({ id });
  own.inherits = inherits || undefined;
  if (!isExplicit) own.isCall = undefined;
  if (isExplicit || how === "unheld") own.isSet = true;
  if (id === inForce)
    return {
      after: isSame(definitions.all, state.definitions)
        ? state
        : { ...state, definitions: definitions.all },
    };
  const oldAt = oneShotTime(state.plan.times, state.since);
  if (current !== undefined)
    [current.since, current.at] = [intervalStart(state.plan.times, state.since, tx.now), oldAt];
  const since = isExplicit ? undefined : resumedSince(state, plan.times, own.since, tx.now);
  const hasNewJob = isExplicit && plan.target !== undefined && hasOtherTarget();
  if (hasNewJob && (plan.times.at ?? Infinity) <= (state.begun ?? -Infinity))
    throw fail("INVALID", {
      object: "schedule",
      what: "would never add this job, because the run of that time or of a later one has begun",
      remedy: "Give a later time.",
    });
  // A single run that is over is planned again. Otherwise the new job would never be added.
  const restarts = hasNewJob && ((oldAt ?? Infinity) <= state.last || wasMoved(state));
  const after = withPlan(tx, plan, state, since, restarts);
  const newAt = oneShotTime(plan.times, after.since);
  const isPlannedAgain = restarts || ((isExplicit || isNew) && newAt !== oldAt);
  const movedFrom = state.movedFrom?.filter((at) => !isPlannedAgain || at !== newAt);
  return { after: { ...after, installer, movedFrom, definitions: definitions.all } };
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

/** Keeps a definition alive for as long as a session. `holder` begins with its id and a slash. */
export const holdDefinition = lockProcedure(
  "assignment/schedule/hold@1",
  is.shape({ key: is.key, holder: is.key, lease: is.leaseId }),
  (tx, { key, holder, lease }): void => {
    if (tx.get(key as Bytes) !== undefined)
      tx.put(`${key}/${holder}` as Bytes, "" as Bytes, { lease: BigInt(lease) });
  },
  ({ key }) => key,
);
