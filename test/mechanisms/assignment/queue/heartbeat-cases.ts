/** Conformance cases for the heartbeats and hand-overs of a worker. */
import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { CommitmentLayer } from "../../../../src/contract/layer.ts";
import { sagaSideCalls } from "../../../../src/mechanisms/agreement/saga/procedures.ts";
import { keys, workerOf } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import {
  queueSideCalls,
  queueTurns,
} from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import { type BatchProcedure, unwrapStep } from "../../../../src/mechanisms/kit/batch.ts";
import { define, steps } from "../../../../src/sdk/index.ts";
import type { Test } from "../../fixture.ts";

async function step<S, R>(layer: CommitmentLayer, procedure: BatchProcedure<S, R>, given: S) {
  const { result } = await layer.keyspace.run(procedure, [given], { prefix: layer.prefix });
  return unwrapStep(result[0]);
}

export function heartbeatCases(test: Test): void {
  test("[OPT-27] a heartbeat extends a worker's time, never shortens it, and revives no worker", async ({
    a,
  }) => {
    const [layer, worker] = [a.commitment, { prefix: "q/heartbeats/", worker: "w" }];
    const key = utf8(layer.prefix + worker.prefix + keys.worker(worker.worker));
    const until = async () =>
      workerOf((await layer.keyspace.call({ kind: "range", key })).kvs[0])?.until;
    const beat = (claimMs: number) =>
      step(layer, queueSideCalls.heartbeats, { ...worker, claimMs });
    const turn = { ...worker, do: "turn", by: "ann", want: 0, reports: [] } as const;
    await step(layer, queueTurns, { ...turn, turn: 1 });
    const first = await until();
    assert.deepEqual([(await beat(1_000)) > 1_000, await until()], [true, first]);
    assert.ok((await beat(600_000)) >= 600_000);
    assert.ok(Number(await until()) > Number(first));
    await step(layer, queueTurns, { ...turn, turn: 2, leaves: true });
    assert.deepEqual([await beat(600_000), await until()], [0, undefined]);
  });

  for (const [kind, calls] of [
    ["queue", queueSideCalls],
    ["saga", sagaSideCalls],
  ] as const)
    test(`[WRK-22] a deadline applies the outcome that a ${kind}'s worker has handed over`, async ({
      a,
    }) => {
      const [layer, stop] = [a.commitment, new AbortController()];
      const [started, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
      const run = (): Promise<string> => (started.resolve(), mayEnd.promise);
      const Job = define.queue("handed", { keepResultMs: 600_000 });
      const Run = define.saga<number, { only: string }>("handed");
      const [jobs, runs, options] = [a.queue(Job), a.saga(Run), { signal: stop.signal }];
      const { id } = await (kind === "queue" ? jobs.add(0) : runs.start(0));
      const { done } =
        kind === "queue"
          ? jobs.work(run, options)
          : runs.work(steps(Run).step("only", { run }), options);
      await started.promise;
      const prefix = `${kind === "queue" ? "q" : "saga"}/handed/`;
      const [key, end] = [utf8(`${layer.prefix}${prefix}c`), utf8(`${layer.prefix}${prefix}d`)];
      const [entry] = (await layer.keyspace.call({ kind: "range", key, end })).kvs;
      assert.ok(entry !== undefined);
      const [worker = "", job = ""] = entry.key.slice(key.length).split("/");
      const beat = { prefix, worker, claimMs: 600_000, isLong: true };
      assert.ok((await step(layer, calls.heartbeats, beat)) >= 600_000);
      const reports = [{ job, claim: entry.modRevision, is: "done", value: "handed" } as const];
      await step(layer, calls.handOvers, { prefix, worker, job, reports });
      const result = async (): Promise<unknown> =>
        await (kind === "queue" ? jobs.result(id) : runs.result(id));
      assert.match(JSON.stringify(await result()), /"handed"}/);
      stop.abort();
      mayEnd.resolve("late");
      await done;
      assert.doesNotMatch(JSON.stringify(await result()), /late/);
    });
}
