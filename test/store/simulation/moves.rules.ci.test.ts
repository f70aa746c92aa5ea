/** Tests that the phase of a move survives leader changes and restarts, in simulated time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import type { MoveResponse, MoveStep } from "../../../src/contract/move.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import { FaultFreeCluster, must } from "../../support/cluster/fault-free.ts";
import type { Node } from "../../support/cluster/node.ts";

async function send(run: FaultFreeCluster, request: Request): Promise<Reply> {
  for (;;) {
    await run.until("a leader is elected", () => run.leader() !== undefined);
    const reply = await run.send(must(run.leader()?.driver), request);
    if (reply.ok || reply.failure.retry !== "now") return reply;
    await run.pass(5);
  }
}

async function move(run: FaultFreeCluster, step: MoveStep): Promise<MoveResponse> {
  const reply = await send(run, { kind: "move", step });
  assert.ok(reply.ok, JSON.stringify(reply.ok || reply.failure));
  return reply.response as MoveResponse;
}

test("[MOVE-8] each phase survives a new leader and a power cut, and leases do not expire", async () => {
  for (const snapshotLogBytes of [1 << 20, 1 << 10]) {
    const run = new FaultFreeCluster({ shape: { tailBytes: 1, snapshotLogBytes } });
    await run.waitForLeader();
    await run.pass(500);
    const value = utf8("v".repeat(2_000));
    const kvs = [
      { key: utf8("a"), value, createRevision: 2, modRevision: 5, version: 3, lease: 9n },
    ];
    const leases = [{ id: 9n, ttlMs: 2_000 }];
    const [id, other] = ["in", "other:"];
    const steps: readonly (readonly [MoveStep, isServing: boolean])[] = [
      [{ kind: "begin", id, other, revision: 5, tokenBase: 1_000 }, false],
      [{ kind: "load", id, kvs, leases }, false],
      [{ kind: "open", id, keys: 1 }, true],
      [{ kind: "close", id: "first", other }, false],
      [{ kind: "reopen", id: "first" }, true],
      [{ kind: "close", id: "second", other }, false],
      [{ kind: "finish", id: "second" }, false],
    ];
    for (const [step, isServing] of steps) {
      const done = await move(run, step);
      if (step.kind === "load" || step.kind === "finish") await run.pass(2_500);
      for (const nodes of [[run.leader() as Node], run.nodes]) {
        for (const node of nodes) node.crash();
        if (nodes.length === 1) await move(run, { kind: "show" });
        for (const node of nodes) node.start();
        assert.deepEqual(await move(run, { kind: "show" }), done);
        const reply = await send(run, { kind: "leaseKeepAlive", id: 9n });
        assert.equal(reply.ok || reply.failure.code, isServing || "MOVED");
      }
    }
    const page = await move(run, { kind: "read", after: utf8("") });
    assert.deepEqual([page.kvs, page.leases, page.tokenBase], [kvs, leases, 1_000]);
    await run.until("the members converge", () => run.hasConverged());
    await run.checkSameState();
  }
});
