/**
 * Collects what a step does to one queue, and stores it at the step's end: the kit's counts, and the
 * last ends of jobs. The newest ends are the note of their lane. The earlier ones are in `e<lane>`.
 *
 * Invariants:
 * - I1 What was added, less what has ended, is the number of unfinished jobs. An owner counts its own items.
 * - I2 The attempts that have begun, less those that have ended, are the claims.
 * - I3 Producers, who share the job counter anyway, have their own lane.
 * - I4 A deadline writes one history key for each queue. A request writes more for at most two queues.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { abridge } from "../../kit/values/error-text.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readJson } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { addCounts, type Counts, noteOf, rangesOf, readRanges } from "../../kit/records/stats.ts";
import type { Jobs } from "./jobs.ts";
import { formatJobId, jitterOf, type Job, keys, ranges, type Tries } from "./layout.ts";

export const END_STATES = ["done", "failed", "cancelled", "replaced", "expired"] as const;

/** A job that has ended, without its payload and result. */
export interface EndedJob {
  /** The id given to `add`, or else the job number. */
  readonly id: string;
  readonly state: "done" | "failed" | "cancelled" | "replaced" | "expired";
  /** When its last attempt began, if it had one. */
  readonly startedAt?: Date | undefined;
  readonly endedAt: Date;
  readonly attempts: number;
  /** The first 200 characters of its error, or of the reason for its cancellation. */
  readonly error?: string | undefined;
}

/** One line: id, state, end, the time since the start or else -1, attempts, error, and 1 if the job recurs. */
const endSchema = is.tuple(
  is.text,
  is.oneOf(...END_STATES),
  is.instantMs,
  is.integerBetween(-1, 1e13),
  is.count,
  is.text,
  is.count,
);
const [ENDS_MAX, ENDS_BYTES_MAX] = [50, 16_384];
const NOTED_ENDS_MAX = 12;
const KEYS_MAX = 24;
/** Matches the end of a job that recurs, and captures the name of its schedule. */
const SCHEDULED_END = /^\["(.*?)@[\d-]{10}T[\d:.]{12}Z",[^\n]*,1\]\n/gm;
const RUNS_MAX = 20;
const ERROR_LENGTH_MAX = 200;
const [PRODUCERS, WORKERS] = ["p", "w"];

export class History {
  readonly #jobs: Jobs;
  #counts: Partial<Record<keyof Counts, number>> | undefined;
  /** Newest first. */
  #ends = "";

  constructor(jobs: Jobs) {
    this.#jobs = jobs;
  }

  count(name: keyof Counts, by = 1): void {
    if (this.#counts === undefined) {
      // Count the final history update now, so that a deadline stays within its key limit.
      this.#jobs.used.reads++;
      this.#jobs.used.writes++;
      this.#counts = {};
    }
    this.#counts[name] = (this.#counts[name] ?? 0) + Math.max(0, by);
  }

