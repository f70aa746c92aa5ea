import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../base/prng.ts";
import { KeyspaceTime } from "./keyspace-time.ts";

const DAY = 86_400_000;
const START = 1_700_000_000_000;

function startClock(last: number, wall: number): KeyspaceTime {
  return KeyspaceTime.start(last, 0, wall);
}

for (const [name, jump] of [
  ["ahead", DAY],
  ["back", -DAY],
] as const) {
  test(`[TIME-SLEW] when the wall clock jumps a day ${name}, the store's clock changes speed by at most 10%`, () => {
    const time = startClock(START, START);
    for (let at = 100; at <= 60_000; at += 100) {
      const now = time.advance(at, START + jump + at);
      assert.ok(Math.abs(now - START - at) <= at * 0.1 + 0.001, `${now - START} ms after ${at} ms`);
      assert.equal(time.needsAlarm, true);
    }
  });
}

test("[TIME-SLEW] the store's clock catches up with the wall clock, and the CLOCK alarm clears", () => {
  const time = startClock(START, START);
  time.advance(1_000, START + 6_000);
  assert.equal(time.needsAlarm, true);
  let at = 1_000;
  while (time.needsAlarm && at < 100_000) time.advance((at += 100), START + 5_000 + at);
  assert.ok(at < 51_000, `agreed after ${at} ms`);
  assert.equal(time.advance(at + 60_000, START + 65_000 + at), START + 65_000 + at);
});

test("[TIME-FORWARD] the store's clock keeps advancing when the wall and monotonic clocks jump at random", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = prng(seed);
    const time = startClock(START, START);
    let monotonic = 0;
    let before = START;
    for (let step = 0; step < 200; step++) {
      const elapsed = random.chance(1, 4) ? -random.below(50) : random.below(2_000);
      monotonic += elapsed;
      const now = time.advance(monotonic, START + random.below(4 * DAY) - 2 * DAY);
      assert.ok(now >= before, `seed ${seed}: went back by ${before - now} ms`);
      before = now;
    }
    const stopped = time.advance((monotonic += 1_000_000), START - DAY);
    assert.ok(stopped > before, `seed ${seed}: did not move`);
  }
});

test("[TIME-STEP] at startup, the store's clock jumps forward to the wall clock after any length of downtime", () => {
  for (const downtime of [1, DAY, 400 * DAY]) {
    const time = startClock(START, START + downtime);
    assert.equal(time.advance(0, START + downtime), START + downtime);
  }
});

test("[TIME-STEP] a jump of the store's clock raises a one-hour alarm only if the jump exceeds a day", () => {
  const usual = startClock(START, START + DAY);
  assert.equal(usual.needsAlarm, false);
  const later = START + DAY + 1;
  const long = startClock(START, later);
  for (const [atMs, isRaised] of [
    [0, true],
    [3_599_999, true],
    [3_600_000, false],
  ] as const) {
    long.advance(atMs, later + atMs);
    assert.equal(long.needsAlarm, isRaised, `after ${atMs} ms`);
  }
});

test("[TIME-STEP] the store's clock runs at 90% speed after the wall clock is set back from the far future", () => {
  const wrong = startClock(START, START + 1_000 * DAY).advance(0, START + 1_000 * DAY);
  const time = startClock(wrong, START);
  assert.equal(time.advance(10_000, START + 10_000), wrong + 9_000);
  assert.equal(time.needsAlarm, true);
});

test("[TIME-STEP] if the wall clock is behind at startup, time continues from the last committed time", () => {
  const time = startClock(START, START - 30 * DAY);
  assert.equal(time.advance(0, START - 30 * DAY), START);
  const later = time.advance(1_000, START - 30 * DAY + 1_000);
  assert.ok(later >= START + 900 && later <= START + 1_000);
});

test("[TIME-STEP] a new store starts at the wall clock's time", () => {
  assert.equal(startClock(0, START).advance(0, START), START);
});
