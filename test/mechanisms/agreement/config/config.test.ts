/** Tests the config with schemas, faults and slow readers, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutSchema } from "../../../../src/mechanisms/agreement/config/without-schema.ts";
import { define, type ConfigValue, type LiveConfig } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { z } from "zod";
import { Recipe } from "../../../docs/guide/recipe.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const Limit = define.config("limit", {
  schema: z.object({ max: z.number(), unit: z.string().default("s") }),
  default: { max: 0 },
});

/** Collects the changes of `live`. `done` resolves when the loop has ended. */
function collect<T>(live: LiveConfig<T>): { seen: ConfigValue<T>[]; done: Promise<void> } {
  const seen: ConfigValue<T>[] = [];
  const loop = async (): Promise<void> => {
    for await (const change of live) seen.push(change);
  };
  return { seen, done: loop() };
}

/** A store, and a follower of `Limit` on a connection that can fail. The stored maximum is 1. */
async function following() {
  const world = await virtual();
  const warnings: string[] = [];
  const faulty = faultyConnection(world.q, { warn: (line) => void warnings.push(line) });
  await world.q.config(Limit).set({ max: 1 });
  const live = await faulty.q.config(Limit).follow();
  const { seen } = collect(live);
  await world.clock.settle();
  const maxima = (): number[] => seen.map(({ value }) => value.max);
  const close = async (): Promise<void> => {
    await faulty.q.close();
    await world.close();
  };
  return {
    q: world.q,
    clock: world.clock,
    faulty,
    warnings,
    live,
    maxima,
    [Symbol.asyncDispose]: close,
  };
}

test("[CFG-1] [CFG-8] the input of the schema is stored, and readers get its output", async () => {
  await using world = await virtual();
  const limit = world.q.config(Limit);
  assert.deepEqual(await limit.get(), { value: { max: 0, unit: "s" }, revision: 0 });
  assert.deepEqual(await limit.explain(), {
    kind: "config",
    name: "limit",
    summary: "nothing is stored",
    holders: [],
    waiters: [],
    revision: 0,
  });
  await assert.rejects(limit.set({ max: "1" } as never), /INVALID \(definite\).*max: .*number/);
  assert.deepEqual((await world.q.kv.range({ prefix: "" })).entries, []);
  const input: Parameters<typeof limit.set>[0] = { max: 1 };
  await limit.set(input satisfies { max: number });
  assert.equal((await limit.get()).value.unit satisfies string, "s");
  assert.deepEqual((await limit.explain()).value, { max: 1 });
});

test("[CFG-1] a reader that changes its value does not change the default", async () => {
  await using world = await virtual();
  const hosts = world.q.config("hosts", { default: ["a"] });
  (await hosts.get()).value.push("b");
  assert.deepEqual((await hosts.get()).value, ["a"]);
});

test("[CFG-2] [CFG-8] wrong arguments are INVALID", async () => {
  await using world = await virtual();
  const flags = world.q.config("flags");
  await flags.set(1);
  for (const call of [
    () => flags.set(undefined),
    ...[undefined, -1, 1.5, "1"].map((ifRevision) => () => flags.set(2, { ifRevision } as never)),
    () => flags.rollback(0),
    () => define.config("a", { schema: z.number() } as never),
    () => define.config("a", { schema: {}, default: 1 } as never),
    () => define.config("a", { default: new Map() }),
    () => world.q.config("flags", { schema: z.number().min(1), default: 0 }).follow(),
  ])
    await assert.rejects(async () => await call(), { code: "INVALID" }, String(call));
  assert.equal((await flags.get()).value, 1);
});

test("[CFG-4] the history names writer and time, and outlasts a compaction", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const other = await world.another("admin");
  const expected = [];
  for (const [value, writer] of [q, other.q].entries()) {
    await clock.advance(60_000);
    const result = await writer.config("flags").set(value);
    assert.ok(result.ok);
    const { service, host } = writer.commitment.identity;
    expected.unshift({
      revision: result.revision,
      value,
      by: `${service}@${host}`,
      writtenAt: clock.now(),
    });
  }
  await q.commitment.keyspace.call({ kind: "compact", revision: expected[0]?.revision ?? 0 });
  const history = [];
  for await (const version of q.config("flags").history()) history.push(version);
  assert.deepEqual(history, expected);
});

test("[CFG-5] a rollback does not bring back a config that was deleted during the call", async () => {
  await using world = await virtual();
  const flags = world.q.config("flags");
  await flags.set(1);
  // The schema runs between the rollback's read and its write.
  const validate = async (value: unknown) => await flags.delete().then(() => ({ value }));
  const schema = { "~standard": { version: 1, vendor: "test", validate } } as const;
  const { revision } = await flags.get();
  const result = await world.q.config("flags", { schema, default: 0 }).rollback(revision);
  assert.equal(result.ok || result.reason, "not-found");
  assert.equal((await flags.get()).revision, 0);
});

for (const code of ["COMPACTED", "LEADER_CHANGED"] as const)
  test(`[CFG-7] a follower keeps its value through ${code} and an outage, and then catches up`, async () => {
    await using world = await following();
    const { q, clock, faulty, live, maxima } = world;
    faulty.endWatches(code);
    await clock.advance(5_000);
    faulty.refuse("UNAVAILABLE");
    faulty.endWatches(code);
    for (const max of [2, 3]) await q.config(Limit).set({ max });
    await clock.advance(20_000);
    assert.deepEqual([live.value.max, live.problem], [1, undefined]);
    assert.ok(faulty.refused <= 25, `${faulty.refused} requests in 20 s`);
    faulty.heal();
    await clock.advance(5_000);
    assert.deepEqual(maxima(), [1, 3]);
    assert.equal(live.revision, (await q.config(Limit).get()).revision);
  });

