/**
 * Pauses a queue, a tenant or an ordering key. An operator's pause lasts until `resume`. The pause of
 * a snooze ends by itself.
 *
 * A pause is a flag in a record that claims read anyway, so a queue without pauses pays nothing.
 *
 * Invariants:
 * - I1 The pause of a snooze has its flag, a record that says who began it, and a timer for its end.
 * - I2 A further snooze can extend that pause, but never shortens it.
 * - I3 An operator's `pause` or `resume` replaces it. A snooze never changes an operator's pause.
 */
import * as is from "../../kit/records/schema.ts";
import type { SnoozeRequest } from "../../kit/worker/snooze.ts";
import { keepThroughDeletion } from "./deletion-mark.ts";
import type { Jobs } from "./jobs.ts";
import { isKeyPaused, setKeyPaused } from "./key-slots.ts";
import { DELAYED_STEP_MS, type Job, keys, ranges, SNOOZED } from "./layout.ts";
import { PAUSED_BY } from "./tenants.ts";
import { cancelTimer, setTimer } from "./timers.ts";

export const pauseSchema = is.shape({
  since: is.instantMs,
  until: is.instantMs,
  /** The job or run that has set `until`, its process, and its reason. */
  id: is.text,
  by: is.shortText,
  reason: is.optional(is.shortText),
});
export type Pause = is.Read<typeof pauseSchema>;

type PausedBy = keyof typeof PAUSED_BY;

/** What a pause holds back. With neither field, it is the whole queue. */
export interface Scope {
  readonly tenant?: string | undefined;
  readonly key?: string | undefined;
}

/** Returns undefined if the snooze pauses nothing but its job. */
export function scopeFor({ pause }: SnoozeRequest, { tenant, key }: Job): Scope | undefined {
  if (pause === "queue") return {};
  if (pause === "tenant" && tenant !== undefined) return { tenant };
  return pause === "key" && key !== undefined ? { key } : undefined;
}

/** Decodes the rest of a key in `ranges.pauses`. */
export function scopeAt(name: string): Scope {
  if (name.startsWith("t")) return { tenant: name.slice(1) };
  return name.startsWith("k") ? { key: name.slice(1) } : {};
}

function nameOf({ tenant, key }: Scope): string {
  if (tenant !== undefined) return `t${tenant}`;
  return key === undefined ? "q" : `k${key}`;
}

/** Begins or extends the pause of a snooze. Returns false if an operator has paused the scope. */
export function pauseUntil(jobs: Jobs, scope: Scope, pause: Omit<Pause, "since">): boolean {
  const [name, pausedBy] = [nameOf(scope), whoPaused(jobs, scope)];
  if (pausedBy === "operator") return false;
  if (pausedBy === "nobody") setFlag(jobs, scope, "snooze");
  const before = jobs.getJson(ranges.pauses + name, pauseSchema);
  if (before !== undefined && before.until >= pause.until) return true;
  if (before !== undefined) cancelTimer(jobs, before.until, { do: "end-pause", name });
  const dueAt = Math.ceil(pause.until / DELAYED_STEP_MS) * DELAYED_STEP_MS;
  setTimer(jobs, pause.until, { do: "end-pause", name }, dueAt);
  jobs.putJson(ranges.pauses + name, { ...pause, since: before?.since ?? jobs.tx.now });
  return true;
}

/** Runs when the timer of a pause fires. */
export function endPauseIfDue(jobs: Jobs, name: string): void {
  const { until = 0 } = jobs.getJson(ranges.pauses + name, pauseSchema) ?? {};
  if (until <= jobs.tx.now) endPause(jobs, scopeAt(name));
}

/** Ends the pause of a snooze, if there is one. */
export function endPause(jobs: Jobs, scope: Scope): void {
  dropRecord(jobs, scope);
  if (whoPaused(jobs, scope) !== "snooze") return;
  setFlag(jobs, scope, "nobody");
  jobs.wakeIfReady();
}

/** Applies an operator's `pause` or `resume`. Returns false if that changes nothing. */
export function setPaused(jobs: Jobs, scope: Scope, isPaused: boolean): boolean {
  const [before, after] = [whoPaused(jobs, scope), isPaused ? "operator" : "nobody"] as const;
  const flag = scope.tenant === undefined ? keys.paused : keys.usage(scope.tenant);
  const isKept = isPaused && keepThroughDeletion(jobs, flag);
  if (before === after) return isKept;
  if (before === "snooze") dropRecord(jobs, scope);
  setFlag(jobs, scope, after);
  if (!isPaused) jobs.wakeIfReady();
  return true;
}

function dropRecord(jobs: Jobs, scope: Scope): void {
  const name = nameOf(scope);
  const pause = jobs.getJson(ranges.pauses + name, pauseSchema);
  if (pause !== undefined) cancelTimer(jobs, pause.until, { do: "end-pause", name });
  jobs.delete(ranges.pauses + name);
}

function whoPaused(jobs: Jobs, { tenant, key }: Scope): PausedBy {
  if (tenant !== undefined) {
    const { isPaused } = jobs.tenants.get(tenant);
    if (isPaused === PAUSED_BY.snooze) return "snooze";
    return isPaused === PAUSED_BY.nobody ? "nobody" : "operator";
  }
  if (key !== undefined) return isKeyPaused(jobs, key) ? "snooze" : "nobody";
  const value = jobs.get(keys.paused)?.value;
  if (value === SNOOZED) return "snooze";
  return value === undefined ? "nobody" : "operator";
}

function setFlag(jobs: Jobs, { tenant, key }: Scope, by: PausedBy): void {
  if (tenant !== undefined) jobs.tenants.update(tenant, { isPaused: PAUSED_BY[by] });
  else if (key !== undefined) setKeyPaused(jobs, key, by !== "nobody");
  else if (by === "nobody") jobs.delete(keys.paused);
  else jobs.put(keys.paused, by === "snooze" ? SNOOZED : "");
}
