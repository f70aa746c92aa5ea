/** How the fault table drives each primitive that runs a handler. Each run has one piece of work. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import {
  define,
  type Quorate,
  QuorateError,
  steps,
  type WorkOptions,
} from "../../../src/sdk/index.ts";

export type Handler = (work: { readonly attempt: number; readonly signal: AbortSignal }) => unknown;

export interface Settings {
  readonly name: string;
  readonly claimMs: number;
  readonly timeoutMs?: number | undefined;
}

export interface Subject {
  /** Creates the piece of work. */
  submit(q: Quorate, settings: Settings): Promise<unknown>;
  /** Runs the work until `signal` aborts or the connection closes. Failed work is retried. */
  work(q: Quorate, settings: Settings, handler: Handler, options: Stop): Promise<void>;
  /** Reports whether the worker has reached the backend. */
  isReady(q: Quorate, settings: Settings): Promise<boolean>;
  /** Reports whether no further attempt will follow. */
  hasEnded(q: Quorate, settings: Settings): Promise<boolean>;
  /** Returns the result's `started`. Absent if the primitive has no cancellation. */
  cancel?(q: Quorate, settings: Settings): Promise<boolean>;
  /** False if the primitive has no time limit for its handler. */
  readonly hasTimeout: boolean;
}

type Stop = Pick<WorkOptions, "signal" | "drainMs">;

const HOUR_MS = 3_600_000;
const retry = { attempts: 3, minMs: 1, maxMs: 1 };
const onError = (): void => {};

function queueLike(
  open: (q: Quorate, settings: Settings) => ReturnType<typeof queueOf | typeof outboxOf>,
): Pick<Subject, "isReady" | "hasEnded" | "cancel" | "hasTimeout"> {
  return {
    isReady: async (q, settings) => (await open(q, settings).explain()).workers > 0,
    hasEnded: async (q, settings) =>
      ["done", "failed", undefined].includes((await open(q, settings).get("it"))?.state),
    cancel: async (q, settings) => {
      const result = await open(q, settings).cancel("it");
      assert.ok(result.ok);
      return result.started;
    },
    hasTimeout: true,
  };
}

const queueOf = (q: Quorate, { name, ...times }: Settings) =>
  q.queue(name, { ...times, retry, keepResultMs: HOUR_MS });
const outboxOf = (q: Quorate, { name, ...times }: Settings) => q.outbox(name, { ...times, retry });
const scheduleOf = (q: Quorate, { name, ...times }: Settings) =>
  q.schedule(name, { ...times, retry, everyMs: HOUR_MS });
const sagaOf = ({ name, ...times }: Settings) => define.saga(name, { ...times, retry });
const topicOf = (q: Quorate, { name, timeoutMs }: Settings) =>
  q.topic(name, { partitions: 1, timeoutMs, retry });
const onceOf = (q: Quorate, { name, claimMs }: Settings) =>
  q.once(name, { claimMs, keepMs: HOUR_MS, onUnknown: "rerun" });

const submitted = new Set<string>();

/** Calls `run` until it returns, as a client with retries does. Checks the rules for each call. */
async function callOnce(q: Quorate, settings: Settings, handler: Handler, { signal }: Stop) {
  const isStopped = (): boolean => signal?.aborted === true || q.commitment.closing.aborted;
  for (; !isStopped(); await setTimeout(20)) {
    if (!submitted.has(settings.name)) continue;
    let [runs, hasReturned] = [0, false];
    const work: Handler = async (attempt) => {
      runs++;
      const result = await handler(attempt);
      hasReturned = true;
      return result;
    };
    const result = await onceOf(q, settings)
      .run("it", work)
      .catch((error: unknown) => {
        if (hasReturned) assert.ok(QuorateError.is(error) && error.outcome === "indefinite");
      });
    assert.ok(runs <= 1, "one call ran the work twice");
    if (result?.ok === true || hasReturned) break;
  }
  while (!isStopped()) await setTimeout(20);
}

export const SUBJECTS: Readonly<Record<string, Subject>> = {
  queue: {
    ...queueLike(queueOf),
    submit: (q, settings) => queueOf(q, settings).add(1, { id: "it" }),
    work: (q, settings, handler, stop) =>
      queueOf(q, settings).work(handler, { ...stop, onError, concurrency: 4 }).done,
  },
  outbox: {
    ...queueLike(outboxOf),
    submit: (q, settings) => outboxOf(q, settings).publish(1, { id: "it" }),
    work: (q, settings, handler, stop) =>
      outboxOf(q, settings).relay(handler, { ...stop, onError }).done,
  },
  schedule: {
    submit: async (q, settings) => {
      const [first] = (await scheduleOf(q, settings).explain()).next;
      const at = new Date(Number(first?.plannedAt) - 2 * HOUR_MS);
      assert.deepEqual(await scheduleOf(q, settings).backfill(at, at), {
        ok: true,
        duplicate: false,
        count: 1,
      });
    },
    work: (q, settings, handler, stop) =>
      scheduleOf(q, settings).work(handler, { ...stop, onError }).done,
    isReady: async (q, settings) => (await scheduleOf(q, settings).explain()).times !== undefined,
    hasEnded: async (q, settings) => (await scheduleOf(q, settings).explain()).last !== undefined,
    hasTimeout: true,
  },
  saga: {
    submit: (q, settings) => q.saga(sagaOf(settings)).start(1, { id: "it" }),
    work: (q, settings, run, stop) =>
      q
        .saga(sagaOf(settings))
        .work(steps(sagaOf(settings)).step("only", { run }), { ...stop, onError }).done,
    isReady: async (q, { name }) => (await q.saga(name).explain()).versions.length > 0,
    hasEnded: async (q, { name }) => (await q.saga(name).get("it"))?.endedAt !== undefined,
    cancel: async (q, { name }) => {
      const before = await q.saga(name).get("it");
      assert.ok((await q.saga(name).cancel("it")).ok);
      return before?.steps.length === 1;
    },
    hasTimeout: true,
  },
  topic: {
    submit: (q, settings) => topicOf(q, settings).publish(1),
    work: (q, settings, handler, stop) =>
      topicOf(q, settings).work(handler, { ...stop, onError, group: "it" }).done,
    isReady: async (q, settings) =>
      (await topicOf(q, settings).explain()).groups.some(({ members }) => members > 0),
    hasEnded: async (q, settings) =>
      (await topicOf(q, settings).explain()).groups.some((each) => each.lag === each.stopped),
    hasTimeout: true,
  },
  once: {
    submit: (_q, { name }) => Promise.resolve(submitted.add(name)),
    work: callOnce,
    isReady: () => Promise.resolve(true),
    hasEnded: async (q, settings) => (await onceOf(q, settings).get("it"))?.state === "done",
    hasTimeout: false,
  },
};
