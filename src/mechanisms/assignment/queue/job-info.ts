/** Jobs as users see them. */
import { text } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/date-of.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { pages, type Paging } from "../../kit/pages.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { ChildEntry, Outcome } from "./flows.ts";
import { type JobState, queueOf, shownId, shownName } from "./layout.ts";
import type { Found } from "./procedures.ts";

export const PAGING: Paging = { limit: 32, isSnapshot: false };

export const CHILD_STATES: readonly ChildInfo["state"][] = [
  "pending",
  "done",
  "failed",
  "cancelled",
];

/** A job as it is now. */
export interface JobInfo {
  /** The id given to `add`, or the number. */
  readonly id: string;
  /** `#` and a number: names this very job, also after another one got its id. */
  readonly number: string;
  readonly state: JobState;
  readonly payload: unknown;
  readonly addedAt: Date;
  /** The planned time, if a schedule has added the job. */
  readonly plannedAt?: Date | undefined;
  /** When a delayed job is to run. */
  readonly runAt?: Date | undefined;
  readonly endedAt?: Date | undefined;
  /** How many attempts were begun, and how many of them ended because the worker stopped reporting. */
  readonly attempts: number;
  readonly expired: number;
  /** Of the last attempt that failed. */
  readonly error?: string | undefined;
  /** The last progress that a handler reported, and the last lines that its attempts logged. */
  readonly progress?: unknown;
  readonly logs?: readonly string[] | undefined;
  readonly parent?: { readonly queue: string; readonly number: string } | undefined;
  readonly result?: unknown;
}

/** A child of a job, with its result or error once it has ended. */
export interface ChildInfo extends Outcome {
  readonly queue: string;
  readonly number: string;
}

export function infoOf({ name, state, job, tries, runAt, notes }: Found): JobInfo {
  const { payload, parent, end, keep } = job;
  const info = {
    id: shownId(name, job),
    number: shownName(name),
    state,
    payload,
    addedAt: dateOf(job.addedAt),
    plannedAt: job.plannedAt === undefined ? undefined : dateOf(job.plannedAt),
    runAt: runAt === undefined ? undefined : dateOf(runAt),
    endedAt: end && dateOf(end.until - (keep[end.is === "done" ? 0 : 1] ?? 0)),
    attempts: tries.count,
    expired: tries.expired ?? 0,
    error: tries.error,
    progress: notes?.progress,
    logs: notes && [...notes.earlier, ...notes.lines],
    result: end?.result,
    parent: parent && { queue: queueOf(parent), number: shownName(parent.name) },
  };
  const known = Object.entries(info).filter(([, value]) => value !== undefined);
  return Object.fromEntries(known) as typeof info;
}

export async function* childrenOf(
  on: PrimitiveObject,
  parent: string,
  call: CallOptions,
): AsyncGenerator<ChildInfo, void> {
  for await (const { kvs } of pages(on, `o${parent}/`, call, PAGING))
    yield* kvs.flatMap((kv) => childOf(kv) ?? []);
}

/** Returns undefined for a child that its parent no longer sees. */
export function childOf({ value }: KeyValue): ChildInfo | undefined {
  const { prefix, name, onFailure, ...outcome } = JSON.parse(text(value)) as ChildEntry;
  if (onFailure === "remove" && ["failed", "cancelled"].includes(outcome.state)) return undefined;
  return { queue: queueOf({ prefix, name }), number: shownName(name), ...outcome };
}
