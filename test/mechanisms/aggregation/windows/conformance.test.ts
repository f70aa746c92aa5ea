/** Conformance tests for windows, on every backend. */
import assert from "node:assert/strict";
import { prng } from "../../../../src/base/prng.ts";
import {
  parseDefinition,
  WINDOWS as KIND,
} from "../../../../src/mechanisms/aggregation/windows/definition.ts";
import { open, stage } from "../../../../src/mechanisms/aggregation/windows/procedures.ts";
import { objectOf } from "../../../../src/mechanisms/kit/object/object.ts";
import { define } from "../../../../src/sdk/index.ts";
import { until } from "../../../support/until.ts";
import { assertEqualsBatch, defineJob, payloadsOf, publishAt, WINDOWS } from "./job.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

for (const variant of variants) {
  onVariant(
    "windows",
    variant,
    (test) => {
      for (const window of WINDOWS)
        test(`[WND-1] [WND-5] ${window.type} windows equal a batch model across a hand-over`, async ({
          a,
          b,
        }) => {
          const defined = defineJob(window.type, window, { delayMs: 20 });
          const random = prng(7);
          const publish = (fromMs: number): Promise<unknown> =>
            a.topic(defined.source).publishMany(
              Array.from({ length: 60 }, (_, at) => {
                const timeMs = fromMs + 5 * at + (random.u32() % 150);
                const payload = { key: `key ${random.u32() % 3}`, timeMs, amount: at };
                return { payload, partition: at % 4 };
              }),
            );
          for (const [at, q] of [a, b].entries()) {
            const stop = new AbortController();
            const { done } = q.windows(defined.job).work({ signal: stop.signal });
            await publish(300 * at);
            if (q === b) assert.deepEqual(await a.windows(window.type).flush(), { ok: true });
            else
              await until(
                async () => (await b.windows(window.type).explain()).events === 60,
                () => "60 events",
              );
            stop.abort();
            await done;
          }
          await assertEqualsBatch(b, defined);
          const { events, lag, openKeys } = await b.windows(window.type).explain();
          assert.deepEqual([events, lag, openKeys], [120, 0, 0]);
        });

      test("[WND-5] a page of a commit that was never completed does not count, and its writer is fenced", async ({
        a,
        b,
      }) => {
        const defined = defineJob("staged", { type: "tumbling", sizeMs: 100 });
        await publishAt(a, defined, 10);
        const on = objectOf(a, KIND, "staged");
        const { form, policy } = parseDefinition(defined.job);
        const opened = await on.run(open, { prefix: on.prefix, form, policy, token: 1 });
        assert.ok(opened !== null && opened !== "again");
        const fence = { prefix: on.prefix, token: 1, epoch: opened.epoch, sequence: 1 };
        const staged = { ...fence, number: 0, page: '"0 a"\t[100,[7,7,7]]' };
        await on.run(stage, staged);
        const stop = new AbortController();
        const { done } = b.windows(defined.job).work({ signal: stop.signal });
        await b.windows(defined.job).flush();
        stop.abort();
        await done;
        await assertEqualsBatch(b, defined);
        await assert.rejects(on.run(stage, staged), { code: "STALE_TOKEN" });
      });

      test("[WND-8] [WND-10] states larger than a page are stored, and another worker continues them", async ({
        a,
        b,
      }) => {
        const source = define.topic<{ page: number; user: number }>("visits", { partitions: 1 });
        const job = define.windows("visitors", {
          source,
          window: { type: "tumbling", sizeMs: 10 },
          key: ({ page }) => `page ${page}`,
          time: () => 5,
          delayMs: 0,
          aggregate: ({ distinct }) => ({ users: distinct(({ user }) => user) }),
        });
        const visits = (user: number) =>
          Array.from({ length: 8 }, (_, page) => ({ payload: { page, user } }));
        for (const [user, q] of [a, b].entries()) {
          await q.topic(source).publishMany([...visits(user), ...visits(9)]);
          const stop = new AbortController();
          const { done } = q.windows(job).work({ signal: stop.signal });
          if (q === b) await q.windows(job).flush();
          else
            await until(
              async () => (await q.windows(job).explain()).stateBytes > 150_000,
              () => "the state",
            );
          stop.abort();
          await done;
        }
        const users = (await payloadsOf(a, job.results)).map(({ value }) => value.users);
        assert.deepEqual(users, [3, 3, 3, 3, 3, 3, 3, 3]);
        assert.deepEqual(await a.windows("visitors").delete(), { ok: true });
        assert.deepEqual(await a.explain("visitors", { kind: "windows" }), []);
      });
    },
    6,
  );
}
