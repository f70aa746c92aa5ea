/**
 * The timers that end a pause, expire a job or open a gate. Each is a key of its queue, and those of
 * one instant share a deadline. So a queue with many timers takes turns with the store's other deadlines.
 */
import type { ProcedureName } from "../../../contract/procedure.ts";
import { byPrefix } from "../../kit/records/procedure.ts";
import type { Jobs } from "./jobs.ts";
import { afterInstant, encodeInstant, instantOf, ranges } from "./layout.ts";

const LETTERS = { "end-pause": "p", "expire-job": "x", "open-gate": "g" } as const;
type Action = keyof typeof LETTERS;

interface Purpose {
  readonly do: Action;
  /** The scope of the pause, or the name of the job or the gate. */
  readonly name: string;
}

/** `procedures.ts` has its code. */
export const TIMER: ProcedureName<{ readonly prefix: string }> = {
  name: "assignment/queue/timer@1",
  contention: byPrefix,
};

const PAGE = 8;

/** `dueAt` is `atMs`, rounded up so that many timers share a deadline. A cancelled timer leaves that deadline. */
export function setTimer(jobs: Jobs, atMs: number, purpose: Purpose, dueAt = atMs): void {
  jobs.put(keyOf(atMs, purpose), "");
  runAt(jobs, dueAt);
}

export function cancelTimer(jobs: Jobs, atMs: number, purpose: Purpose): void {
  jobs.delete(keyOf(atMs, purpose));
}

/** Fires a page of the timers that are due, and leaves the others to the next run. */
export function fireTimers(
  jobs: Jobs,
  handlers: Readonly<Record<Action, (jobs: Jobs, name: string) => void>>,
): void {
  const { now } = jobs.tx;
  const due = jobs.scan(ranges.timers, PAGE).filter(({ rest }) => instantOf(rest) <= now);
  for (const [at, { rest }] of due.entries()) {
    const [letter, name] = [afterInstant(rest).charAt(0), afterInstant(rest).slice(1)];
    const action = (Object.keys(LETTERS) as Action[]).find((each) => LETTERS[each] === letter);
    // Only an expiry is small enough to follow other work in one transaction.
    if (at > 0 && (jobs.isPageFull || action !== "expire-job")) return runAt(jobs, now);
    jobs.delete(ranges.timers + rest);
    if (action !== undefined) handlers[action](jobs, name);
  }
  if (due.length === PAGE) runAt(jobs, now);
}

function runAt({ tx, prefix }: Jobs, atMs: number): void {
  tx.setDeadline(atMs, prefix + ranges.timers, TIMER, { prefix });
}

function keyOf(atMs: number, purpose: Purpose): string {
  return ranges.timers + encodeInstant(atMs) + LETTERS[purpose.do] + purpose.name;
}
