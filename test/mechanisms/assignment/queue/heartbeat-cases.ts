/** Conformance cases for the heartbeats of a worker. */
import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { CommitmentLayer } from "../../../../src/contract/layer.ts";
import { sagaHeartbeats } from "../../../../src/mechanisms/agreement/saga/procedures.ts";
import { keys, workerOf } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import {
  queueHeartbeats,
  queueTurns,
} from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import { type BatchProcedure, unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import { define, steps } from "../../../../src/sdk/index.ts";
import type { Test } from "../../fixture.ts";

async function step<S, R>(layer: CommitmentLayer, procedure: BatchProcedure<S, R>, given: S) {
  const { result } = await layer.keyspace.run(procedure, [given], { prefix: layer.prefix });
  return unwrapStep(result[0]);
}

export function heartbeatCases(test: Test): void {
  test("[WRK-24] a heartbeat extends a worker's time, never shortens it, and revives no worker", async ({
    a,
  }) => {
    const [layer, worker] = [a.commitment, { prefix: "q/heartbeats/", worker: "w" }];
    const key = utf8(layer.prefix + worker.prefix + keys.worker(worker.worker));
    const until = async () =>
      workerOf((await layer.keyspace.call({ kind: "range", key })).kvs[0])?.until;
    const beat = (claimMs: number) => step(layer, queueHeartbeats, { ...worker, claimMs });
    const turn = { ...worker, do: "turn", by: "ann", want: 0, reports: [] } as const;
    await step(layer, queueTurns, { ...turn, turn: 1 });
    const first = await until();
    assert.deepEqual([await beat(1_000), await until()], [true, first]);
    assert.ok(await beat(600_000));
    assert.ok(Number(await until()) > Number(first));
    await step(layer, queueTurns, { ...turn, turn: 2, leaves: true });
    assert.deepEqual([await beat(600_000), await until()], [false, undefined]);
  });

  test("[WRK-24] a saga's heartbeat finds its worker only while that is registered", async ({
    a,
  }) => {
    const layer = a.commitment;
    const stop = new AbortController();
    const started = Promise.withResolvers<void>();
    const Run = define.saga<number, { only: void }>("heartbeats");
    await a.saga(Run).start(0);
    const list = steps(Run).step("only", { run: () => started.resolve() });
    const { done } = a.saga(Run).work(list, { signal: stop.signal });
    await started.promise;
    const prefix = "saga/heartbeats/";
    const key = utf8(`${layer.prefix}${prefix}w`);
    const end = utf8(`${layer.prefix}${prefix}x`);
    const [record] = (await layer.keyspace.call({ kind: "range", key, end })).kvs;
    const beat = { prefix, worker: record?.key.slice(key.length) ?? "", claimMs: 600_000 };
    assert.equal(await step(layer, sagaHeartbeats, beat), true);
    stop.abort();
    await done;
    assert.equal(await step(layer, sagaHeartbeats, beat), false);
  });
}
