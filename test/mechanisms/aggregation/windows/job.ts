/** Defines windows jobs on `ModelEvent`s, and compares what they have published with the batch model. */
import assert from "node:assert/strict";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { windows } from "../../../../src/mechanisms/aggregation/windows/windows.ts";
import {
  define,
  type Aggregates,
  type Window,
  type WindowsOptions,
  type TopicDefinition,
} from "../../../../src/sdk/index.ts";
import { eventsOf } from "../../ordering/topic/topics.ts";
import { batchWindows, type ModelEvent, type ModelWindow } from "./model.ts";

export const WINDOWS: readonly Window[] = [
  { type: "tumbling", sizeMs: 100 },
  { type: "hopping", sizeMs: 100, everyMs: 40 },
  { type: "sliding", sizeMs: 100 },
  { type: "session", gapMs: 30 },
];

const aggregate = ({ count, sum, max }: Aggregates<ModelEvent>) => ({
  count: count(),
  sum: sum(({ amount }) => amount),
  max: max(({ amount }) => amount),
});

const UNUSED = define.topic<ModelEvent>("unused");

type Options = Partial<Omit<WindowsOptions<ModelEvent, never>, "aggregate">>;

/** The source has the job's name, and 4 partitions. By default none of them becomes idle. */
export function defineJob(name: string, window: Window, options: Options = {}) {
  const { source = define.topic<ModelEvent>(name, { partitions: 4 }) } = options;
  const job = define.windows(name, {
    key: ({ key }) => key,
    time: ({ timeMs }) => timeMs,
    delayMs: 0,
    idleMs: Infinity,
    ...options,
    source,
    window,
    aggregate,
  });
  return { job, source };
}

export type Job = ReturnType<typeof defineJob>;

/** Creates a job that has no source yet, and so no state. */
export function createJob(q: OnCommitment, name: string): Promise<unknown> {
  return windows(
    q,
    defineJob(name, { type: "tumbling", sizeMs: 100 }, { source: UNUSED }).job,
  ).flush();
}

/** Publishes an event at `timeMs` to each of `partitions`. */
export async function publishAt(
  q: OnCommitment,
  { source }: Job,
  timeMs: number,
  partitions: readonly number[] = [0, 1, 2, 3],
  key = "a",
): Promise<void> {
  const payload = { key, timeMs, amount: 1 };
  await topic(q, source).publishMany(partitions.map((partition) => ({ payload, partition })));
}

export async function payloadsOf<In, Out>(q: OnCommitment, definition: TopicDefinition<In, Out>) {
  return (await eventsOf(topic(q, definition))).map(({ payload }) => payload);
}

export async function resultsOf(q: OnCommitment, { job }: Job): Promise<ModelWindow[]> {
  return (await payloadsOf(q, job.results)).map(({ key, startAt, endAt, value }) => {
    return { key, startMs: Number(startAt), endMs: Number(endAt), value };
  });
}

/**
 * Checks a flushed job without idle partitions. Timing decides which events are late, so the model
 * takes them from the job, and only checks that their own partition had passed them.
 */
export async function assertEqualsBatch(q: OnCommitment, defined: Job): Promise<void> {
  const { job, source } = defined;
  const { window, delayMs = 0 } = job.options;
  const reports = await payloadsOf(q, job.late);
  const late = new Map(reports.map((each) => [`${each.partition} ${each.position}`, each]));
  assert.equal(late.size, reports.length, "an event was reported as late twice");
  const highest = new Map<number, number>();
  const events = (await eventsOf(topic(q, source))).map(({ partition, position, payload }) => {
    const highestMs = highest.get(partition) ?? 0;
    highest.set(partition, Math.max(highestMs, payload.timeMs));
    const report = late.get(`${partition} ${position}`);
    if (report === undefined) return payload;
    const lateAtMs = Number(report.watermarkAt);
    assert.deepEqual(report.payload, payload);
    assert.ok(payload.timeMs < lateAtMs && lateAtMs <= highestMs - delayMs, "late too early");
    return { ...payload, lateAtMs };
  });
  const [results, expected] = [await resultsOf(q, defined), batchWindows(window, events)];
  for (const [at, each] of expected.entries())
    assert.deepEqual(results[at], each, `result ${at} differs from the batch model`);
  assert.equal(results.length, expected.length, "there are more results than windows");
}