test("[CFG-8] a follower reports a revoked permission once, and continues when it returns", async () => {
  await using world = await following();
  const { q, clock, faulty, live, warnings } = world;
  faulty.refuse("PERMISSION_DENIED");
  faulty.endWatches("PERMISSION_DENIED");
  await q.config(Limit).set({ max: 2 });
  await clock.advance(20_000);
  assert.match(live.problem ?? "", /PERMISSION_DENIED/);
  assert.equal(warnings.length, 1);
  assert.ok(faulty.refused <= 25, `${faulty.refused} requests in 20 s`);
  faulty.heal();
  await clock.advance(5_000);
  assert.deepEqual([live.value.max, live.problem], [2, undefined]);
});

test("[CFG-8] a stored value that the schema refuses is reported, and never reaches a reader", async () => {
  await using world = await following();
  const { q, clock, faulty, live, maxima, warnings } = world;
  const [limit, good] = [q.config(Limit), live.revision];
  await q.config("limit").set({ max: "many" });
  await clock.settle();
  faulty.endWatches("COMPACTED");
  await clock.settle();
  assert.deepEqual([live.value.max, live.revision], [1, good]);
  assert.match(live.problem ?? "", /max: .*number/);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0] ?? "", new RegExp(`config limit: keeps revision ${good}: .*max: `));

  const refusal = { code: "LAYOUT", outcome: "definite" };
  await assert.rejects(limit.get(), refusal);
  await using late = await limit.follow();
  assert.deepEqual([late.value, late.revision, late.problem], [live.value, good, live.problem]);
  await assert.rejects(limit.set({ max: 2 }, { ifRevision: good }), refusal);
  const { revision: bad, value, problem } = await limit.explain();
  assert.deepEqual(value, { max: "many" });
  assert.match(problem ?? "", /^max: /);

  assert.ok((await limit.rollback(good)).ok);
  await assert.rejects(limit.rollback(bad), { code: "INVALID" });
  await clock.settle();
  assert.deepEqual([maxima(), live.problem], [[1, 1], undefined]);
});

test("[CFG-8] [CFG-9] a follower outlasts an unreadable record", async () => {
  await using world = await following();
  const { q, clock, live, maxima } = world;
  await q.kv.put("config/limit/current", "junk");
  await clock.settle();
  assert.match(live.problem ?? "", /LAYOUT/);
  await q.config(Limit).delete();
  await clock.settle();
  assert.deepEqual([maxima(), live.revision, live.problem], [[1, 0], 0, undefined]);
});

test("[CFG-7] a loop that is slow gets the last 50 changes, and delays neither the value nor other loops", async () => {
  await using world = await following();
  const { q, clock, live, maxima } = world;
  const slow = live[Symbol.asyncIterator]();
  await slow.next();
  for (let max = 2; max <= 60; max++) await q.config(Limit).set({ max });
  await clock.settle();
  assert.deepEqual([live.value.max, maxima().length], [60, 60]);
  assert.equal((await slow.next()).value.value.max, 11);
});

for (const how of ["disposal", "its signal", "closing the connection"] as const)
  test(`[CFG-7] ${how} ends the loops of a follower, which keeps its last value`, async () => {
    await using world = await virtual();
    const { q } = await world.another("follower");
    const stop = new AbortController();
    const live = await q.config(Limit).follow({ signal: stop.signal });
    const { done } = collect(live);
    await world.clock.settle();
    if (how === "disposal") await live[Symbol.asyncDispose]();
    else if (how === "its signal") stop.abort();
    else await q.close();
    await world.clock.runUntil(done, { withinMs: 0 });
    await world.q.config(Limit).set({ max: 1 });
    await world.clock.settle();
    assert.deepEqual([live.value.max, live.problem], [0, undefined]);
  });

test(
  "[CFG-7] a follower that was never stopped lets the process end",
  { timeout: 60_000 },
  async () => {
    const program = `import { connect } from "quorate";
    const q = await connect("memory:");
    const flags = await q.config("flags", { default: 1 }).follow();
    setTimeout(() => q.config("flags").set(2), 20).unref();
    for await (const { value } of flags) if (value === 2) break;
    console.log(flags.value);`;
    using recipe = new Recipe("config", { "idle.mjs": program });
    assert.equal(await recipe.run("idle.mjs", {}).waitForExit(), "2\n");
  },
);

test("[CFG-11] without a schema, set refuses a value whose fields have other types", async () => {
  await using world = await virtual();
  const flags = withoutSchema(world.q, "flags");
  await flags.set({ open: true, limits: { max: 1 } });
  await assert.rejects(
    flags.set({ open: "false", limits: { max: 1 } }),
    /open would change from boolean to string/,
  );
  await assert.rejects(
    flags.set({ open: false, limits: { maxx: 1 } }),
    /limits\.max would be removed/,
  );
  assert.ok((await flags.set({ open: false, limits: { max: 2 }, added: 1 })).ok);
  assert.ok((await flags.set("other", { changeTypes: true } as never)).ok);
});

test("[CFG-8] a schema that throws has refused the value", async () => {
  await using world = await virtual();
  await world.q.config("url").set("nowhere");
  const schema = z.string().transform((given) => new URL(given));
  const url = world.q.config("url", { schema, default: "http://localhost" });
  assert.match((await url.explain()).trouble ?? "", /Invalid URL/);
  await assert.rejects(url.get(), { code: "LAYOUT" });
  await assert.rejects(url.set("elsewhere"), { code: "INVALID" });
});
