/** Tests in virtual time the calls that a callback makes for its own lock or key. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Quorate } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";

type Run = (q: Quorate, name: string, work: () => Promise<unknown>) => Promise<unknown>;

const RUNS: Record<string, Run> = {
  "[DLK-5] lock": (q, name, work) => q.lock(name).run(work),
  "[DLK-5] locks": (q, name, work) => q.locks([name, `${name} too`]).run(work),
  "[DLK-5] semaphore": (q, name, work) => q.semaphore(name, { permits: 1 }).run(work),
  "[ONC-23] once": (q, name, work) =>
    q.once("o", { keepMs: 60_000, onUnknown: "rerun" }).run(name, work),
};

for (const [kind, run] of Object.entries(RUNS)) {
  test(`${kind}: a callback that waits for itself gets DEADLOCK, also through another`, async () => {
    await using world = await virtual();
    const { clock, q } = world;
    const inner = () => run(q, "a", () => assert.fail("it has run twice at once"));
    for (const work of [inner, () => run(q, "b", inner)]) {
      const refused = assert.rejects(run(q, "a", work), { code: "DEADLOCK" });
      await clock.runUntil(Promise.race([refused, clock.sleep(5_000).then(() => assert.fail())]));
    }
  });

  test(`${kind}: a call that the callback leaves behind waits for its end`, async () => {
    await using world = await virtual();
    const { clock, q } = world;
    let later: Promise<unknown> | undefined;
    const work = async (): Promise<void> => {
      later = run(q, "a", () => Promise.resolve());
      await clock.sleep(500);
    };
    await clock.runUntil(run(q, "a", work));
    await assert.doesNotReject(clock.runUntil(later ?? assert.fail()));
  });
}

test("[DLK-5] the handler of a worker waits for the lock under which the worker was started", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  const jobs = q.queue("jobs", { keepResultMs: 600_000 });
  await jobs.add(0, { id: "it" });
  void q.lock("a").run(async () => {
    jobs.work(() => q.lock("a").run(() => "ran"));
    await clock.sleep(60_000);
  });
  assert.deepEqual(await clock.runUntil(jobs.result("it")), { ok: true, value: "ran" });
});
