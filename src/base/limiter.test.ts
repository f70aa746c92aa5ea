/** Tests the order of a limiter's slots, and that a call that gives up takes none. */
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { Limiter } from "./limiter.ts";

function limiterOf(slots: number) {
  const timers = new Set<() => void>();
  const after = (_: number, fire: () => void) => {
    timers.add(fire);
    return () => void timers.delete(fire);
  };
  return { limiter: new Limiter(slots, { after }), timers };
}

const neverRuns = (): never => assert.fail("the work began");

test("calls get the free slots in order, and a withdrawn call gets none", () => {
  const { limiter } = limiterOf(2);
  const started: number[] = [];
  const withdrawals = [0, 1, 2, 3, 4].map((at) => limiter.request(() => started.push(at)));
  assert.deepEqual([started, limiter.length], [[0, 1], 5]);
  withdrawals[2]?.();
  limiter.release();
  withdrawals[3]?.();
  assert.deepEqual([started, limiter.length], [[0, 1, 3], 3]);
});

test("a call that is aborted or times out while it waits is definite, and never runs", async () => {
  const { limiter, timers } = limiterOf(1);
  await limiter.acquire({});
  const stop = new AbortController();
  const aborted = limiter.run("x", { signal: stop.signal }, neverRuns);
  const late = limiter.run("x", { timeoutMs: 5 }, neverRuns);
  stop.abort();
  await assert.rejects(aborted, { code: "ABORTED", outcome: "definite" });
  for (const fire of timers) fire();
  await assert.rejects(late, { code: "TIMEOUT", outcome: "definite" });
  assert.equal(limiter.length, 1);
});

test("a call frees its slot if its work throws, or if it is aborted just before the work", async () => {
  const { limiter } = limiterOf(1);
  await assert.rejects(
    limiter.run("x", {}, () => Promise.reject(new Error("broken"))),
    /broken/,
  );
  const stop = new AbortController();
  const aborted = limiter.run("x", { signal: stop.signal }, neverRuns);
  stop.abort();
  await assert.rejects(aborted, { code: "ABORTED" });
  assert.equal(limiter.length, 0);
});

test("only a waiting call has a timer and a listener", async () => {
  const { limiter, timers } = limiterOf(1);
  const limits = { signal: new AbortController().signal, timeoutMs: 5 };
  const counts = () => [timers.size, getEventListeners(limits.signal, "abort").length];
  const calls = [limiter.acquire(limits), limiter.acquire(limits)];
  assert.deepEqual(counts(), [1, 1]);
  limiter.release();
  assert.deepEqual(await Promise.all(calls), [true, true]);
  assert.deepEqual(counts(), [0, 0]);
});
