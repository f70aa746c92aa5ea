/** Tests of runs that are corrected on their way: by a second signal, an operator or a deployment. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { z } from "zod";
import { define, JobError, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { virtualSagas } from "./virtual-sagas.ts";

const Order = define.saga("order", { retry: { attempts: 1 }, claimMs: 10_000 });
const Typed = define.saga("order", { signals: { go: z.number() } });
const nothing = { run: (): void => {} };
const quiet = { onError: (): void => {} };
const accepted = { ok: true, duplicate: false };

for (const [isLast, hasFailed] of [
  [true, false],
  [true, true],
  [false, true],
])
  test(`[SAG-14] a refused signal ${isLast ? "at the end" : "before a step"} can be replaced ${hasFailed ? "when the run needs attention" : "at once"}`, async () => {
    await using world = await virtual();
    const [{ q, clock }, unchecked] = [world, world.q.saga("order")];
    const list = steps(Typed).pivot("pay", nothing).signal("go");
    const process = await world.another("worker");
    process.q.saga(Typed).work(isLast ? list : list.step("use", nothing), quiet);
    const run = await unchecked.start(null);
    await unchecked.signal(run.id, "go", "one");
    await clock.advance(100);
    if (hasFailed) {
      // The pause saves an hour of refusals.
      process.pause(3_600_000);
      await clock.advance(3_660_000);
    }
    assert.equal((await unchecked.get(run.id))?.state, hasFailed ? "needs-attention" : "running");
    assert.deepEqual(await unchecked.signal(run.id, "go", 1), accepted);
    assert.equal((await unchecked.signal(run.id, "go", 2)).ok, false);
    assert.deepEqual(await clock.runUntil(q.saga(Typed).result(run.id)), {
      ok: true,
      results: { go: 1 },
    });
    assert.equal((await unchecked.signal(run.id, "go", 2)).ok, false);
  });

test("[SAG-14] a sender replaces an early signal only if its schema refuses that one", async () => {
  await using world = await virtual();
  const orders = world.q.saga(Typed);
  const run = await orders.start(null);
  await world.q.saga("order").signal(run.id, "go", "one");
  assert.deepEqual(await orders.signal(run.id, "go", 1), accepted);
  assert.equal((await orders.signal(run.id, "go", 2)).ok, false);
  orders.work(steps(Typed).signal("go"));
  assert.deepEqual(await world.clock.runUntil(run.result()), { ok: true, results: { go: 1 } });
});

test("[SAG-9] a step that was done by hand is compensated, although no worker has run it", async () => {
  await using world = await virtual();
  const [{ clock }, orders] = [world, world.q.saga(Order)];
  const undone: unknown[] = [];
  const list = steps(Order)
    .pivot("pay", nothing)
    .step("book", {
      ...nothing,
      when: () => assert.fail("bug"),
      compensate: ({ result }) => undone.push(result),
    })
    .step("mail", { run: (): void => assert.fail("down") });
  orders.work(list, quiet);
  const run = await orders.start(null);
  await clock.runUntil(run.result());
  await orders.skip(run.id, "book", { result: "by hand" });
  await clock.runUntil(run.result());
  await orders.compensate(run.id);
  await clock.runUntil(run.result());
  assert.deepEqual(undone, ["by hand"]);
});

test("[SAG-8] an open run cannot compensate after a step that a newer worker has run as its pivot", async () => {
  await using world = await virtual();
  const [{ clock }, orders, stop] = [world, world.q.saga(Order), new AbortController()];
  const first = steps(Order).signal("paid");
  const old = orders.work(first.step("ship", nothing).signal("arrived"), { signal: stop.signal });
  const { id } = await orders.start(null);
  await clock.advance(100);
  stop.abort();
  await clock.runUntil(old.done);
  orders.work(first.pivot("ship", nothing).signal("arrived"));
  await orders.signal(id, "paid", true);
  await clock.advance(100);
  const cancelled = await orders.cancel(id);
  assert.equal(cancelled.ok || cancelled.reason, "pivot");
});

for (const [began, end] of [
  ["the pivot", "rejects"],
  ["the pivot", "throws"],
  ["a plain step", "rejects"],
])
  test(`[SAG-2] a step that began as ${began} is compensated if it ${end} in a worker that has a compensation`, async () => {
    await using world = await virtual();
    const [{ q, clock }, orders, old] = [world, world.q.saga(Order), await world.another("old")];
    let refunds = 0;
    const run = (): void => {
      throw end === "rejects" ? new JobError("half done", { retry: false }) : new Error("down");
    };
    const plain = steps(Order)
      .signal("go")
      .step("charge", { run, compensate: () => refunds++ });
    old.q
      .saga(Order)
      .work(began === "the pivot" ? steps(Order).signal("go").pivot("charge", { run }) : plain);
    const { id } = await orders.start(null);
    await clock.advance(100);
    await clock.runUntil(old.q.close());
    // This worker claims the step as its pivot, and refuses it.
    q.saga(Typed).work(steps(Typed).signal("go").pivot("charge", nothing), quiet);
    await orders.signal(id, "go", "one");
    await clock.advance(100);
    orders.work(plain, quiet);
    await clock.runUntil(orders.result(id));
    assert.equal((await orders.compensate(id)).ok, end === "throws");
    await clock.runUntil(orders.result(id));
    assert.deepEqual([(await orders.get(id))?.state, refunds], ["compensated", 1]);
  });

test("[SAG-14] a schema that throws replaces no signal", async () => {
  await using world = await virtual();
  const validate = (value: unknown) => (value === 1 ? assert.fail("no lookup") : { value });
  const go = { "~standard": { version: 1, vendor: "test", validate } } as const;
  const { id } = await world.q.saga(Typed).start(null);
  await world.q.saga(Typed).signal(id, "go", 1);
  await assert.rejects(world.q.saga("order", { signals: { go } }).signal(id, "go", 2), /no lookup/);
});

for (const hasLostClaim of [false, true])
  test(`[SAG-14] a signal stays while a condition reads it${hasLostClaim ? ", also after its claim" : ""}`, async () => {
    await using world = await virtual();
    const [{ q, clock }, process] = [world, await world.another("worker")];
    const when = (): Promise<boolean> => clock.sleep(1_000).then(() => false);
    process.q.saga(Order).work(
      steps(Order)
        .signal("go")
        .step("review", { ...nothing, when }),
    );
    const run = await q.saga(Order).start(null);
    await q.saga(Order).signal(run.id, "go", "one");
    await clock.advance(100);
    if (hasLostClaim) {
      process.pause(20_000);
      await clock.advance(15_000);
    }
    assert.equal((await q.saga(Typed).signal(run.id, "go", 2)).ok, false);
    assert.deepEqual(await clock.runUntil(run.result()), { ok: true, results: { go: "one" } });
  });

test("[SAG-14] a valid signal stays if the run is stuck for another reason", async () => {
  await using world = await virtual();
  const [{ clock }, orders] = [world, world.q.saga(Typed)];
  const use = { ...nothing, when: () => assert.fail("bug") };
  orders.work(steps(Typed).pivot("pay", nothing).signal("go").step("use", use), quiet);
  const run = await orders.start(null);
  await orders.signal(run.id, "go", 1);
  await clock.runUntil(run.result());
  assert.equal((await orders.signal(run.id, "go", 2)).ok, false);
});

/** Returns a run whose step `pay` the workers refuse because of an invalid signal. No worker is left. */
async function withRefusedStep(kind: "pivot" | "step") {
  const world = await virtualSagas();
  const options = { signals: { go: z.number() }, results: { pay: z.string() } };
  const [saga, unchecked] = [world.make("s", options), world.q.saga("s")];
  const first = saga.steps.step("a", world.logged).signal("go");
  const compensate = ({ result }: { result?: unknown }) => world.log.push(`undo ${String(result)}`);
  const list =
    kind === "pivot" ? first.pivot("pay", nothing) : first.step("pay", { ...nothing, compensate });
  const stop = saga.work(list);
  await saga.start();
  await unchecked.signal("1", "go", "one");
  await saga.get();
  await stop();
  /** Starts a worker whose schema accepts the signal. */
  const workUnchecked = () => {
    const other = world.make("s", { retry: { attempts: 1 }, results: options.results });
    other.work(other.steps.step("a", world.logged).step("pay", { ...nothing, compensate }));
  };
  return { ...world, saga, unchecked, list, workUnchecked };
}

