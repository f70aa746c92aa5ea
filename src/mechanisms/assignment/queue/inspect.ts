/** Reads a job with its progress, its worker and the job that it waits for. */
import { endingOf } from "./endings.ts";
import type { FoundJob, Jobs } from "./jobs.ts";
import { slotHolder } from "./key-slots.ts";
import {
  holderOf,
  isCaller,
  keys,
  notesSchema,
  ranges,
  triesOf,
  workerOf,
  WORKERS_MAX,
} from "./layout.ts";
import type { QueueReply } from "./procedures.ts";

export function inspect(jobs: Jobs, name: string, omitsPayload = false): QueueReply {
  const found = jobs.find(name);
  if (found === undefined) {
    const ending = endingOf(jobs, name);
    return { is: "none", ending: ending && { ...ending, name }, policy: jobs.stored.policy };
  }
  const { job, state } = found;
  const notes = job.hasNotes === true ? jobs.getJson(keys.notes(name), notesSchema) : undefined;
  const ahead =
    state === "parked" ? (jobs.holdersOf(job.id)[1] ?? slotHolder(jobs, job.key ?? "")) : undefined;
  const running = state === "running" ? runningAttempt(jobs, name) : undefined;
  const shown = omitsPayload ? { ...job, payload: undefined } : jobs.withPayload(name, job);
  return { is: "found", found: { ...found, job: shown, notes, ahead, ...running } };
}

/** Finds the worker that has claimed a job. */
function runningAttempt(jobs: Jobs, name: string): Pick<FoundJob, "by" | "tries"> | undefined {
  const attemptOf = (worker: string): Pick<FoundJob, "by" | "tries"> | undefined => {
    const entry = jobs.get(keys.claim(worker, name));
    return (
      entry && { by: workerOf(jobs.get(keys.worker(worker)))?.by, tries: triesOf(entry.value) }
    );
  };
  let attempt = attemptOf(holderOf(name));
  for (const { rest } of attempt === undefined ? jobs.scan(ranges.workers, WORKERS_MAX) : [])
    if (!isCaller(rest)) attempt ??= attemptOf(rest);
  return attempt;
}
