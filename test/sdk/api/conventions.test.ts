/** Checks that all primitives follow docs/reference/conventions.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { take } from "../../support/shorthands.ts";
import { apis } from "../../../src/mechanisms/apis.ts";
import { idempotentFetch } from "../../../src/sdk/http/idempotent-fetch.ts";
import { define, JobError, type Listed, type ListOptions, steps } from "../../../src/sdk/index.ts";
import { policy } from "../../../src/sdk/structures/index.ts";
import { virtual } from "../../../src/testing/index.ts";

type Methods = Readonly<Record<string, (...given: readonly unknown[]) => unknown>>;

const ONCE = { keepMs: 60_000, onUnknown: "hold" } as const;
const INVALID = { code: "INVALID" };
/** Excludes `q.locks`, which only acquires several `q.lock` objects and has no state of its own. */
const objectKinds = apis
  .filter(({ descriptor }) => descriptor.name !== "locks")
  .map((api) => ({ ...api.descriptor, methods: api.methods }));

test("[API-15] [API-16] [API-17] [API-20] all methods follow the conventions for names and results", () => {
  for (const { descriptor, methods, streams } of apis) {
    assert.equal(streams?.["watch"]?.positional, undefined, descriptor.name);
    for (const [name, { input, result, preview }] of Object.entries(methods)) {
      const where = `${descriptor.name} ${name}`;
      const given = input.shape;
      const returned = JSON.stringify(z.toJSONSchema(result, { io: "input" }));
      assert.doesNotMatch(returned, /"(repeated|replayed|since|until|\w+AtMs)":/, where);
      assert.doesNotMatch(name, /^(remove|clear|destroy|drop)$/, where);
      assert.equal("at" in given, "delayMs" in given, where);
      assert.ok(!("attempts" in given), where);
      if (name === "list") assert.ok("state" in given, where);
      assert.equal("limit" in given && "after" in given, returned.includes('"next":'), where);
      if (preview !== undefined && preview !== "explain")
        assert.equal(methods[preview]?.access, "read", where);
    }
  }
});

test("[API-17] for a missing item, get returns undefined and updates return `not-found`", async () => {
  await using world = await virtual();
  for (const { name: kind, handle, inspectOptions = {}, methods } of objectKinds) {
    const made = handle(world.q, "a" as never, inspectOptions as never) as Methods;
    for (const [name, { positional = [] }] of Object.entries(methods)) {
      const changesItem = /^(cancel|retry|extend|void|restock|resolve|leave|reset|accept)$/.test(
        name,
      );
      if (name !== "delete" && (positional.length === 0 || !(changesItem || name === "get")))
        continue;
      // Cancelling an unknown dispatch job succeeds, because the job may still be offered later.
      if (kind === "dispatch" && name === "cancel") continue;
      // A claim id has a fixed form, so any other text is invalid.
      if (positional[0] === "claimId") continue;
      // A limit has no missing keys: each begins with the full rate.
      if (kind === "limit" && name === "get") continue;
      const place = name === "reset" ? "end" : { partition: 0, position: 0 };
      const second =
        positional[0] === "group" ? place : kind === "once" && name === "resolve" && "rerun";
      const given = second === false ? positional : [positional[0], second];
      const result = JSON.stringify(await made[name]?.(...given));
      if (name === "get") assert.equal(result, undefined, kind);
      else
        assert.match(result, /^{"ok":false,"reason":"not-found","why":".+"}$/, `${kind} ${name}`);
    }
  }
});

test("[API-19] every primitive's watch yields the current state first", async () => {
  await using world = await virtual();
  for (const { name, handle, inspectOptions = {} } of objectKinds) {
    const made = handle(world.q, "a" as never, inspectOptions as never) as Methods;
    const changes = made["watch"]?.() as AsyncGenerator<unknown, void>;
    const first = changes.next();
    await world.clock.advance(10);
    assert.equal((await Promise.race([first, Promise.resolve()]))?.done, false, name);
    await changes.return();
  }
});

