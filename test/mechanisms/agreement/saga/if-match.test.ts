/** A decision with `ifMatch` applies only to the failure that the caller has seen. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, define, JobError, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take } from "../../../support/shorthands.ts";

test("[SAG-9] ifMatch keeps the skip of a failed step from skipping its compensation", async () => {
  await using q = await connect("memory:", { logger: { warn: () => {} } });
  const Order = define.saga("order");
  const runs = q.saga(Order);
  const fail = (): never => {
    throw new JobError("down", { retry: false });
  };
  await runs.start(null, { id: "a" });
  const healthy = (await runs.get("a"))?.etag;
  runs.work(
    steps(Order)
      .pivot("charge", { run: () => {} })
      .step("pack", { run: fail, compensate: fail }),
  );
  await runs.result("a");
  const seen = (await runs.get("a"))?.etag;
  assert.equal((await runs.compensate("a", { ifMatch: seen })).ok, true);
  await runs.result("a");
  for (const ifMatch of [healthy, seen]) {
    const late = await runs.skip("a", "pack", { ifMatch });
    assert.equal(!late.ok && late.reason, "changed");
  }
  const run = await runs.get("a");
  assert.equal(run?.steps[1]?.state, "compensation-failed");
  assert.equal((await runs.skip("a", "pack", { ifMatch: run.etag })).ok, true);
});

test("[SAG-9] ifMatch tells the failures of a child apart while its sibling runs", async () => {
  await using world = await virtual();
  const [{ q, clock }, quiet] = [world, { onError: () => {} }];
  const [Child, Parent] = [define.saga<number>("child"), define.saga("parent")];
  let broken = "a";
  const step = (name: string) => ({
    run: () => {
      if (broken === name) throw new JobError("down", { retry: false });
    },
  });
  q.saga(Child).work(
    steps(Child)
      .pivot("p", { run: ({ input }) => (input === 2 ? clock.sleep(20_000) : undefined) })
      .step("a", step("a"))
      .step("b", step("b")),
    { ...quiet, concurrency: 4 },
  );
  const runs = q.saga(Parent);
  runs.work(
    steps(Parent).each("all", {
      saga: Child,
      items: () => [1, 2],
      input: ({ item }) => item,
      concurrency: 2,
    }),
    quiet,
  );
  await runs.start(null, { id: "r" });
  await clock.advance(2_000);
  const ifMatch = (await take(runs.list()))[0]?.etag;
  broken = "b";
  assert.equal((await runs.retry("r", { ifMatch })).ok, true);
  await clock.advance(2_000);
  for (const late of [await runs.compensate("r", { ifMatch }), await runs.cancel("r", { ifMatch })])
    assert.equal(late.ok || late.reason, "changed");
  const stuck = { ifMatch: (await runs.get("r"))?.etag };
  broken = "";
  assert.equal((await runs.retry("r", stuck)).ok, true);
  await clock.advance(2_000);
  const cancelled = await runs.cancel("r", stuck);
  assert.equal(cancelled.ok || cancelled.reason, "changed");
  await clock.advance(30_000);
});

test("[SAG-9] ifMatch tells refused steps apart, and lets a signal or a repeated skip pass", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Order = define.saga("order", { signals: { first: z.literal(1), second: z.literal(1) } });
  const run = (): void => {};
  const plan = steps(Order).signal("first").step("b", { run }).signal("second").step("c", { run });
  q.saga(Order).work(plan, { onError: () => {} });
  const runs = q.saga("order");
  await runs.start(null, { id: "r" });
  const signal = async (name: string, value: number, ifMatch?: string) => {
    assert.equal((await runs.signal("r", name, value, { ifMatch })).ok, true);
    await clock.advance(2_000);
    return (await runs.get("r"))?.etag;
  };
  const healthy = (await runs.get("r"))?.etag;
  const seen = await signal("first", 0);
  await q.saga(Order).signal("r", "first", 1);
  await clock.advance(5_000);
  const ifMatch = await signal("second", 0, healthy);
  const late = await runs.compensate("r", { ifMatch: seen });
  assert.equal(late.ok || late.reason, "changed");
  for (const duplicate of [false, true])
    assert.deepEqual(await runs.skip("r", "c", { ifMatch }), { ok: true, duplicate });
  const other = await runs.skip("r", "c", { ifMatch, result: "another" });
  assert.equal(other.ok || other.reason, "changed");
});

test("[SAG-9] ifMatch notices an item that fails beside a refused one", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Order = define.saga("order");
  const runs = q.saga(Order);
  const head = () => steps(Order).pivot("p", { run: () => {} });
  const stop = new AbortController();
  const run = async (): Promise<never> => {
    await clock.sleep(20_000);
    throw new JobError("down", { retry: false });
  };
  const options = { onError: () => {}, concurrency: 1 };
  runs.work(head().each("all", { items: () => [1, 2], run }), { ...options, signal: stop.signal });
  await runs.start(null, { id: "r" });
  await clock.advance(1_000);
  stop.abort();
  // This worker has no code for the second item.
  runs.work(head(), options);
  await clock.advance(10_000);
  const ifMatch = (await runs.get("r"))?.etag;
  await clock.advance(15_000);
  const late = await clock.runUntil(runs.skip("r", "all", { ifMatch }));
  assert.equal(late.ok || late.reason, "changed");
});

test("[SAG-9] ifMatch keeps a correction of an item from overwriting another one", async () => {
  await using world = await virtual();
  const [{ q, clock }, stop] = [world, new AbortController()];
  const Order = define.saga("order", { results: { all: z.array(z.string()) } });
  const plan = steps(Order)
    .pivot("p", { run: () => {} })
    .each("all", { items: () => [1], run: () => 7 as never });
  q.saga(Order).work(plan, { onError: () => {}, signal: stop.signal });
  const runs = q.saga("order");
  await runs.start(null, { id: "r" });
  await clock.advance(1_000);
  stop.abort();
  await clock.advance(1_000);
  const ifMatch = (await runs.get("r"))?.etag;
  assert.equal((await runs.skip("r", "all", { item: 0, result: "first", ifMatch })).ok, true);
  const late = await runs.skip("r", "all", { item: 0, result: "second", ifMatch });
  assert.equal(late.ok || late.reason, "changed");
});

for (const roundMs of [100, 60_000])
  test(`[SAG-9] ifMatch spares a refused loop that has recovered, with rounds of ${roundMs} ms`, async () => {
    await using world = await virtual();
    const [{ q, clock }, Import] = [world, define.saga("import")];
    const runs = q.saga(Import);
    const head = () =>
      steps(Import)
        .pivot("p", { run: () => {} })
        .signal("go");
    const good = head().repeat("pages", { run: () => clock.sleep(roundMs), until: () => false });
    let stop = new AbortController();
    const deploy = async (plan: Parameters<typeof runs.work>[0]): Promise<void> => {
      stop.abort();
      await clock.advance(1_000);
      stop = new AbortController();
      runs.work(plan, { onError: () => {}, signal: stop.signal });
      await clock.advance(5_000);
    };
    await runs.start(null, { id: "r" });
    await deploy(good);
    await deploy(head());
    await runs.signal("r", "go", null);
    await clock.advance(2_000);
    const seen = await runs.get("r");
    assert.match(seen?.why ?? "", /waits for another worker/);
    await deploy(good);
    const ifMatch = seen?.etag;
    const calls = [runs.skip("r", "pages", { ifMatch }), runs.cancel("r", { ifMatch })];
    await clock.advance(10_000);
    for (const late of await Promise.all(calls)) assert.equal(late.ok || late.reason, "changed");
    assert.equal(
      (await runs.skip("r", "pages", { ifMatch: (await runs.get("r"))?.etag })).ok,
      true,
    );
    await clock.advance(70_000);
  });

test("[SAG-9] ifMatch tells a run that has not begun from one that has ended", async () => {
  await using q = await connect("memory:");
  const Order = define.saga("order");
  const runs = q.saga(Order);
  await runs.start(null, { id: "r" });
  const ifMatch = (await runs.get("r"))?.etag;
  runs.work(steps(Order).pivot("charge", { run: () => {} }));
  await runs.result("r");
  const late = await runs.delete("r", { ifMatch });
  assert.equal(late.ok || late.reason, "changed");
  assert.equal((await runs.delete("r", { ifMatch: (await runs.get("r"))?.etag })).ok, true);
});

test("[SAG-9] ifMatch tells two refusals of a step apart if it has run in between", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [Old, New] = [define.saga("order", { input: z.never() }), define.saga("order")];
  const runs = q.saga(New);
  let charges = 0;
  const charge = (): never => {
    throw new Error(`the reply to charge ${++charges} is lost`);
  };
  const workUntil = async (definition: typeof New, isDone: (why: string) => boolean) => {
    const stop = new AbortController();
    const plan = steps(definition).signal("go").pivot("pay", { run: charge });
    q.saga(definition).work(plan, { onError: () => {}, signal: stop.signal });
    while (!isDone((await runs.get("r"))?.why ?? "")) await clock.advance(50);
    stop.abort();
    await clock.advance(100);
    return (await runs.get("r"))?.etag;
  };
  const refuse = () => workUntil(Old as never, (why) => why.includes("another worker"));
  await runs.start(1, { id: "r" });
  await workUntil(New, (why) => why.includes("the signal go"));
  await runs.signal("r", "go", null);
  const ifMatch = await refuse();
  await workUntil(New, () => charges > 0);
  await refuse();
  const late = await runs.compensate("r", { ifMatch });
  assert.equal(late.ok || late.reason, "changed");
});

test("[SAG-9] ifMatch notices the final failure of a child, and the repair of one of two", async () => {
  await using world = await virtual();
  const [{ q, clock }, quiet] = [world, { onError: () => {}, concurrency: 4 }];
  const [Child, Parent] = [define.saga<number>("child"), define.saga("parent")];
  const fail = (): never => {
    throw new JobError("down", { retry: false });
  };
  // Children 0 and 1 get stuck, 2 fails for good after 5 s, and 3 goes on for 20 s.
  const first = async ({ input }: { input: number }): Promise<void> => {
    if (input > 1) await clock.sleep(input === 2 ? 5_000 : 20_000).then(fail);
  };
  q.saga(Child).work(
    steps(Child)
      .step("a", { run: first })
      .pivot("p", { run: () => {} })
      .step("b", { run: fail }),
    quiet,
  );
  const runs = q.saga(Parent);
  const all = { saga: Child, items: () => [0, 1, 2, 3], concurrency: 4 };
  runs.work(
    steps(Parent)
      .pivot("p", { run: () => {} })
      .each("all", { ...all, input: ({ item }) => item }),
    quiet,
  );
  await runs.start(null, { id: "r" });
  await clock.advance(2_000);
  const repair = async (): Promise<void> => {
    const [stuck] = await take(q.saga(Child).list({ state: "needs-attention" }));
    await q.saga(Child).skip(stuck?.id ?? "", "b");
  };
  for (const change of [repair, () => clock.advance(5_000)]) {
    const ifMatch = (await runs.get("r"))?.etag;
    await change();
    await clock.advance(500);
    const late = await runs.skip("r", "all", { ifMatch });
    assert.equal(late.ok || late.reason, "changed");
  }
  await clock.advance(30_000);
});

test("[SAG-9] ifMatch ignores collected failures, and notices the partial repair of a child", async () => {
  await using world = await virtual();
  const [{ q, clock }, quiet] = [world, { onError: () => {}, concurrency: 4 }];
  const [Child, Parent] = [define.saga<number>("child"), define.saga("parent")];
  const fail = (): never => {
    throw new JobError("down", { retry: false });
  };
  // Child 0 gets stuck. The others fail for good, 5 s apart.
  const first = async ({ input }: { input: number }): Promise<void> => {
    if (input > 0) await clock.sleep(input * 5_000).then(fail);
  };
  q.saga(Child).work(
    steps(Child)
      .step("a", { run: first })
      .pivot("p", { run: () => {} })
      .parallel({ x: { run: fail }, y: { run: fail } }),
    quiet,
  );
  const runs = q.saga(Parent);
  const all = {
    saga: Child,
    items: () => [0, 1, 2],
    concurrency: 3,
    onFailure: "collect" as const,
  };
  runs.work(
    steps(Parent)
      .pivot("p", { run: () => {} })
      .each("all", { ...all, input: ({ item }) => item }),
    quiet,
  );
  await runs.start(null, { id: "r" });
  await clock.advance(2_000);
  const seen = { ifMatch: (await runs.get("r"))?.etag };
  await clock.advance(5_000);
  assert.equal((await runs.retry("r", seen)).ok, true);
  await clock.advance(10_000);
  const ifMatch = (await runs.get("r"))?.etag;
  const [stuck] = await take(q.saga(Child).list({ state: "needs-attention" }));
  await q.saga(Child).skip(stuck?.id ?? "", "x");
  await clock.advance(500);
  const late = await runs.compensate("r", { ifMatch });
  assert.equal(late.ok || late.reason, "changed");
});
