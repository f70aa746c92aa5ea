/** Conformance cases for the heartbeats of a worker. */
import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { keys, workerOf } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import {
  queueSideCalls,
  queueTurns,
} from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import { batcherFor } from "../../../../src/mechanisms/kit/batch.ts";
import type { Test } from "../../fixture.ts";

export function heartbeatCases(test: Test): void {
  test("[OPT-27] a heartbeat extends a worker's time, never shortens it, and revives no worker", async ({
    a,
  }) => {
    const [layer, worker] = [a.commitment, { prefix: "q/heartbeats/", worker: "w" }];
    const key = utf8(layer.prefix + worker.prefix + keys.worker(worker.worker));
    const until = async () =>
      workerOf((await layer.keyspace.call({ kind: "range", key })).kvs[0])?.until;
    const beat = (claimMs: number) =>
      batcherFor(layer, queueSideCalls.heartbeats).call({ ...worker, claimMs }, {});
    const turn = { ...worker, do: "turn", by: "ann", want: 0, reports: [] } as const;
    await batcherFor(layer, queueTurns).call({ ...turn, turn: 1 }, {});
    const first = await until();
    assert.deepEqual([(await beat(1_000)) > 1_000, await until()], [true, first]);
    assert.ok((await beat(600_000)) >= 600_000);
    assert.ok(Number(await until()) > Number(first));
    await batcherFor(layer, queueTurns).call({ ...turn, turn: 2, leaves: true }, {});
    assert.deepEqual([await beat(600_000), await until()], [0, undefined]);
  });
}
