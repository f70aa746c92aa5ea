/** Converts the records of format 1 that have changed only a little. */
import { upgradeNewJob } from "./calls.ts";
import type { Change } from "./change.ts";
import { encodeFields, fieldsOf, parseFields, type Stored } from "./record.ts";

const REFUSED_MS = 3_600_000;
const VALUE_BYTES_MAX = 4 << 20;

export function upgradeSchedule({ key, value, rest }: Stored, change: Change): void {
  const state = parseFields(value);
  const { layout, createdAt, since, last, resumedAt, paused } = state;
  if (rest !== "state" || layout !== 1 || typeof last !== "number") return;
  if (createdAt !== undefined) return;
  const plan = fieldsOf(state["plan"]);
  const target = fieldsOf(plan["target"]);
  const job = fieldsOf(target["job"]);
  const hasOldJob = Array.isArray(job["retry"]) && Array.isArray(job["keep"]);
  // Format 1 skipped every planned time that had not begun when the schedule was resumed.
  const wasPaused = paused === true || (typeof resumedAt === "number" && resumedAt > last);
  const pause = { from: last, to: paused === true ? last : resumedAt };
  const upgraded = {
    ...state,
    createdAt: since,
    plan: hasOldJob ? { ...plan, target: { ...target, job: upgradeNewJob(job) } } : plan,
    pauses: state["pauses"] ?? (wasPaused ? [pause] : undefined),
    backfill: state["backfill"] && { times: plan["times"], since, ...fieldsOf(state["backfill"]) },
  };
  change.put(key, encodeFields(upgraded));
}

/** A refused event now stores the end of its wait, which was fixed. */
export function upgradeWindows({ key, value, rest }: Stored, change: Change): void {
  const job = rest === "job" ? parseFields(value) : {};
  const run = fieldsOf(job["run"]);
  const checkpoint = fieldsOf(run["checkpoint"]);
  const old = fieldsOf(checkpoint["refusal"]);
  if (typeof old["since"] !== "number" || old["until"] !== undefined) return;
  const refusal = { ...old, until: old["since"] + REFUSED_MS };
  change.put(
    key,
    encodeFields({ ...job, run: { ...run, checkpoint: { ...checkpoint, refusal } } }),
  );
}

/**
 * This key named a holder that had overtaken other waiters. Those waiters were processes of the earlier
 * release, and they end with their sessions.
 */
export function upgradeLock({ key, value, rest }: Stored, change: Change): void {
  if (rest === "policy/grant" && parseFields(value)["layout"] === 1) change.delete(key);
}

export function upgradeDispatch(stored: Stored, change: Change): void {
  if (stored.rest === "j/") upgradeSweepMarker(stored, change);
}

/** The last number of a sweep's marker was 1 if any entry was large. It now bounds their size. */
export function upgradeSweepMarker({ key, value }: Stored, change: Change): void {
  if (/^\d+ \d+ 1$/.test(value)) change.put(key, value.slice(0, -1) + VALUE_BYTES_MAX);
}