for (const [result, state] of [
  ["by hand", "done"],
  [7, "needs-attention"],
])
  test(`[SAG-9] a pivot that was skipped with the result ${result} never lets the run compensate`, async () => {
    await using world = await withRefusedStep("pivot");
    const { saga, unchecked } = world;
    await unchecked.skip("1", "pay", { result });
    const cancelled = await unchecked.cancel("1");
    assert.equal(cancelled.ok || cancelled.reason, "pivot");
    saga.work(world.list);
    assert.deepEqual([await saga.state(), world.log], [state, ["a"]]);
  });

for (const [result, undone] of [
  ["by hand", "undo by hand"],
  [7, "undo undefined"],
])
  test(`[SAG-9] a step is compensated if the run compensates before a worker checks its result ${result}`, async () => {
    await using world = await withRefusedStep("step");
    await world.unchecked.skip("1", "pay", { result });
    await world.unchecked.cancel("1");
    world.workUnchecked();
    assert.equal(await world.saga.state(), "compensated");
    assert.deepEqual(world.log, ["a", undone, "undo a"]);
  });

for (const end of ["stops", "is killed"])
  test(`[WRK-8] the hour of refusals starts again if a worker runs the step and ${end}`, async () => {
    await using world = await virtual();
    const [{ clock }, orders, stop] = [world, world.q.saga("order"), new AbortController()];
    const [strict, lax] = [await world.another("strict"), await world.another("lax")];
    strict.q.saga(Typed).work(steps(Typed).signal("go").step("use", nothing), quiet);
    const { id } = await orders.start(null);
    await orders.signal(id, "go", "one");
    await clock.advance(100);
    strict.pause(3_700_000);
    const run = ({ signal }: { signal: AbortSignal }) =>
      once(signal, "abort").then(() => signal.throwIfAborted());
    const use = { run, timeoutMs: 7_200_000 };
    const options = { ...quiet, signal: stop.signal, drainMs: 10 };
    lax.q.saga(Order).work(steps(Order).signal("go").step("use", use), options);
    await clock.advance(6_000);
    if (end === "stops") stop.abort();
    await clock.advance(100);
    lax.kill();
    await clock.advance(3_760_000);
    assert.match((await orders.get(id))?.why ?? "", /step use waits for another worker/);
  });