test("[API-18] a repeated request returns the first result as a duplicate", async () => {
  await using world = await virtual();
  const { q } = world;
  const seats = q.inventory("a");
  await seats.stock(2);
  const [sold, voided] = [await seats.hold(1, { for: "a" }), await seats.hold(1, { for: "b" })];
  assert.ok(sold.ok && voided.ok);
  await q.dispatch("a").offer("job", { to: ["ann"], respondMs: 1_000, waitMs: 0 });
  await assert.rejects(q.once("a", ONCE).run("lost", () => assert.fail()));
  const place = await q.limit("a", { rate: "1/h", onOutage: "closed" }).reserve("k");
  assert.ok(place.ok);
  for (const call of [
    () => q.queue("a").add(1, { id: "x" }),
    () => q.queue("a").pause(),
    () => q.queue("a").resume(),
    () => q.outbox("a").publish(1, { id: "x" }),
    async () => ({ ...(await q.saga("a").start(1, { id: "x" })), result: undefined }),
    () => q.saga("a").signal("x", "go", 1),
    () => q.saga("a").cancel("x"),
    () => q.once("a", ONCE).run("k", () => 1),
    () => q.once("a", ONCE).resolve("lost", { result: 1 }),
    () => q.schedule("a", { everyMs: 60_000 }).addTo("b", 1),
    () => q.schedule("a").pause(),
    () => seats.confirm(sold.id, { key: "p" }),
    () => seats.restock(sold.id),
    () => seats.void(voided.id),
    () => q.dispatch("a").accept("job", "ann"),
    () => q.dispatch("a").cancel("job"),
    () => place.cancel(),
  ]) {
    const first = await call();
    assert.deepEqual(first, { ...first, ok: true, duplicate: false }, String(call));
    assert.deepEqual(await call(), { ...first, duplicate: true }, String(call));
  }
});

test("[API-14] q.queue() and similar methods accept options after a name, but not after a definition object", async () => {
  await using world = await virtual();
  const { q } = world;
  const required: Readonly<Record<string, object>> = {
    windows: {
      source: define.topic("a"),
      window: { type: "tumbling", sizeMs: 1 },
      aggregate: ({ count }: { count: () => unknown }) => ({ all: count() }),
    },
  };
  for (const [kind, make] of Object.entries(define as unknown as Methods)) {
    const definition = make("a", required[kind]);
    assert.throws(
      () => (q as unknown as Methods)[kind]?.(definition, {}),
      /definition and options/,
    );
  }
  const [jobs, hooks] = [q.queue("a", { key: () => "k" }), q.outbox("a", { key: () => "k" })];
  for (const n of [1, 2]) await Promise.all([jobs.add(n), hooks.publish(n)]);
  for (const each of [jobs, hooks]) assert.equal((await each.explain()).parked, 1);
  await q.inventory("a").stock(2);
  const hold = await q.inventory("a", { perCustomer: 1 }).hold(2, { for: "ann" });
  assert.equal(hold.ok || hold.reason, "limit");
});

test("[API-15] the retry option has the same fields everywhere, and other names are refused", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const retry = { attempts: 4, minMs: 100, maxMs: 150 };
  for (const make of [
    (options: object) => q.queue("a", options),
    (options: object) => q.outbox("a", options),
    (options: object) => q.schedule("a", { delayMs: 0, ...options }),
    (options: object) => policy({ idempotent: true, ...options }),
    (options: object) => idempotentFetch("data:,", {}, options),
  ]) {
    await make({ retry });
    for (const wrong of [{ attempts: 2 }, { retry: { baseMs: 1 } }])
      await assert.rejects(async () => await make(wrong), /has no option/);
  }
  const report = q.schedule("a", { delayMs: 0, retry });
  assert.throws(() => report.work(() => {}, { claimMs: 1 } as never), INVALID);
  assert.throws(() => new JobError("", { retry: { afterMs: 1 } as never }), INVALID);
  assert.throws(() => q.waitingRoom("a", { admit: "1/s", inside: 1, keepMs: 1 } as never), INVALID);
  const times: number[] = [];
  const { done } = report.work(({ plannedAt }) => {
    times.push(Number(clock.now()) - Number(plannedAt));
    throw new Error("again");
  });
  await clock.runUntil(done);
  assert.deepEqual(times, [0, 100, 250, 400]);
});

