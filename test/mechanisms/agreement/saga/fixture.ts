/** Fixture for the saga tests. It defines sagas, records their calls and stops their workers. */
import assert from "node:assert/strict";
import { SAGA } from "../../../../src/mechanisms/agreement/saga/definition.ts";
import { sagaTurns } from "../../../../src/mechanisms/agreement/saga/procedures.ts";
import { objectOf } from "../../../../src/mechanisms/kit/object/object.ts";
import {
  define,
  JobError,
  steps,
  type RunInfo,
  type RunState,
  type SagaDefinition,
  type SagaHandle,
  type SagaOptions,
  type StepContext,
  type Steps,
} from "../../../../src/sdk/index.ts";
import { take } from "../../../support/shorthands.ts";
import type { Sessions, Test } from "../../fixture.ts";
import { eventually, HOUR_MS } from "../../assignment/queue/fixture.ts";

export type MakeSaga = (options?: SagaOptions) => TestSaga;
export type SagaTest = (title: string, body: (make: MakeSaga) => Promise<void>) => void;

let lastId = 0;

/** Wraps `test` so that each test can create its own sagas. Stops their workers afterwards. */
export function withSagas(test: Test): SagaTest {
  return (title, body) =>
    test(title, async (sessions) => {
      const all: TestSaga[] = [];
      try {
        await body((options) => {
          all.push(new TestSaga(sessions, options));
          return all.at(-1) as TestSaga;
        });
      } finally {
        await Promise.all(all.map((each) => each.stop()));
      }
    });
}

export class TestSaga {
  readonly definition: SagaDefinition;
  /** The client's handle. Workers use a second session. */
  readonly runs: SagaHandle;
  /** A handle without the definition's schemas, as the CLI has it. */
  readonly unchecked: SagaHandle;
  readonly steps: Steps<unknown>;
  /** The calls of `logged` steps, such as `charge` and `undo charge`. */
  readonly log: string[] = [];
  readonly #sessions: Sessions;
  readonly #stops: (() => Promise<void>)[] = [];

  constructor(sessions: Sessions, options: SagaOptions = {}) {
    // Frequent heartbeats would hide a missed wake-up.
    const defaults = { claimMs: HOUR_MS, timeoutMs: HOUR_MS, retry: { attempts: 1 } };
    this.definition = define.saga(`saga-${++lastId}`, { ...defaults, ...options });
    this.runs = sessions.a.saga(this.definition);
    this.unchecked = sessions.a.saga(this.definition.name);
    this.steps = steps(this.definition);
    this.#sessions = sessions;
  }

  /** Returns a step that logs its calls, and then runs the given functions. */
  logged<T>(
    run?: (context: StepContext) => T,
    compensate?: (context: StepContext & { readonly result: unknown }) => unknown,
  ) {
    return {
      run: (context: StepContext<unknown, object>) => {
        this.log.push(context.step);
        return run?.(context as StepContext) as T;
      },
      compensate: (context: StepContext<unknown, object> & { readonly result: unknown }) => {
        this.log.push(`undo ${context.step}`);
        return compensate?.(context as never);
      },
    };
  }

  /** Starts a worker, and returns a function that stops it. */
  work<R>(list: Steps<unknown, R>, concurrency = 16): () => Promise<void> {
    const stopping = new AbortController();
    const options = { concurrency, signal: stopping.signal, drainMs: 0, onError: () => {} };
    const { done } = this.#sessions.b.saga(this.definition).work(list, options);
    const stop = (): Promise<void> => (stopping.abort(), done);
    this.#stops.push(stop);
    return stop;
  }

  /** Acts as a worker with these steps that claims one action for 100 ms, and never reports. */
  async claimAndGoSilent(...names: readonly string[]): Promise<void> {
    const on = objectOf(this.#sessions.b, SAGA, this.definition.name);
    const plan = names.map((name) => ({ name, hasCompensation: true as const }));
    const turn = { worker: "silent", by: "silent", turn: 1, want: 1, reports: [] };
    await this.runs.setPolicy({ claimMs: 100 });
    const reply = await on.step(sagaTurns, { do: "turn", prefix: on.prefix, plan, ...turn }, {});
    await this.runs.setPolicy();
    assert.equal(reply.is === "claimed" && reply.jobs.length, 1);
  }

  /** Starts a run, and returns `done` or the reason of its result. */
  async run(id: string, input?: unknown): Promise<string> {
    await this.runs.start(input, { id });
    return await this.end(id);
  }

  async end(id: string): Promise<string> {
    const result = await this.runs.result(id);
    return result.ok ? "done" : result.reason;
  }

  async get(id: string): Promise<RunInfo> {
    return (await this.runs.get(id)) ?? assert.fail(`there is no run ${id}`);
  }

  /** Returns the id of the child that an item has started, once there is one. */
  async childOf(id: string, step: string, index = 0): Promise<string> {
    const find = async () => (await take(this.runs.listItems(id, step)))[index]?.child?.id;
    await eventually(`a child of ${step}`, async () => (await find()) !== undefined);
    return (await find()) ?? "";
  }

  async waitFor(id: string, state: RunState | RegExp): Promise<void> {
    await eventually(`run ${id}: ${String(state)}`, async () => {
      const run = await this.get(id);
      return typeof state === "string" ? run.state === state : state.test(run.why);
    });
  }

  async waitForWorkers(count: number): Promise<void> {
    await eventually(`${count} workers`, async () => {
      const { versions } = await this.runs.explain();
      return versions.reduce((sum, { workers }) => sum + workers, 0) === count;
    });
  }

  async stop(): Promise<void> {
    await Promise.all(this.#stops.map((stop) => stop()));
  }
}

export function fails(): never {
  throw new Error("no");
}

export function rejects(): never {
  throw new JobError("declined", { retry: false });
}
