/** What each type does in a conflict, what it costs, and what it refuses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { build } from "esbuild";
import * as crdts from "../../../src/sdk/structures/convergence.ts";
import { LwwRegister } from "../../../src/structures/convergence/registers.ts";
import { virtual } from "../../../src/testing/index.ts";
import { isLong } from "../../support/effort.ts";

const { fugueSequence, gCounter, lwwRegister, mvRegister, orMap, orSet, pnCounter } = crdts;
const { opCounter, opSequence, opSet } = crdts;

test("[CRDT-10] a counter that restarts from an old snapshot loses no increment that another replica has", () => {
  const [first, peer] = [pnCounter(), pnCounter()];
  first.increment(1);
  const old = first.toBytes();
  peer.merge(first.increment(10));
  peer.merge(pnCounter.fromBytes(old).increment(5));
  assert.equal(peer.value, 16);
});

test("[CRDT-11] a write replaces one that it has seen from a clock that is a year ahead", () => {
  const at = (wallMs: number) => new LwwRegister({ id: "any", clock: { wallMs: () => wallMs } });
  const [ahead, behind, unaware] = [at(2e12 + 3e10), at(2e12), at(2e12 + 1)];
  behind.merge(ahead.set("z"));
  ahead.merge(behind.set("a"));
  ahead.merge(unaware.set("concurrent, and earlier by its clock"));
  assert.equal(ahead.value, "a");
});

test("[CRDT-11] the option clock decides which concurrent write is later", async () => {
  await using world = await virtual();
  const [a, b] = [lwwRegister({ clock: world.clock }), lwwRegister({ clock: world.clock })];
  a.set("z");
  await world.clock.advance(1);
  a.merge(b.set("a"));
  assert.equal(a.value, "a");
});

test("[CRDT-12] a set keeps no tombstones, and an old state does not bring an element back", () => {
  const set = orSet<number>({ replica: "a" });
  for (let at = 0; at < 1_000; at++) set.add(at);
  const old = orSet.fromBytes<number>(set.toBytes());
  const cleared = set.clear();
  assert.equal(set.merge(old), false);
  assert.deepEqual([set.size, set.toBytes().length], [0, 15]);
  old.add(7);
  old.merge(cleared);
  assert.deepEqual([old.value, old.has(7), old.has(8)], [[7], true, false]);
});

test("[CRDT-13] a deleted key keeps only concurrent changes, but a counter keeps its writer's total", () => {
  const [tags, otherTags] = [orMap("orSet"), orMap("orSet")];
  otherTags.merge(tags.at("k").add("old"));
  tags.at("k").add("new");
  tags.merge(otherTags.delete("k"));
  assert.deepEqual(tags.value, { k: ["new"] });

  const [cart, otherCart] = [orMap("pnCounter"), orMap("pnCounter")];
  otherCart.merge(cart.at("k").increment(2));
  cart.merge(otherCart.at("k").increment(10));
  cart.at("k").increment(1);
  cart.merge(otherCart.delete("k"));
  assert.equal(cart.get("k"), 3);
  cart.delete("k");
  assert.deepEqual([cart.get("k"), cart.has("k"), cart.size], [undefined, false, 0]);
  cart.at("k").increment(1);
  assert.equal(cart.get("k"), 1);
});

test("[CRDT-13] a counter in a map counts nothing twice when its deltas are lost or reordered", () => {
  const source = orMap("pnCounter");
  const [first, , third] = [1, 10, 100].map((amount) => source.at("k").increment(amount));
  assert.ok(first && third);
  for (const deltas of [
    [first, third],
    [third, first],
  ]) {
    const target = orMap("pnCounter");
    for (const delta of deltas) target.merge(delta);
    assert.equal(target.get("k"), 111);
  }
});

test("[CRDT-3] the delta of a small change to a large object is small, and brings another replica up to date", () => {
  const size = isLong ? 30_000 : 3_000;
  const grow = <C extends crdts.Crdt>(create: () => C, change: (object: C, at: number) => C) => {
    const [source, target] = [create(), create()];
    let last = source;
    for (let at = 0; at < size; at++) target.merge((last = change(source, at)));
    assert.ok(last.toBytes().length < 64, `${last.toBytes().length} bytes`);
    assert.equal(target.merge(source), false);
  };
  grow(orSet, (set, at) => (at % 3 === 0 ? set.delete(at - 1) : set.add(at)));
  grow(fugueSequence, (text, at) => (at % 3 === 1 ? text.delete(0) : text.insert(at >> 2, "x")));
  grow(
    () => orMap("orSet"),
    (map, at) => map.at("one").add(at),
  );
  grow(
    () => orMap("pnCounter"),
    (map, at) => map.at(`${at >> 1}`).increment(),
  );
});

test("[CRDT-4] values are copied, compared without field order, and refused if JSON would lose a part", () => {
  const [set, item] = [orSet<object>(), { b: [1], a: new Date(0) }];
  set.add(item);
  item.b.push(2);
  Object.assign(set.value[0] ?? {}, { c: 3 });
  set.add({ a: new Date(0).toJSON(), b: [1] });
  assert.deepEqual(set.value, [{ a: "1970-01-01T00:00:00.000Z", b: [1] }]);

  const map = orMap("lwwRegister");
  map.at("__proto__").set(JSON.parse('{"__proto__":"\\ud83d"}'));
  assert.equal(
    JSON.stringify(orMap.fromBytes(map.toBytes()).value),
    '{"__proto__":{"__proto__":"\\ud83d"}}',
  );

  const [before, list] = [[set.toBytes(), map.toBytes()], fugueSequence<unknown>()];
  for (const wrong of [undefined, NaN, { deep: [1n] }, new Map()] as object[])
    for (const write of [
      () => set.add(wrong),
      () => map.at("k").set(wrong),
      () => lwwRegister().set(wrong),
      () => mvRegister().set(wrong),
      () => list.insert(0, ["fine", wrong]),
      () => opSet().add(wrong),
    ])
      assert.throws(write, /INVALID.*value(\.deep\.0)? is/);
  assert.deepEqual([set.toBytes(), map.toBytes(), list.length], [...before, 0]);
});

test("[CRDT-6] a merge that shows two writers with one id is refused, and changes nothing", () => {
  const options = { replica: "web-1" };
  const [set, restarted] = [orSet(options), orSet(options)];
  set.add("before");
  restarted.add("after");
  restarted.add("more");
  assert.throws(() => set.merge(restarted), /INVALID.*"web-1"/);
  const text = fugueSequence(options);
  text.insert(0, "a");
  assert.throws(() => text.merge(fugueSequence(options).insert(0, "bc")), /INVALID.*"web-1"/);
  assert.deepEqual([set.value, text.text], [["before"], "a"]);
});

test("[CRDT-7] wrong arguments, unknown options, other types and writes to a delta are INVALID", () => {
  const states = [gCounter, pnCounter, lwwRegister, mvRegister, orSet, fugueSequence] as const;
  const full = gCounter();
  full.increment(Number.MAX_SAFE_INTEGER);
  const wrongs: (() => unknown)[] = [
    ...[...states, opCounter, opSet, opSequence].flatMap((type: crdts.CrdtFactory<unknown>) => [
      () => type({ id: "a" } as never),
      () => type(null as never),
      () => type({ replica: "" }),
      () => type({ replica: "\ud83d" }),
      () => type.fromBytes("text" as never),
      () => type.fromBytes(orMap("orSet").toBytes()),
    ]),
    ...states.flatMap((type: crdts.CrdtFactory<crdts.Crdt>) =>
      [null, type().toBytes(), orMap("orSet")].map((other) => () => type().merge(other as never)),
    ),
    ...[-1, 0.5, NaN, "1" as never].flatMap((amount) => [
      () => gCounter().increment(amount),
      () => pnCounter().decrement(amount),
      () => opCounter().increment(amount),
      () => orMap("pnCounter").at("k").increment(amount),
      () => fugueSequence().insert(amount, "x"),
      () => opSet({ bufferBytes: amount }),
    ]),
    () => full.increment(),
    () => orMap("sequence" as never),
    () => orMap("orSet").merge(orMap("pnCounter") as never),
    () => orMap("orSet").at("\ud83d"),
    () => orMap("orSet").get(7 as never),
    () => fugueSequence().insert(0, 7 as never),
    () => gCounter().increment().increment(),
    () => lwwRegister().set(1).set(2),
    () => orSet().add(1).delete(1),
    () => orMap("orSet").delete("k").at("k").add(1),
    () => fugueSequence().insert(0, "x").delete(0),
    () => opSet().receive(opSet().toBytes()),
    () => opSet().receive(opCounter().increment()),
    () => opSet.fromBytes(opSet().add(1)),
  ];
  for (const wrong of wrongs) assert.throws(wrong, { code: "INVALID" }, String(wrong));
});

test("[CRDT-22] explain() names the message that the buffer waits for", () => {
  const [a, b, c] = ["a", "b", "c"].map((replica) => opCounter({ replica }));
  assert.ok(a && b && c);
  const [first, second] = [a.increment(1), a.increment(2)];
  for (const message of [first, second]) b.receive(message);
  const third = b.decrement(4);
  for (const message of [third, second]) c.receive(message);
  assert.deepEqual(c.explain(), {
    replica: "c",
    applied: {},
    missing: [{ replica: "a", counter: 1 }],
    bufferedBytes: second.length + third.length,
  });
  assert.deepEqual(c.receive(first), { ok: true, applied: 3, duplicate: false });
  assert.deepEqual([c.value, c.explain().applied], [-1, { a: 2, b: 1 }]);
});

test("[CRDT-8] a browser bundle runs without Node's globals, and writes the same bytes", async () => {
  const use = ({ fugueSequence, lwwRegister, orMap }: typeof crdts): string => {
    const [text, map] = [fugueSequence({ replica: "a" }), orMap("orSet", { replica: "é" })];
    text.insert(0, "größer 😀");
    map.at("😀").add("a value with ü that is longer than the short path of the codec");
    const copy = lwwRegister.fromBytes(lwwRegister().set("random id, real clock").toBytes());
    return [text.toBytes(), orMap.fromBytes(map.toBytes()).toBytes(), copy.value].join();
  };
  const contents = `import * as all from "quorate/structures"; document.title = (${String(use)})(all);`;
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: import.meta.dirname },
    bundle: true,
    platform: "browser",
    write: false,
    logLevel: "error",
  });
  const document = { title: "" };
  runInNewContext(outputFiles[0]?.text ?? "", {
    document,
    crypto,
    TextEncoder,
    performance,
    setTimeout,
    clearTimeout,
  });
  assert.equal(document.title, use(crdts));
});