test("[SAG-64] skip ends a sleep after the pivot", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  const list = saga.steps.pivot("pay", nothing).sleep("wait", { delayMs: 1e11 });
  saga.work(list.step("mail", world.logged));
  await saga.start();
  assert.deepEqual(await saga.runs.skip("1", "wait"), accepted);
  assert.deepEqual([await saga.state(), world.log], ["done", ["mail"]]);
});

for (const attemptMs of [0, 1_000])
  test(`[SAG-64] skip ends a loop whose round ${attemptMs ? "runs and then fails" : "waits for a retry"}`, async () => {
    await using world = await virtualSagas();
    const [{ clock, log }, saga] = [world, world.make("s")];
    const run = () => clock.sleep(attemptMs).then(() => (log.push("poll"), assert.fail("404")));
    const retry = { attempts: 10_000, minMs: 5_000 };
    saga.work(saga.steps.pivot("pay", nothing).repeat("poll", { run, retry, until: () => false }));
    await saga.start();
    assert.deepEqual(await saga.runs.skip("1", "poll"), accepted);
    await clock.advance(1_000);
    assert.deepEqual([await saga.state(), log], ["done", ["poll"]]);
  });

test("[SAG-64] a last round that succeeds after a skip keeps its result", async () => {
  await using world = await virtualSagas();
  const [{ clock }, saga] = [world, world.make("s")];
  const run = () => clock.sleep(1_000).then(() => "paid");
  saga.work(saga.steps.pivot("pay", nothing).repeat("poll", { run, until: () => true }));
  await saga.start();
  await saga.runs.skip("1", "poll", { result: "unpaid" });
  const results = { poll: "paid" };
  assert.deepEqual(await clock.runUntil(saga.runs.result("1")), { ok: true, results });
});

for (const call of ["signal", "skip"])
  test(`[SAG-14] ${call} waits for a worker that checks a refused signal again`, async () => {
    await using world = await virtual();
    const [{ q, clock }, unchecked] = [world, world.q.saga("order")];
    let checks = 0;
    const validate = async (value: unknown) => {
      checks++;
      await clock.sleep(300);
      return value === 1 ? { value } : { issues: [{ message: "not 1" }] };
    };
    const go = { "~standard": { version: 1, vendor: "test", validate } } as const;
    const Slow = define.saga("order", { signals: { go } });
    q.saga(Slow).work(steps(Slow).signal("go").step("use", nothing), quiet);
    const { id } = await unchecked.start(null);
    await unchecked.signal(id, "go", "one");
    await clock.advance(1_000);
    const isChecked = (count: number): boolean => checks > count;
    for (const before = checks; !isChecked(before);) await clock.advance(100);
    const sent = call === "signal" ? unchecked.signal(id, "go", 1) : unchecked.skip(id, "use");
    assert.deepEqual(await clock.runUntil<unknown>(sent), accepted);
    assert.equal((await clock.runUntil(unchecked.result(id))).ok, true);
  });

test("[SAG-11] a signal counts after 64 early ones that no step takes", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  await saga.start();
  for (let at = 0; at < 64; at++) await saga.runs.signal("1", `other${at}`, 1);
  saga.work(saga.steps.signal("first").signal("second"));
  await saga.get();
  for (const name of ["second", "first"])
    assert.deepEqual(await saga.runs.signal("1", name, 1), accepted);
  assert.equal(await saga.state(), "done");
});

test("[SAG-14] cancel waits for a worker that checks a refused pivot again", async () => {
  await using world = await virtual();
  const [{ q, clock }, unchecked] = [world, world.q.saga("order")];
  let checks = 0;
  const validate = async (value: unknown) => {
    checks++;
    await clock.sleep(200);
    return value === 1 ? { value } : { issues: [{ message: "not 1" }] };
  };
  const input = { "~standard": { version: 1, vendor: "test", validate } } as const;
  const Slow = define.saga("order", { input });
  q.saga(Slow).work(steps(Slow).pivot("pay", nothing), quiet);
  const { id } = await unchecked.start(null);
  const isCheckedAgain = (): boolean => checks > 1;
  while (!isCheckedAgain()) await clock.advance(50);
  assert.deepEqual(await clock.runUntil(unchecked.cancel(id)), accepted);
});
