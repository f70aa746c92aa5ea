/** Tests the periods of rates and the length of keys, in each primitive that takes them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { parseRate } from "../../src/mechanisms/kit/values/rate.ts";
import { define } from "../../src/sdk/index.ts";
import { virtual } from "../../src/testing/index.ts";

test("[API-21] a limit, a queue and a waiting room keep a rate of 1/7min", async () => {
  await using made = await virtual();
  const { q, clock } = made;
  const rate = "1/7min";
  const login = q.limit("login", { rate, onOutage: "closed" });
  const room = q.waitingRoom("sale", { admit: rate, inside: 9, stayMs: 900_000, awayMs: 900_000 });
  const queue = q.queue(define.queue("calls", { rate }));
  let started = 0;
  for (const n of [1, 2]) await queue.add(n);
  queue.work(() => void started++);
  const look = async (visitor: string): Promise<unknown> => [
    (await login.allow("ann")).ok,
    (await room.enter(visitor)).ok,
    started,
  ];
  await look("ann");
  await clock.advance(6 * 60_000);
  assert.deepEqual(await look("bob"), [false, false, 1]);
  await clock.advance(2 * 60_000);
  assert.deepEqual(await look("bob"), [true, true, 2]);
  for (const invalid of ["5/0s", "5/1.5h", "5/-1s", "5/15", "5/15m", "5/366d"])
    assert.equal(parseRate(invalid), undefined, invalid);
});

test("[LIM-4] rates with different periods under one name count apart", async () => {
  await using made = await virtual();
  for (const algorithm of ["token-bucket", "sliding-log"] as const) {
    const allows = async (rate: "2/s" | "6/h" | "6/60min"): Promise<boolean> =>
      (await made.q.limit("login", { rate, algorithm, onOutage: "closed" }).allow("ann")).ok;
    let admitted = 0;
    for (let second = 0; second < 10; second++) {
      if ((await allows("2/s")) && (await allows("6/h"))) admitted++;
      await made.clock.advance(1_000);
    }
    assert.equal(admitted, 6);
    assert.equal(await allows("6/60min"), false);
  }
});

test("[API-22] long keys of limit and once take bounded space and stay distinct", async () => {
  await using made = await virtual();
  const { q } = made;
  const login = q.limit("login", { rate: "1/h", within: { rate: "9/h" }, onOutage: "closed" });
  const once = q.once("events", { keepMs: 60_000, onUnknown: "rerun" });
  for (const [end, isNew] of [
    ["a", true],
    ["b", true],
    ["a", false],
  ] as const) {
    const key = "😀".repeat(2_000) + end;
    assert.equal((await login.allow([key, key])).ok, isNew);
    assert.deepEqual(await once.run(key, () => end), { ok: true, value: end, duplicate: !isNew });
  }
  const { kvs } = await q.commitment.keyspace.call({
    kind: "range",
    key: utf8("a"),
    end: utf8("z"),
  });
  assert.ok(kvs.length >= 6 && kvs.every(({ key }) => key.length < 300));
  for await (const { key } of once.list()) assert.equal((await once.get(key))?.state, "done");
});
