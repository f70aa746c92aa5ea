/** Tests `virtual()` and its clock. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { QuorateError } from "../../../src/base/errors.ts";
import { virtual } from "../../../src/testing/index.ts";

const HOUR_MS = 3_600_000;

describe("virtual time", () => {
  test("[VIR-1] calls that do not wait complete without advancing the clock", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const held = await q.lock("a").acquire();
    const refused = await q.lock("a").tryAcquire();
    assert.equal(refused.ok, false);
    await held.release();
    assert.ok((await q.lock("a").tryAcquire()).ok);
    assert.equal(clock.elapsedMs, 0);
    assert.equal(clock.now().toISOString(), "2026-01-01T00:00:00.000Z");
  });

  test("[VIR-2] a lock lease expires at its deadline and not before", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const lease = await q.lock("a").lease({ ttlMs: HOUR_MS });
    assert.ok(lease.ok);
    await clock.advance(HOUR_MS - 1_000);
    assert.equal((await q.lock("a").tryAcquire()).ok, false);
    await clock.advance(3_000);
    assert.equal((await q.lock("a").tryAcquire()).ok, true);
  });

  test("[VIR-3] a session stays alive while its process runs, and expires during a long pause", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const other = await world.another("other");
    const held = await other.q.lock("a").acquire();
    let aborts = 0;
    held.signal.addEventListener("abort", () => aborts++);
    await clock.advance(HOUR_MS);
    const waiting = q.lock("a").acquire();
    other.pause(HOUR_MS);
    const from = clock.elapsedMs;
    const next = await clock.runUntil(waiting);
    assert.ok(next.token > held.token);
    const tookMs = clock.elapsedMs - from;
    assert.ok(tookMs > 6_000 && tookMs < 12_000, `${tookMs} ms`);
    assert.equal(aborts, 0, "a paused process cannot notice the loss");
    await clock.advance(HOUR_MS);
    assert.equal(aborts, 1);
    assert.ok(QuorateError.is(held.signal.reason, "LOST"));
  });

  test("[VIR-4] a killed leader is replaced when its lease expires", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const [a, b] = [await world.another("a"), await world.another("b")];
    const first = await a.q.election("e").campaign({ value: "a" });
    const second = b.q.election("e").campaign({ value: "b" });
    await clock.advance(60_000);
    assert.equal((await q.election("e").leader())?.value, "a");
    a.kill();
    const from = clock.elapsedMs;
    assert.ok((await clock.runUntil(second)).token > first.token);
    assert.ok(clock.elapsedMs - from <= 12_000);
    assert.equal((await q.election("e").leader())?.value, "b");
  });

  test("[VIR-8] processes started concurrently get distinct ids", async () => {
    await using world = await virtual();
    const all = await Promise.all(["a", "b", "c"].map((name) => world.another(name)));
    for (const { q } of all) await q.counter("started").add(1);
    assert.equal(await world.q.counter("started").get(), 3);
  });

  test("[VIR-5] concurrent advance() calls move the clock by their sum, and timers fire in order", async () => {
    await using world = await virtual();
    const { clock } = world;
    const seen: string[] = [];
    const note = (ms: number) =>
      clock.sleep(ms).then(() => seen.push(`${ms} at ${clock.elapsedMs}`));
    const notes = [300, 100, 200, 100].map(note);
    await Promise.all([clock.advance(150), clock.advance(150)]);
    await Promise.all(notes);
    assert.deepEqual(seen, ["100 at 100", "100 at 100", "200 at 200", "300 at 300"]);
    assert.equal(clock.elapsedMs, 300);
  });

  test("[VIR-6] runUntil() throws TIMEOUT at its time limit, and advance() rejects invalid durations", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    await q.lock("a").acquire();
    const waiting = q.lock("a").acquire();
    waiting.catch(() => {});
    await assert.rejects(clock.runUntil(waiting, { withinMs: 5_000 }), { code: "TIMEOUT" });
    assert.equal(clock.elapsedMs, 5_000);
    await assert.rejects(clock.advance(-1), { code: "INVALID" });
    await assert.rejects(clock.advance(Infinity), { code: "INVALID" });
    await assert.rejects(clock.advance(Number.NaN), { code: "INVALID" });
  });

  test("[VIR-7] a wall clock jump does not expire a session or its lock", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const held = await q.lock("a").acquire();
    clock.jump(20 * HOUR_MS);
    assert.equal(clock.now().toISOString(), "2026-01-01T20:00:00.000Z");
    await clock.advance(60_000);
    assert.equal(held.signal.aborted, false);
  });

  test("[VIR-8] no globals are replaced, and the same seed gives the same ids", async () => {
    const before = [setTimeout, Date, Math.random, Reflect.get(performance, "now")];
    const keys: string[] = [];
    for (const seed of [3, 3, 4]) {
      await using world = await virtual({ seed });
      assert.deepEqual([setTimeout, Date, Math.random, Reflect.get(performance, "now")], before);
      keys.push((await world.q.lock("a").acquire()).key);
    }
    assert.equal(keys[0], keys[1]);
    assert.notEqual(keys[0], keys[2]);
  });

  test("[VIR-9] close rejects waiting calls with SHUTDOWN and later calls with CLOSED", async () => {
    const world = await virtual();
    await world.q.lock("a").acquire();
    const waiting = world.q.lock("a").acquire();
    await Promise.all([world.close(), assert.rejects(waiting, { code: "SHUTDOWN" })]);
    await assert.rejects(world.q.lock("a").acquire(), { code: "CLOSED" });
  });

  test("[VIR-9] close succeeds although a process is paused for ever", async () => {
    const world = await virtual();
    const other = await world.another("paused");
    await other.q.lock("a").acquire();
    other.pause(Infinity);
    await world.close();
  });

  test("[VIR-6] a pause without a number of milliseconds is refused", async () => {
    await using world = await virtual();
    const other = await world.another("other");
    assert.throws(() => other.pause({ forMs: 1_000 } as never), { code: "INVALID" });
  });
});
