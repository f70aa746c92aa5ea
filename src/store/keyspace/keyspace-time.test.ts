import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../base/prng.ts";
import { KeyspaceTime } from "./keyspace-time.ts";

const DAY = 86_400_000;
const START = 1_700_000_000_000;

function started(last: number, wall: number): KeyspaceTime {
  return KeyspaceTime.start(last, 0, wall);
}

for (const [name, jump] of [
  ["ahead", DAY],
  ["back", -DAY],
] as const) {
  test(`[TIME-SLEW] a wall clock that jumps a day ${name} changes time by a tenth of what passes (one replica)`, () => {
    const time = started(START, START);
    for (let at = 100; at <= 60_000; at += 100) {
      const now = time.advance(at, START + jump + at);
      assert.ok(Math.abs(now - START - at) <= at * 0.1 + 0.001, `${now - START} ms after ${at} ms`);
      assert.equal(time.isDoubtful, true);
    }
  });
}

test("[TIME-SLEW] time meets the wall clock again and the disagreement ends (one replica)", () => {
  const time = started(START, START);
  time.advance(1_000, START + 6_000);
  assert.equal(time.isDoubtful, true);
  let at = 1_000;
  while (time.isDoubtful && at < 100_000) time.advance((at += 100), START + 5_000 + at);
  assert.ok(at < 51_000, `agreed after ${at} ms`);
  assert.equal(time.advance(at + 60_000, START + 65_000 + at), START + 65_000 + at);
});

test("[TIME-FORWARD] time never decreases and never stops, whatever both clocks do (one replica)", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = prng(seed);
    const time = started(START, START);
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

test("[TIME-STEP] a start steps forward to the wall clock, however long the store rested (one replica)", () => {
  for (const rested of [1, DAY, 400 * DAY]) {
    const time = started(START, START + rested);
    assert.equal(time.advance(0, START + rested), START + rested);
  }
});

test("[TIME-STEP] a step of more than a day is shown for an hour, a shorter one is not (one replica)", () => {
  const usual = started(START, START + DAY);
  assert.equal(usual.isDoubtful, false);
  const later = START + DAY + 1;
  const long = started(START, later);
  for (const [atMs, isShown] of [
    [0, true],
    [3_599_999, true],
    [3_600_000, false],
  ] as const) {
    long.advance(atMs, later + atMs);
    assert.equal(long.isDoubtful, isShown, `after ${atMs} ms`);
  }
});

test("[TIME-STEP] after a start with a clock that was far ahead and is right again, time goes on at nine tenths (one replica)", () => {
  const wrong = started(START, START + 1_000 * DAY).advance(0, START + 1_000 * DAY);
  const time = started(wrong, START);
  assert.equal(time.advance(10_000, START + 10_000), wrong + 9_000);
  assert.equal(time.isDoubtful, true);
});

test("[TIME-STEP] a start with a wall clock behind goes on from the last committed time (one replica)", () => {
  const time = started(START, START - 30 * DAY);
  assert.equal(time.advance(0, START - 30 * DAY), START);
  const later = time.advance(1_000, START - 30 * DAY + 1_000);
  assert.ok(later >= START + 900 && later <= START + 1_000);
});

test("[TIME-STEP] a fresh store takes the wall clock whatever it says (one replica)", () => {
  assert.equal(started(0, START).advance(0, START), START);
});
