/**
 * Fixture for the queue tests. It starts and stops workers, and simulates workers that stop
 * responding.
 */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type { ClaimedJob } from "../../../../src/mechanisms/assignment/queue/claiming.ts";
import type { Report } from "../../../../src/mechanisms/assignment/queue/reports.ts";
import { queueSteps } from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import type {
  Handler,
  JobInfo,
  JobState,
  QueueDefinition,
  QueueHandle,
  QueueOptions,
} from "../../../../src/sdk/index.ts";
import { define } from "../../../../src/sdk/define.ts";
import { checkQueue } from "./invariants.ts";
import { until } from "../../../support/until.ts";
import type { Sessions, Test } from "../../fixture.ts";
import { policyOf } from "../../../../src/mechanisms/assignment/queue/policy.ts";

export type MakeQueue = <T = unknown>(options?: QueueOptions<T>) => TestQueue<T>;
export type QueueTest = (title: string, body: (make: MakeQueue) => Promise<void>) => void;

export const HOUR_MS = 3_600_000;
let lastId = 0;

/**
 * Wraps `test` so that each test can create its own queues. After the test, the wrapper stops the
 * workers and checks the stored state.
 */
export function withQueues(test: Test): QueueTest {
  return (title, body) =>
    test(title, async (sessions) => {
      // Open a session. If the backend cannot process job deadlines, it relies on a client with a
      // session to do so.
      await sessions.a.commitment.session();
      const all: { end(): Promise<void> }[] = [];
      try {
        await body((options) => {
          const queue = new TestQueue(sessions, options);
          all.push(queue);
          return queue;
        });
      } finally {
        await Promise.all(all.map((each) => each.end()));
      }
    });
}

export type WorkerTest = (
  title: string,
  body: (sessions: Sessions, working: { signal: AbortSignal; onError(): void }) => Promise<void>,
) => void;

/** Wraps `test` so that each test gets options for workers that are quiet, and stop after it. */
export function withWorkers(test: Test): WorkerTest {
  return (title, body) =>
    test(title, async (sessions) => {
      const stop = new AbortController();
      await body(sessions, { signal: stop.signal, onError: () => {} }).finally(() => stop.abort());
    });
}

export class TestQueue<T> {
  readonly definition: QueueDefinition<T>;
  /** The producer's handle. Workers use `remote`, which belongs to a second session. */
  readonly jobs: QueueHandle<T>;
  readonly remote: QueueHandle<T>;
  /** The payload of each attempt, in start order. */
  readonly started: T[] = [];
  readonly #sessions: Sessions;
  readonly #stop = new AbortController();
  readonly #workers: Promise<void>[] = [];

  constructor(sessions: Sessions, options: QueueOptions<T> = {}) {
    // The long `claimMs` keeps workers from losing their jobs on a slow machine. It also makes
    // heartbeats rare. Frequent heartbeats would hide a missed wake-up, because a heartbeat also
    // finds new jobs.
    const defaults = { claimMs: HOUR_MS, keepResultMs: HOUR_MS, retry: { attempts: 1 } };
    this.definition = define.queue(`queue-${++lastId}`, {
      ...defaults,
      ...(options as QueueOptions<unknown>),
    }) as QueueDefinition<T>;
    this.jobs = sessions.a.queue(this.definition);
    this.remote = sessions.b.queue(this.definition);
    this.#sessions = sessions;
  }

  /** Adds jobs one after the other. */
  async add(...payloads: readonly T[]): Promise<void> {
    for (const payload of payloads) await this.jobs.add(payload);
  }

  work(handler: Handler<T> = () => {}, concurrency = 1, on: QueueHandle<T> = this.remote): void {
    const recorded: Handler<T> = (job) => {
      this.started.push(job.payload);
      return handler(job);
    };
    this.#workers.push(on.work(recorded, { concurrency, signal: this.#stop.signal }).done);
  }

  /**
   * Simulates a worker that claims a job and then stops responding. Returns a function that reports
   * the job as done. That function resolves to true if the backend still knows the worker.
   */
  async claimAndGoSilent(): Promise<() => Promise<boolean>> {
    await eventually("a ready job", async () => (await this.jobs.explain()).ready > 0);
    const worker = `silent${++lastId}`;
    const { name, claim } = (await this.turn(worker, []))?.[0] ?? assert.fail("no job was claimed");
    return async () => (await this.turn(worker, [{ job: name, claim, is: "done" }])) !== undefined;
  }

  /** Takes the first turn of a worker that wants one job, or its second turn with one report. */
  async turn(
    worker: string,
    reports: readonly Report[],
  ): Promise<readonly ClaimedJob[] | undefined> {
    const [prefix, want] = [`q/${this.definition.name}/`, 1 - reports.length];
    const policy = policyOf(this.definition) ?? {};
    // Only this turn gets a short claim.
    const steps = [
      { do: "setPolicy", prefix, policy: { ...policy, claimMs: 20 } },
      { do: "turn", prefix, worker, by: worker, turn: 1 + reports.length, want, reports },
      { do: "setPolicy", prefix, policy },
    ] as const;
    const { keyspace } = this.#sessions.b.commitment;
    const [, outcome] = (await keyspace.run(queueSteps, steps)).result;
    assert.ok(outcome !== undefined && "result" in outcome);
    return outcome.result.is === "claimed" ? outcome.result.jobs : undefined;
  }

  /** Stores counts of an earlier minute, which the next steps must move to other keys. */
  async ageCounts(): Promise<void> {
    const line = `${Math.floor(Date.now() / 60_000) - 2} 0 0 0 0 0 0 0 0`;
    for (const lane of "pw")
      await this.#sessions.a.kv.put(`q/${this.definition.name}/Hc${lane}`, line);
  }

  async waitForState(id: string, state: JobState | "gone"): Promise<JobInfo | undefined> {
    let job: JobInfo | undefined;
    await eventually(
      `${id} is ${state}`,
      async () => ((job = await this.jobs.get(id))?.state ?? "gone") === state,
    );
    return job;
  }

  async waitForStarts(count: number): Promise<readonly T[]> {
    await eventually(`${count} starts`, () => this.started.length >= count);
    return this.started;
  }

  async end(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#workers);
    await checkQueue(this.#sessions.a, this.definition.name);
  }
}

/** Waits until `holds` returns true. Polls slowly, because many tests run in parallel. */
export async function eventually(
  what: string,
  holds: () => boolean | Promise<boolean>,
): Promise<void> {
  await until(
    async () => (await holds()) || (await setTimeout(40, false)),
    () => what,
    60_000,
  );
}

/** Returns a promise and a function that resolves it. */
export function gate(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}
