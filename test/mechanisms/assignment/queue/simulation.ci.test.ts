/**
 * Simulates queues while workers and servers are killed, paused and partitioned, and checks the
 * effects of the jobs.
 */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { test } from "node:test";
import { EFFORT_FACTOR, isLong } from "../../../support/effort.ts";
import { jobName } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import { queueSteps } from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import { RULES } from "../../../../src/mechanisms/assignment/queue/turn.ts";
import { define } from "../../../../src/sdk/define.ts";
import { simulate, type Incarnation, type Scenario } from "../../../../src/testing/index.ts";
import { anyClaim } from "./injected-bugs.ts";
import { checkQueue } from "./invariants.ts";

const RUNS = 3 * EFFORT_FACTOR;

const Jobs = define.queue<{ key: string }>("jobs", {
  key: ({ key }) => key,
  claimMs: 2_000,
  keepResultMs: 3_600_000,
  retry: { attempts: 1_000, minMs: 10, maxMs: 1_000 },
});

/**
 * Records the side effects of jobs. Ignores a repeated job id, and rejects a fencing token that is
 * stale for the job's key.
 */
class Receiver {
  readonly effects: { readonly id: string; readonly key: string }[] = [];
  readonly #highest = new Map<string, number>();

  take(id: string, key: string, token: number): void {
    if (token < (this.#highest.get(key) ?? 0)) throw new Error("a later worker has this key");
    this.#highest.set(key, token);
    if (!this.has(id)) this.effects.push({ id, key });
  }

  has(id: string): boolean {
    return this.effects.some((each) => each.id === id);
  }
}

/**
 * Acts as a faulty worker that reports a job as done after its claim on the job has expired. It
 * uses a new worker name.
 */
async function acknowledgeLate(q: Incarnation["q"], id: string, token: number): Promise<void> {
  const job = jobName(Number(id.slice(1)));
  const reports = [{ job, claim: 0, is: "done", value: "expired" } as const];
  const turn = {
    worker: `late${token}`,
    by: "late",
    turn: 1,
    want: 0,
    leaves: true,
    reports,
  };
  for (let time = 0; time < 8; time++) {
    await q.commitment.keyspace.run(queueSteps, [{ do: "turn", prefix: "q/jobs/", ...turn }]);
    await setTimeout(150);
  }
}

const scenario: Scenario = (world) => {
  const receiver = new Receiver();
  const added = new Set<string>();
  const live = async ({ q, calm }: Incarnation): Promise<void> => {
    const stop = new AbortController();
    const { done } = q.queue(Jobs).work(
      async ({ id, payload, token, signal }) => {
        await setTimeout(Math.random() * 400);
        receiver.take(id, payload.key, token);
        await setTimeout(Math.random() * 400);
        if (signal.aborted) await acknowledgeLate(q, id, token);
      },
      { concurrency: 3, signal: stop.signal },
    );
    const add = async (): Promise<void> => {
      while (!calm.aborted) {
        const job = await q.queue(Jobs).add({ key: `k${Math.floor(Math.random() * 5)}` });
        added.add(job.id);
        await setTimeout(Math.random() * 1_000);
      }
      for (let left = 1; left > 0; await setTimeout(1_000)) {
        const { ready, delayed, parked, running, failed } = await q.queue(Jobs).explain();
        assert.equal(failed, 0);
        left = ready + delayed + parked + running;
      }
      for await (const { result } of q.queue(Jobs).list({ state: "done" }))
        assert.equal(result, undefined, "acknowledged by an expired holder");
      await checkQueue(q, "jobs");
      stop.abort();
    };
    await Promise.all([add(), done]);
  };
  for (const name of ["a", "b", "c"]) world.process(name, live);
  world.check("every job takes effect once, in order per key", () => {
    const ids = new Set(receiver.effects.map(({ id }) => id));
    assert.deepEqual(
      [...added].filter((id) => !ids.has(id)),
      [],
    );
    assert.ok(added.size > 0);
    assert.equal(receiver.effects.length, ids.size, "duplicate after the effect");
    const last = new Map<string, number>();
    for (const { id, key } of receiver.effects) {
      assert.ok(Number(id.slice(1)) > (last.get(key) ?? 0), `${id} was overtaken`);
      last.set(key, Number(id.slice(1)));
    }
  });
};

test(`[QUE-23] every added job takes effect despite kills and pauses (3 clients, ${RUNS} simulations)`, async () => {
  const { faults } = await simulate({ seed: 1, runs: RUNS, faultsMs: 10_000 }, scenario);
  assert.ok(faults > 0 || !isLong);
});

/** Finds a seed that exposes the injected bug, then checks that the seed passes without the bug. */
async function assertFindsBug(
  bug: { readonly mock: { restore(): void } },
  message: RegExp,
): Promise<void> {
  const options = {
    servers: 1,
    faultsMs: 10_000,
    smallerRuns: 0,
    faults: ["pause-client", "partition"],
  } as const;
  // Start near a seed that is known to expose the rarer of the two bugs.
  for (let seed = 71; seed <= 200; seed++) {
    const found = await simulate({ ...options, seed }, scenario).then(() => undefined, String);
    if (found === undefined) continue;
    assert.match(found, message);
    bug.mock.restore();
    await simulate({ ...options, seed }, scenario);
    return;
  }
  assert.fail("the bug was not found");
}

test("[QUE-4] the simulator detects a backend that accepts a result after the worker's claim expired (injected bug)", (t) =>
  assertFindsBug(t.mock.method(RULES, "claimOf", anyClaim), /acknowledged by an expired holder/));

test("[QUE-23] the simulator finds a receiver that does not deduplicate by job id (injected bug)", (t) =>
  assertFindsBug(
    t.mock.method(Receiver.prototype, "has", () => false),
    /duplicate after the effect/,
  ));
