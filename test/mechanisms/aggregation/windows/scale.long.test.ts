/** Windows with many open keys (100,000 with `--effort 6`), and with a source of 1,024 partitions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../../../src/base/prng.ts";
import { commit, stage } from "../../../../src/mechanisms/aggregation/windows/procedures.ts";
import { windows } from "../../../../src/mechanisms/aggregation/windows/windows.ts";
import { define } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { isFull } from "../../../support/effort.ts";
import type { ModelEvent } from "./model.ts";
import { assertEqualsBatch, defineJob, publishAt, WINDOWS } from "./job.ts";

const KEYS = isFull ? 100_000 : 25_000;

for (const window of WINDOWS)
  test(`[WND-1] [WND-8] ${window.type} windows with ${KEYS} open keys equal a batch model`, async (t) => {
    await using world = await virtual();
    const { q, clock } = world;
    const defined = defineJob("clicks", window, { delayMs: 100 });
    const random = prng(1);
    const events = Array.from({ length: KEYS + KEYS / 10 }, (_, at) => ({
      payload: { key: `user ${at % KEYS}`, timeMs: 1_000 + (random.u32() % 80), amount: at },
      partition: random.u32() % 4,
    }));
    await clock.runUntil(q.topic(defined.source).publishMany(events));

    let [stop, commits, sentBytes, stopAt] = [new AbortController(), 0, 0, Infinity];
    const counting = wrapped(q, (inner) => ({
      run: async (procedure, args, options) => {
        const reply = await inner.run(procedure, args, options);
        if (![commit.name, stage.name].includes(procedure.name)) return reply;
        sentBytes += JSON.stringify(args).length;
        if (++commits === stopAt) stop.abort();
        return reply;
      },
    }));
    const { done } = windows(counting, defined.job).work({ signal: stop.signal });
    await clock.settle();
    const { openKeys, stateBytes } = await q.windows("clicks").explain();
    assert.equal(openKeys, KEYS);
    t.diagnostic(`${stateBytes} bytes of state after ${commits} commits`);

    sentBytes = 0;
    await publishAt(q, defined, 1_050, [0], "user 7");
    await clock.settle();
    assert.ok(sentBytes > 0 && sentBytes < 2_000, `one event wrote ${sentBytes} bytes`);

    // All windows become due at once. The worker stops in the middle, and another continues.
    stopAt = commits + 20;
    await publishAt(q, defined, 5_000);
    await clock.runUntil(done);
    const { results } = await q.windows("clicks").explain();
    assert.ok(results > 0 && results < KEYS, `${results} results`);
    q.windows(defined.job).work();
    await clock.runUntil(q.windows("clicks").flush());
    await clock.settle();
    await assertEqualsBatch(q, defined);
    assert.deepEqual((await q.kv.range({ prefix: "windows/clicks/p/" })).entries, []);
  });

test("[WND-1] a source of 1,024 partitions equals a batch model", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const source = define.topic<ModelEvent>("clicks", { partitions: 1_024 });
  const defined = defineJob("clicks", { type: "tumbling", sizeMs: 100 }, { source });
  const all = Array.from({ length: 1_024 }, (_, partition) => partition);
  for (const timeMs of [10, 250, 20]) await clock.runUntil(publishAt(q, defined, timeMs, all));
  q.windows(defined.job).work();
  await clock.runUntil(q.windows(defined.job).flush());
  await assertEqualsBatch(q, defined);
});