  ended(
    name: string,
    job: Pick<Job, "id" | "recurs" | "plannedAt">,
    tries: Tries,
    state: EndedJob["state"],
    why = "",
  ): void {
    this.count(state === "done" || state === "failed" ? state : "cancelled");
    if (this.#jobs.isDeleting) return;
    const [now, startedAt] = [
      Math.floor(this.#jobs.tx.now),
      tries.startedAt ?? tries.history?.at(-1)?.startedAt,
    ];
    const ranMs = startedAt === undefined ? -1 : Math.max(0, now - Math.floor(startedAt));
    const end = [
      formatJobId(name, job),
      state,
      now,
      ranMs,
      tries.count,
      abridge(why, ERROR_LENGTH_MAX),
      job.recurs ? 1 : 0,
    ];
    this.#ends = `${JSON.stringify(end)}\n${this.#ends}`;
    if (job.plannedAt === undefined || job.id === undefined) return;
    // The schedule creates and deletes this key, so a job that outlives its schedule leaves none.
    const last = keys.lastOfSchedule(job.id.slice(0, job.id.lastIndexOf("@")));
    if (this.#jobs.get(last) !== undefined) this.#jobs.putJson(last, end);
  }

  /**
   * Stores the history of `all` queues that a step has touched. `isTight` is true for a deadline,
   * which cannot be split and so must write few keys.
   */
  store(all: readonly Jobs[], isTight: boolean): void {
    this.#write(isTight, isTight);
    const others = all.filter(({ history }) => history !== this && history.#counts);
    const chosen = Math.floor((2 * jitterOf(this.#jobs.tx.now) - 1) * others.length);
    others.forEach(({ history }, at) => history.#write(isTight, isTight || at !== chosen));
  }

  /** Cost: one read, and up to 24 writes. */
  delete(): void {
    const { tx, prefix } = this.#jobs;
    const base = (prefix + ranges.history) as Bytes;
    for (const { key } of tx.range(base, prefixEnd(base), { limit: KEYS_MAX })) tx.delete(key);
  }

  #write(isTight: boolean, isBrief: boolean): void {
    const [{ tx, prefix }, counts] = [this.#jobs, this.#counts];
    if (counts === undefined) return;
    const lane = counts.added && !counts.attempts && !isTight ? PRODUCERS : WORKERS;
    const note = (before: string): string => {
      const ends = kept(utf8(this.#ends) + before);
      if (isBrief || newest(ends, NOTED_ENDS_MAX).length === ends.length) return ends;
      const key = `${prefix}${ranges.history}e${lane}` as Bytes;
      tx.put(key, kept(ends + (tx.get(key)?.value ?? "")) as Bytes);
      return "";
    };
    addCounts(tx, prefix + ranges.history, lane, counts, {
      isBrief,
      note: this.#ends ? note : undefined,
    });
  }
}

/**
 * Returns the newest `ENDS_MAX` lines, plus up to `ENDS_MAX` older lines of recurring jobs. The
 * older lines are divided evenly among the schedules.
 */
function kept(lines: string): string {
  const [ends, ranks] = [newest(lines, ENDS_MAX), new Map<string, number>()];
  const turns: string[] = [];
  for (const [line, schedule = ""] of lines.slice(ends.length).matchAll(SCHEDULED_END)) {
    const rank = ranks.get(schedule) ?? 0;
    ranks.set(schedule, rank + 1);
    if (rank < RUNS_MAX) turns[rank] = (turns[rank] ?? "") + line;
  }
  return ends + newest(turns.join(""), ENDS_MAX);
}

/** Returns the first `count` lines, or as many as fit into `ENDS_BYTES_MAX`. */
function newest(lines: string, count: number): string {
  let end = 0;
  for (let left = count; left > 0; left--) {
    const next = lines.indexOf("\n", end) + 1;
    if (next === 0 || next > ENDS_BYTES_MAX) break;
    end = next;
  }
  return lines.slice(0, end);
}

/** Returns the last ended jobs whose ids match, including older ones kept for schedules. */
export async function readLastEnded(
  on: PrimitiveObject,
  call: CallOptions = {},
  matches: (id: string) => boolean = () => true,
): Promise<EndedJob[]> {
  requireCallOptions(on.object, call, {});
  const responses = await readRanges(on, rangesOf(on, [on.key(ranges.history)], ["c", "e"]), call);
  const [lanes = [], earlier = []] = responses.map((each) =>
    each.kind === "range" ? each.kvs.map(({ value }) => value) : [],
  );
  return [...lanes.map(noteOf), ...earlier]
    .flatMap((lines) =>
      lines.split("\n", 2 * ENDS_MAX).map((line) => readJson(line as Bytes, endSchema)),
    )
    .filter((end) => end !== undefined)
    .filter(([id]) => matches(id))
    .sort((a, b) => b[2] - a[2])
    .slice(0, ENDS_MAX)
    .map(endedJobOf);
}

/** Decodes the value of `keys.lastOfSchedule`. Returns undefined until a job has ended. */
export function parseEnd(value: Bytes): EndedJob | undefined {
  const end = readJson(value, endSchema);
  return end && endedJobOf(end);
}

function endedJobOf([id, state, at, ranMs, attempts, error]: is.Read<typeof endSchema>): EndedJob {
  const start = ranMs >= 0 && { startedAt: dateOf(at - ranMs) };
  return { id, state, ...start, endedAt: dateOf(at), attempts, ...(error !== "" && { error }) };
}
