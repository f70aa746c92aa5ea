/**
 * Deletes a schedule with `at` some days after its run, so that reminders do not pile up.
 *
 * Invariant: a deleted schedule cannot run again, because an `at` that old counts as missed. A
 * `delayMs` has no such protection, so its schedule stays.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { deadlineProcedure } from "../../kit/records/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import { dropRuns } from "./history.ts";
import { dropLastJob } from "./last-job.ts";
import { scheduleState, type ScheduleState } from "./state.ts";
import { SINGLE_RUN_KEEP_MS } from "./times.ts";

export const expireSchedule: Procedure<{ readonly key: string }, void> = deadlineProcedure(
  "assignment/schedule/expire@1",
  is.shape({ key: is.key }),
  (tx, { key }) => {
    const kv = tx.get(key as Bytes);
    const state = kv && scheduleState.read(kv);
    if (kv === undefined || (state?.expiresAt ?? Infinity) > tx.now) return;
    dropLastJob(tx, state?.plan.target);
    tx.delete(kv.key);
    dropRuns(tx, kv.key);
  },
  ({ key }) => key,
);

/** Stores a schedule, and sets or cancels its expiry. */
export function putSchedule(tx: Tx, key: Bytes, state: ScheduleState): void {
  let { expiresAt } = state;
  if (!isOver(state)) {
    cancelExpiry(tx, key, state);
    expiresAt = undefined;
  } else if (expiresAt === undefined) {
    expiresAt = Math.ceil(Math.max(tx.now, state.last) + SINGLE_RUN_KEEP_MS);
    tx.setDeadline(expiresAt, expiryOf(key), expireSchedule, { key });
  }
  tx.put(key, scheduleState.encode({ ...state, expiresAt }));
}

export function cancelExpiry(tx: Tx, key: Bytes, { expiresAt }: ScheduleState): void {
  if (expiresAt !== undefined) tx.cancelDeadline(expiresAt, expiryOf(key));
}

function isOver({ plan, last, run, backfill, former, dueAt }: ScheduleState): boolean {
  const isBusy = run !== undefined || backfill !== undefined || dueAt !== undefined;
  return (plan.times.at ?? Infinity) <= last && !isBusy && !former?.some(({ to }) => to > last);
}

function expiryOf(key: string): string {
  return `${key}.expiry`;
}
