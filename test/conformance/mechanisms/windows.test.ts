/** Conformance tests for windows, on every backend. */
import assert from "node:assert/strict";
import { prng } from "../../../src/base/prng.ts";
import { define } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { assertEqualsBatch, defineJob, payloadsOf, WINDOWS } from "../../support/windows/job.ts";
import { variants } from "../variants.ts";
import { onVariant } from "./fixture.ts";

for (const variant of variants)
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
    5,
  );
