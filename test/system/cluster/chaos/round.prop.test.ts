/** Tests the chaos test's fault generator and memory check, without a cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../support/properties.ts";
import { prng } from "../../../../src/base/prng.ts";
import { isFlat } from "./memory.ts";
import { randomRound, ROUND_MS } from "./round.ts";

const names = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, at) => `m${at + 1}`);

test("[CLS-21] rounds of faults are reproducible, and a round never pauses or partitions the member that it kills", async () => {
  await fc.assert(
    fc.property(fc.nat(), fc.integer({ min: 2, max: 7 }), (seed, count) => {
      const [random, again] = [prng(seed), prng(seed)];
      for (let at = 0; at < 20; at++) {
        const round = randomRound(random, names(count));
        assert.deepEqual(randomRound(again, names(count)), round);
        const { victim, disturbance } = round;
        assert.ok(disturbance !== undefined && disturbance.member !== victim);
        const { member, afterMs, forMs, what } = disturbance;
        assert.ok(afterMs + forMs < ROUND_MS);
        if (what.kind === "part")
          assert.ok(what.others.length > 0 && !what.others.includes(member));
      }
    }),
  );
});

test("[CLS-21] 200 rounds include every kind of fault and both partition directions", () => {
  const random = prng(1);
  const rounds = Array.from({ length: 200 }, () => randomRound(random, names(3)));
  const kinds = new Set(
    rounds.map(({ disturbance }) => {
      const what = disturbance?.what ?? assert.fail("the round has no pause or partition");
      return what.kind === "stop" ? "stop" : `${what.isDeaf}, ${what.rule}, ${what.others.length}`;
    }),
  );
  assert.equal(kinds.size, 9, [...kinds].join("; "));
  assert.ok(rounds.some(({ failingWrite }) => failingWrite !== undefined));
});

test("[CLS-21] the memory check accepts usage that levels off and rejects usage that keeps growing", () => {
  const minutes = Array.from({ length: 30 }, (_, at) => at);
  assert.equal(isFlat(minutes.map((at) => 100 + Math.min(at, 9) * 10)), true);
  assert.equal(isFlat(minutes.map((at) => 100 + at * 10)), false);
  assert.equal(isFlat(minutes.slice(0, 5)), undefined);
});