test("[API-16] `at` and `delayMs` are interchangeable, and passing both throws INVALID", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const at = new Date(Number(clock.now()) + 5_000);
  const jobs = q.queue<boolean>("a");
  for (const when of [{ at }, { delayMs: 5_000 }]) {
    await jobs.add(false, when);
    await jobs.add(false, { children: [{ payload: false, ...when }] });
    await q.schedule("a", when).addTo("b", 1);
    assert.deepEqual((await q.schedule("a").explain()).next, [{ plannedAt: at }]);
  }
  await jobs.add(true, { at: new Date(0) });
  jobs.work(() => {
    throw new JobError("later", { retry: { at } });
  });
  await clock.advance(10);
  const delayed = await take(jobs.list({ state: "delayed" }));
  assert.deepEqual(
    delayed.map(({ runAt }) => runAt),
    [at, at, at, at, at],
  );
  for (const wrong of [{ at, delayMs: 0 }, { at: 5 as never }]) {
    await assert.rejects(jobs.add(false, wrong), INVALID);
    assert.throws(() => q.schedule("a", wrong), INVALID);
  }
});

test("[API-16] a schedule with delayMs runs once, even if several processes declare it", async () => {
  await using world = await virtual();
  const at = new Date(Number(world.clock.now()) + 5_000);
  for (const name of ["a", "b", "c", "d", "e"]) {
    await (await world.another(name)).q.schedule("a", { delayMs: 5_000 }).addTo("jobs", 1);
    await world.clock.advance(3_000);
  }
  const jobs = await take(world.q.queue("jobs").list());
  assert.deepEqual(
    jobs.map(({ plannedAt }) => plannedAt),
    [at],
  );
});

test("[API-20] every listing can resume from a cursor, even if the cursor's item was deleted", async () => {
  await using world = await virtual();
  const q = world.q.namespace("tenant");
  const ids = ["ä", "ö/1", "ü"];
  await q.inventory("a").stock(ids);
  await q.queue("flow").add(0, { children: ids.map((payload) => ({ payload })) });
  for (const id of ids) {
    await q.queue<string>("a", { tenant: (tenant) => tenant }).add(id, { id });
    await q.outbox("a").publish(1, { id });
    await q.saga("a").start(1, { id });
    await q.topic("a", { partitions: 2 }).publish(id, { partition: Number(id !== "ä") });
    await q.once("a", ONCE).run(id, () => 1);
    await q.document("a").append(Uint8Array.of(1));
    await q.document("a").saveVersion(id, () => Uint8Array.of(1));
    await q.inventory("a").hold([id], { for: id });
  }
  const Each = define.saga("each");
  q.saga(Each).work(steps(Each).each("all", { items: () => ids, run: () => {} }));
  await (await q.saga(Each).start(1, { id: "ä" })).result();
  const listings: readonly ((options: ListOptions<never>) => AsyncIterable<Listed<object>>)[] = [
    (options) => q.queue("a").list({ state: "ready", ...options }),
    (options) => q.queue("flow").children("#1", options),
    (options) => q.outbox("a").list(options),
    (options) => q.topic("a").events(options),
    (options) => q.document("a").versions(options),
    (options) => q.saga("a").list({ state: "running", ...options }),
    (options) => q.saga(Each).listItems("ä", "all", options),
    (options) => q.once("a", ONCE).list(options),
    (options) => q.inventory("a").list(options),
    (options) => q.inventory("a").units(options),
  ];
  for (const list of listings) {
    const page = await take(list({ limit: 2 }));
    const rest = await take(list({ after: page[1]?.cursor }));
    assert.deepEqual([page.length, rest.length], [2, 1]);
    assert.deepEqual([...page, ...rest], await take(list({})));
    await assert.rejects(take(list({ state: "wrong" as never })), INVALID);
  }
  const [first, ...others] = await take(q.queue("a").list());
  await q.queue("a").cancel("ä");
  assert.deepEqual(await take(q.queue("a").list({ after: first?.cursor })), others);
});
