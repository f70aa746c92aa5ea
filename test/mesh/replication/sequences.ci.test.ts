import assert from "node:assert/strict";
import { test } from "node:test";
import { fugueSequence } from "quorate/structures";
import { replicated, type Mesh } from "quorate/mesh";
import { encode } from "../../../src/mesh/codec.ts";
import { requestCodec } from "../../../src/mesh/anti-entropy/messages.ts";
import { give } from "../../../src/mesh/anti-entropy/reconcile.ts";
import { messageOf } from "../../../src/mesh/objects/messages.ts";
import { PEERS } from "../../../src/mesh/peers.ts";
import { becomes, sentBytes, threeMembers } from "./members.ts";

const log = (m: Mesh) => replicated.fugueSequence(m, "log");

test("[REPL-5] a sequence that is larger than a message reaches running and new members", async () => {
  const { network, clock, start, a, b, c } = await threeMembers();
  await clock.runUntil(c.leave());
  for (let at = 0; at < 30; at++) log(a).insert(at, [String(at).padEnd(100_000, ".")]);
  log(a).insert(30, "a tail that is partly deleted, and that makes it more than 64 items");
  log(a).delete(32, 5);
  await becomes(network, () => log(b).length, log(a).length);
  const late = await start("late");
  assert.equal((await clock.runUntil(log(late).sync())).ok, true);
  assert.ok(log(late).text === log(a).text);
});

test("[REPL-5] the repair of a sequence costs what was missed, and brings deletions too", async () => {
  const { network, clock, a, b, c } = await threeMembers();
  log(a).insert(0, "x".repeat(50_000));
  await clock.runUntil(log(a).sync());
  network.partition(["a"], ["b", "c"]);
  await becomes(network, () => [a, b].map((m) => m.view().members.length), [1, 2]);
  log(a).insert(5, "new");
  log(b).delete(0, 10);
  await clock.advance(1_000);
  network.heal();
  const before = sentBytes(a, b, c);
  await becomes(network, () => [a, b, c].map((m) => log(m).text.slice(0, 4)), [
    "newx",
    "newx",
    "newx",
  ]);
  assert.ok(sentBytes(a, b, c) - before < 25_000);
});

test("[REPL-11] scattered insertions arrive in parts, and a message with too many is refused", async () => {
  const { network, clock, a, b } = await threeMembers();
  const backwards = (count: number): Uint8Array => {
    const text = fugueSequence();
    for (let at = 0; at < count; at++) text.insert(0, "x");
    return messageOf("delta", text.toBytes());
  };
  const send = (...all: Uint8Array[]) => {
    const entries = all.map((bytes, at) => ({ key: `fugueSequence ${at}`, bytes }));
    const request = encode(requestCodec, { scope: "", give: entries, fetch: [], questions: [] });
    return clock.runUntil(give(a[PEERS], "b", "quorate/objects", [request]));
  };
  assert.equal(await send(backwards(9_000)), "refused");
  assert.equal(replicated.fugueSequence(b, "0").length, 0);
  const long = messageOf(
    "delta",
    fugueSequence()
      .insert(0, ["x".repeat(300_000)])
      .toBytes(),
  );
  assert.equal(await send(long, backwards(1)), "refused");
  assert.equal(replicated.fugueSequence(b, "1").length, 0);

  for (let at = 0; at < 9_000; at++) log(a).insert(0, "x");
  await becomes(network, () => log(b).length, 9_000);
});

test("[REPL-1] the limit of a write holds for any iterable", async () => {
  const { a } = await threeMembers();
  const items = ["x".repeat(300_000)];
  for (const given of [new Set(items), items.values()])
    assert.throws(() => log(a).insert(0, given), /INVALID.*in one write/);
  log(a).insert(0, new Set(["a", "b"]).values());
  assert.equal(log(a).text, "ab");
});
