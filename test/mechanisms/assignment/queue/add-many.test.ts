/** Tests the pages of `addMany`, and what it says after an error. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { fail } from "../../../../src/base/errors.ts";
import { queue } from "../../../../src/mechanisms/assignment/queue/queue.ts";
import { protocolHandler } from "../../../../src/protocol/index.ts";
import type { BulkJob } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";
import { slowSchema } from "./slow-schema.ts";

const listOf = (length: number): BulkJob[] => upTo(length).map((payload) => ({ payload }));

test("[QUE-75] an invalid job is named, and no job is added", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j");
  for (const last of [null, { payload: 1n }, { replace: true }, { children: [] }, { to: "ann" }])
    await assert.rejects(jobs.addMany([...listOf(1_001), last as BulkJob]), {
      code: "INVALID",
      outcome: "definite",
      message: /jobs\[1001\]/,
      details: { added: 0, unknown: 0 },
    });
  await assert.rejects(jobs.addMany("ab" as never), { code: "INVALID" });
  assert.deepEqual(await jobs.addMany([]), []);
  assert.equal((await jobs.explain()).added, 0);
});

test("[QUE-76] after a lost reply, the error names the page in doubt, and no later page is sent", async () => {
  await using world = await virtual();
  let calls = 0;
  const timeout = (): Error => fail("TIMEOUT", { object: "", what: "had no reply", remedy: "" });
  const losing = losingReplies(() => ++calls === 2, timeout);
  await assert.rejects(queue(wrapped(world.q, losing), "j").addMany(listOf(700)), {
    outcome: "indefinite",
    message: /the first 200 of 700 jobs were added, and the next 200 may have been/,
    details: { added: 200, unknown: 200 },
  });
  assert.equal((await world.q.queue("j").explain()).ready, 400);
});

for (const code of ["TIMEOUT", "ABORTED"] as const)
  test(`[QUE-76] over HTTP, a tenant learns which jobs were added before ${code}, and no address`, async () => {
    await using world = await virtual();
    let calls = 0;
    const details = code === "TIMEOUT" ? { leaderUrls: "db:1" } : {};
    const error = (): Error =>
      fail(code, { object: "", what: "had no reply", remedy: "", outcome: "indefinite", details });
    const q = wrapped(
      world.q,
      losingReplies(() => ++calls === 2, error),
    );
    const handler = protocolHandler(q, { authorize: () => ({ access: "write", namespace: "t" }) });
    // JSON drops an undefined payload, and `add` accepts that too.
    const body = JSON.stringify({ name: "j", jobs: [{}, ...listOf(699)] });
    const headers = { "content-type": "application/json" };
    const response = await handler.fetch(
      new Request("http://x/v1/queue/addMany", { method: "POST", headers, body }),
    );
    const problem = (await response.json()) as { details?: object };
    assert.deepEqual(problem.details, { added: 200, unknown: 200 });
  });

test("[QUE-76] a job that is too large ends the call. With tx, no job is staged", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j");
  const list = [...listOf(3), { payload: "x".repeat(3_700_000) }, ...listOf(3)];
  await world.transaction((tx) =>
    assert.rejects(jobs.addMany(list, { tx }), { code: "TOO_LARGE" }),
  );
  await assert.rejects(jobs.addMany(list), {
    code: "TOO_LARGE",
    outcome: "indefinite",
    details: { added: 3, unknown: 0 },
  });
  assert.equal((await jobs.explain()).ready, 3);
});

test("[QUE-76] a page adds no job if the backend refuses one of them", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j");
  await jobs.add(0, { id: "damaged" });
  await world.q.commitment.keyspace.call({ kind: "put", key: utf8("q/j/ja1"), value: utf8("?") });
  await assert.rejects(jobs.addMany([...listOf(205), { payload: 0, id: "damaged" }]), {
    code: "LAYOUT",
    details: { added: 200, unknown: 0 },
  });
  assert.equal((await jobs.explain()).added, 201);
});

test("[QUE-75] a list follows earlier calls. With tx, later calls follow it", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("j", { payload: slowSchema((ms) => clock.sleep(ms)) });
  const list = [{ payload: 20 }, { payload: 10 }];
  await clock.runUntil(Promise.all([jobs.add(30), jobs.addMany(list)]));
  await clock.runUntil(
    world.transaction((tx) => Promise.all([jobs.addMany(list, { tx }), jobs.add(0, { tx })])),
  );
  const listed = await take(q.queue("j").list());
  assert.deepEqual(
    listed.map(({ payload }) => payload),
    [30, 20, 10, 20, 10, 0],
  );
});

for (const [limit, options] of [
  ["its queue", { maxWaiting: 1_050 }],
  ["a tenant", { tenant: () => "ann", perTenant: { maxWaiting: 1_050 } }],
] as const)
  test(`[QUE-75] a list that exceeds the maxWaiting of ${limit} adds no page`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("j", options);
    await jobs.addMany(listOf(600));
    await assert.rejects(jobs.addMany(listOf(1_000)), { code: "OVERLOADED", outcome: "definite" });
    assert.equal((await jobs.explain()).ready, 600);
    assert.equal((await jobs.addMany(listOf(450))).length, 450);
  });

test("[QUE-75] a list with ids can be repeated, although it would not fit twice", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { maxWaiting: 1_000 });
  const list = upTo(600).map((payload) => ({ payload, id: `job ${payload}` }));
  await jobs.addMany(list);
  assert.ok((await jobs.addMany(list)).every(({ duplicate }) => duplicate));
});
