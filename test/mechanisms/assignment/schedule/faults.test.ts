/** Tests schedules while servers and workers are killed, paused and partitioned. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { wrapped } from "../../../support/wrapped.ts";
import { schedule } from "../../../../src/mechanisms/assignment/schedule/schedule.ts";
import { simulate, virtual } from "../../../../src/testing/index.ts";

const EVERY_MS = 5_000;

test("[SCH-1] [SCH-2] [SCH-8] every scheduled run happens, in order, while servers and workers fail", async () => {
  await simulate({ runs: 2, faultsMs: 30_000 }, (world) => {
    const report = world.resource("report", { guard: true });
    const times = {
      everyMs: EVERY_MS,
      overlap: "wait",
      misfire: "all",
      retry: { attempts: 100 },
      claimMs: 5_000,
    } as const;
    for (let at = 0; at < world.clients; at++)
      world.process(`worker ${at}`, async ({ q, calm }) => {
        const { done } = q.schedule("report", times).work(
          async (run) => {
            await report.write(run, run.plannedAt.getTime());
            await world.sleep(500);
          },
          { signal: calm },
        );
        await done;
      });
    world.check("each planned time was written, in order", () => {
      const written = report.effects.map(({ value }) => Number(value));
      for (const [at, value] of written.slice(1).entries()) {
        const step = value - (written[at] ?? 0);
        assert.ok(step === 0 || step === EVERY_MS, `${step} ms after the previous time`);
      }
      assert.ok(written.length > 0);
    });
  });
});

test("[SCH-8] a schedule runs although each request takes longer than its interval", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const slow = wrapped(q, (inner) => ({
    run: (...all) => clock.sleep(60).then(() => inner.run(...all)),
  }));
  let runs = 0;
  schedule(slow, "tick", { everyMs: 50 }).work(() => void runs++);
  await clock.advance(5_000);
  assert.ok(runs >= 5, `${runs} runs`);
});

test("[SCH-2] a worker takes over a run although each request takes over a second", async () => {
  await using world = await virtual();
  const [{ q, clock }, dying] = [world, await world.another("dying")];
  const { done } = dying.q.schedule("once", { delayMs: 1 }).work(() => new Promise(() => {}));
  done.catch(() => {});
  await clock.advance(1_000);
  dying.kill();
  const slow = wrapped(q, (inner) => ({
    run: (...all) => clock.sleep(1_100).then(() => inner.run(...all)),
  }));
  const attempts: number[] = [];
  schedule(slow, "once", { delayMs: 1 }).work(({ attempt }) => void attempts.push(attempt));
  await clock.advance(60_000);
  assert.deepEqual(attempts, [2]);
});
