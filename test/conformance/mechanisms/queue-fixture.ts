/** What the suites of the queue share: two sessions, workers that end with the test, and workers that go silent. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type { Claimed, Report } from "../../../src/mechanisms/assignment/queue/procedures.ts";
import { queueSteps } from "../../../src/mechanisms/assignment/queue/procedures.ts";
import type {
  Handler,
  JobInfo,
  JobState,
  QueueDefinition,
  QueueHandle,
  QueueOptions,
} from "../../../src/sdk/assignment.ts";
import { define } from "../../../src/sdk/define.ts";
import { checkQueue } from "../../mechanisms/assignment/queue/invariants.ts";
import { until } from "../../support/until.ts";
import type { Sessions, Test } from "./fixture.ts";

export type MakeQueue = <T = unknown>(options?: QueueOptions<T>) => TestQueue<T>;
export type QueueTest = (title: string, body: (make: MakeQueue) => Promise<void>) => void;

export const HOUR_MS = 3_600_000;
let made = 0;

/** Each test makes its own queues. At its end their workers stop, and the stored state is checked. */
export function withQueues(test: Test): QueueTest {
  return (title, body) =>
    test(title, async (sessions) => {
      // Where the backend runs no procedures, sessions act on deadlines.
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

export class TestQueue<T> {
  readonly definition: QueueDefinition<T>;
  /** The handles of the session that adds, and of the session that works. */
  readonly jobs: QueueHandle<T>;
  readonly remote: QueueHandle<T>;
  /** The payloads of all attempts, in the order of their start. */
  readonly started: T[] = [];
  readonly #sessions: Sessions;
  readonly #stop = new AbortController();
  readonly #workers: Promise<void>[] = [];

  constructor(sessions: Sessions, options: QueueOptions<T> = {}) {
    // No claim of a living worker expires on a slow machine, and no heartbeat hides a missed wake-up.
    const usual = { claimMs: HOUR_MS, keepResultMs: HOUR_MS, retry: { attempts: 1 } };
    this.definition = define.queue<T>(`queue-${++made}`, { ...usual, ...options });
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
   * Claims a job for a worker that then says nothing, as if it was killed or paused. The returned function reports the job as
   * done, and says whether the backend still knows the worker.
   */
  async claimAndGoSilent(): Promise<() => Promise<boolean>> {
    const turn = async (
      worker: string,
      reports: readonly Report[],
    ): Promise<readonly Claimed[] | undefined> => {
      const [prefix, want] = [`q/${this.definition.name}/`, 1 - reports.length];
      const step = { prefix, worker, turn: 1 + reports.length, claimMs: 20, want, reports };
      const { keyspace } = this.#sessions.b.commitment;
      const [outcome] = (await keyspace.run(queueSteps, [{ do: "turn", ...step }])).result;
      assert.ok(outcome !== undefined && "result" in outcome);
      return outcome.result.is === "claimed" ? outcome.result.jobs : undefined;
    };
    await eventually("a ready job", async () => (await this.jobs.explain()).ready > 0);
    const worker = `silent${++made}`;
    const { name, claim } = (await turn(worker, []))?.[0] ?? assert.fail("no job was claimed");
    return async () => (await turn(worker, [{ job: name, claim, is: "done" }])) !== undefined;
  }

  async reaches(id: string, state: JobState | "gone"): Promise<JobInfo | undefined> {
    let job: JobInfo | undefined;
    await eventually(
      `${id} is ${state}`,
      async () => ((job = await this.jobs.get(id))?.state ?? "gone") === state,
    );
    return job;
  }

  async starts(count: number): Promise<readonly T[]> {
    await eventually(`${count} starts`, () => this.started.length >= count);
    return this.started;
  }

  async end(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#workers);
    await checkQueue(this.#sessions.a, this.definition.name);
  }
}

/** Asks seldom, because many tests ask at once. */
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

/** A promise that the test resolves. */
export function gate(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

/** Resolves with the reason when the signal aborts. */
export async function aborted(signal: AbortSignal): Promise<unknown> {
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
  return signal.reason;
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found = [];
  for await (const each of items) found.push(each);
  return found;
}

export function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at);
}
