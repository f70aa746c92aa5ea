/** Tests the order of calls that are not awaited, when their schemas take time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";
import { take } from "../../../support/shorthands.ts";
import { slowSchema } from "./slow-schema.ts";

for (const kind of ["queue", "outbox"] as const)
  for (const isInTx of [false, true])
    test(`[QUE-74] the ${kind} keeps the order of the calls ${isInTx ? "with" : "without"} tx`, async () => {
      await using world = await virtual();
      const { q, clock } = world;
      const typed = { payload: slowSchema((ms) => clock.sleep(ms)) };
      const add = (ms: number, options: object): Promise<unknown> => {
        // One handle has no schema.
        const policy = ms === 1 ? {} : typed;
        return kind === "queue"
          ? q.queue<number>("j", policy).add(ms, options)
          : q.outbox<number>("j", policy).publish(ms, options);
      };
      const addAll = (options: object): Promise<unknown> =>
        Promise.allSettled([30, -1, 20, 1, 0].map((ms) => add(ms, options)));
      await clock.runUntil(isInTx ? world.transaction((tx) => addAll({ tx })) : addAll({}));
      const listed = await take((kind === "queue" ? q.queue("j") : q.outbox("j")).list());
      assert.deepEqual(
        listed.map(({ payload }) => payload),
        [30, 20, 1, 0],
      );
    });

test("[QUE-74] a call gives up on a slow schema, and later calls go on", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { payload: slowSchema((ms) => world.clock.sleep(ms)) });
  const stop = new AbortController();
  const ends = Promise.all([
    assert.rejects(jobs.add(60_000, { timeoutMs: 500 }), { code: "TIMEOUT", outcome: "definite" }),
    assert.rejects(jobs.add(1, { signal: stop.signal }), { code: "ABORTED", outcome: "definite" }),
    jobs.add(2),
  ]);
  stop.abort();
  await world.clock.runUntil(ends, { withinMs: 1_000 });
  await world.clock.advance(60_000);
  assert.equal((await jobs.explain()).ready, 1);
});

test("[QUE-8] in a backlog, a delayed job joins the order of its key when its delay ends", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { key: () => "k" });
  await jobs.add("first");
  await jobs.add("delayed", { delayMs: 1_000 });
  await jobs.add("during the delay");
  await world.clock.advance(2_000);
  await jobs.add("after the delay");
  const ran: string[] = [];
  jobs.work(({ payload }) => void ran.push(payload));
  await world.clock.advance(1_000);
  assert.deepEqual(ran, ["first", "during the delay", "delayed", "after the delay"]);
});
