/** Tests the `share` option, with which each process takes some capacity in advance. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { LimitOptions, Quorate } from "../../../../src/sdk/index.ts";
import { virtual, type Virtual } from "../../../../src/testing/index.ts";

const shared = { rate: "600/min", burst: 60, onOutage: "closed", share: true } as const;
const MINUTE_MS = 60_000;

/** Counts the calls that `q` makes to the backend. */
function countRequests(q: Quorate): { calls: number } {
  const { keyspace } = q.commitment;
  const run = keyspace.run.bind(keyspace);
  const count = { calls: 0 };
  Object.assign(keyspace, {
    run: (...given: Parameters<typeof run>) => {
      count.calls++;
      return run(...given);
    },
  });
  return count;
}

/**
 * Starts one process per interval in `everyMs`, each calling `allow` for 3 minutes. Returns the
 * admission times in ms, the number of calls and the number of backend requests.
 */
async function load(
  made: Virtual,
  everyMs: readonly number[],
  options: LimitOptions = shared,
): Promise<{
  readonly admitted: readonly number[];
  readonly asked: number;
  readonly sent: number;
}> {
  const processes = await Promise.all(everyMs.map((_, at) => made.another(`client ${at}`)));
  const { clock } = made;
  const counts = processes.map(({ q }) => countRequests(q));
  const admitted: number[] = [];
  let asked = 0;
  const until = clock.elapsedMs + 3 * MINUTE_MS;
  const loops = processes.map(async ({ q }, at) => {
    while (clock.elapsedMs < until) {
      asked++;
      if ((await q.limit("api", options).allow("ann")).ok) admitted.push(clock.elapsedMs);
      await clock.sleep(everyMs[at] ?? 0);
    }
  });
  await clock.runUntil(Promise.all(loops));
  const sent = counts.reduce((sum, { calls }) => sum + calls, 0);
  return { admitted, asked, sent };
}

/** Returns the largest number of calls admitted in any one-minute window. */
function maxPerMinute(times: readonly number[]): number {
  let [most, from] = [0, 0];
  for (const [at, time] of times.entries()) {
    while (time - (times[from] ?? 0) >= MINUTE_MS) from++;
    most = Math.max(most, at - from + 1);
  }
  return most;
}

describe("rate limits whose processes reserve capacity in advance", { timeout: 300_000 }, () => {
  test("[LIM-13] processes with uneven load use at least 95 % of the rate and exceed it by at most 5 %", async () => {
    await using made = await virtual();
    const { admitted } = await load(made, [100, 150, 200, 400, 800, 1_500, 4_000, 9_000]);
    const budget = 60 + 3 * 600;
    assert.ok(admitted.length >= 0.95 * budget, `${admitted.length} of ${budget}`);
    const most = maxPerMinute(admitted);
    assert.ok(most <= 60 + 600 * 1.05, `${most} in one minute`);
  });

  for (const restMs of [0, 2_900, 70_000])
    test(`[LIM-13] processes that reserve capacity and then idle for ${restMs} ms exceed the rate by at most 5 %`, async () => {
      await using made = await virtual();
      const names = Array.from({ length: 8 }, (_, at) => `client ${at}`);
      const processes = await Promise.all(names.map((name) => made.another(name)));
      const handles = processes.map(({ q }) => q.limit("api", { ...shared, burst: 600 }));
      const admitted: number[] = [];
      const callAll = async (): Promise<void> => {
        for (const each of handles)
          if ((await each.allow("ann")).ok) admitted.push(made.clock.elapsedMs);
      };
      for (let at = 0; at < 20; at++) await callAll();
      await made.clock.advance(restMs);
      for (let ms = 0; ms < MINUTE_MS; ms += 100) {
        await callAll();
        await made.clock.advance(100);
      }
      const most = maxPerMinute(admitted);
      assert.ok(most > 1_100 && most <= 600 + 600 * 1.05, `${most} in one minute`);
    });

  test("[LIM-13] below the rate, all calls are admitted and most need no round trip", async () => {
    await using made = await virtual();
    const pace = [200, 400, 800, 1_000, 2_000, 2_000, 4_000, 9_000];
    const { admitted, asked, sent } = await load(made, pace, { ...shared, burst: 600 });
    assert.equal(admitted.length, asked);
    assert.ok(sent < asked / 3, `${sent} backend requests for ${asked} calls`);
  });

  test("[LIM-13] 4 processes that call in turn together admit exactly as many calls as the burst size", async () => {
    await using made = await virtual();
    const others = await Promise.all(["b", "c", "d"].map((name) => made.another(name)));
    const handles = [made.q, ...others.map(({ q }) => q)].map((q) => q.limit("api", shared));
    let admitted = 0;
    for (let refused = 0; refused < handles.length;) {
      refused = 0;
      for (const each of handles) {
        if ((await each.allow("ann")).ok) admitted++;
        else refused++;
      }
    }
    assert.equal(admitted, 60);
  });

  test("[LIM-13] when the capacity that a process reserved expires, its next call returns the unused part", async () => {
    await using made = await virtual();
    const api = made.q.limit("api", { ...shared, rate: "600/d", burst: 600 });
    for (let at = 0; at < 20; at++) assert.ok((await api.allow("ann")).ok);
    assert.ok((await api.get("ann")).remaining < 580, "the process should hold a share");
    // The capacity that the process reserved expires. The next call returns the unused part.
    await made.clock.advance(10_000);
    assert.ok((await api.allow("ann")).ok);
    assert.equal((await api.get("ann")).remaining, 579);
  });
});
