import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../support/properties.ts";
import { jump, jumpHash } from "../../src/structures/assignment/jump.ts";
import type { Placement } from "../../src/structures/assignment/nodes.ts";
import { rendezvousHash } from "../../src/structures/assignment/rendezvous.ts";
import { boundedLoadRing, hashRing, type NodeLoad } from "../../src/structures/assignment/ring.ts";
import { hashKey, mix } from "../../src/structures/hash.ts";
import { assertNear, check, mean, names, tally } from "./samples.ts";

const nodeNames = fc.uniqueArray(fc.string({ minLength: 1 }), { minLength: 2, maxLength: 8 });
const weights = fc.dictionary(fc.string({ minLength: 1 }), fc.constantFrom<number>(0.5, 1, 3), {
  minKeys: 2,
  maxKeys: 6,
});
const few = names("key", 50);
const many = names("key", 100_000);
const owners = (placement: Pick<Placement, "get">, keys: string[]): string[] =>
  keys.map((key) => placement.get(key));

/** Returns the relative standard deviation of the node loads, corrected for sampling noise. */
function deviation(placement: Pick<Placement, "get">): number {
  const loads = [...tally(owners(placement, many)).values()];
  const average = mean(loads);
  return (
    Math.sqrt(Math.max(0, mean(loads.map((load) => (load - average) ** 2)) - average)) / average
  );
}

for (const [name, create] of Object.entries({ hashRing, rendezvousHash })) {
  test(`[PLACE-1] ${name}: removing or reordering nodes does not change how a key ranks the remaining nodes`, async () => {
    await check(
      fc.property(weights, (nodes) => {
        const [[gone] = [], ...rest] = Object.entries(nodes);
        const [before, after] = [create(nodes), create(Object.fromEntries(rest.toReversed()))];
        for (const key of few) {
          const ranking = before.replicas(key, 100);
          assert.deepEqual(ranking.toSorted(), before.nodes);
          assert.equal(before.get(key), ranking[0]);
          assert.deepEqual(
            after.replicas(key, 3),
            ranking.filter((node) => node !== gone).slice(0, 3),
          );
        }
      }),
    );
  });

  test(`[PLACE-2] ${name}: a node with three times the weight gets three times the keys`, () => {
    assertNear(
      tally(owners(create({ small: 30, large: 90 }), many)).get("large") ?? 0,
      75_000,
      1_000,
    );
  });
}

test("[PLACE-1] a hash ring assigns a key to the nearest virtual node clockwise", async () => {
  await check(
    fc.property(nodeNames, fc.string(), (nodes, key) => {
      const position = hashKey("test", key)[0];
      const distance = (node: string): number => {
        const hash = hashKey("test", node);
        return Math.min(
          ...[0, 1].map((point) => (mix(mix(hash[0] + point) ^ hash[1]) - position) >>> 0),
        );
      };
      assert.equal(
        hashRing(nodes, { virtualNodes: 2 }).get(key),
        nodes.toSorted((a, b) => distance(a) - distance(b))[0],
      );
    }),
  );
});

// The expected deviations come from Lamping and Veach (2014), §3.1. One ring is a small sample, so
// the test averages several rings.
for (const [virtualNodes, nodes, published] of [
  [100, 500, 0.1],
  [1_000, 100, 0.032],
] as const)
  test(`[PLACE-2] with ${virtualNodes} virtual nodes, the load on a ring deviates by ${published} ± 0.004`, (t) => {
    const measured = mean(
      names("ring", 8).map((ring) => deviation(hashRing(names(ring, nodes), { virtualNodes }))),
    );
    t.diagnostic(`measured ${measured}`);
    assertNear(measured, published, 0.004);
  });

test("[PLACE-2] rendezvous and jump hashing spread keys evenly", () => {
  const nodes = names("node", 10);
  const jumping = { get: (key: string) => `node-${jumpHash(key, 10)}` };
  for (const placement of [rendezvousHash(nodes), jumping]) {
    const loads = tally(owners(placement, many));
    for (const node of nodes) assertNear(loads.get(node) ?? 0, 10_000, 380);
  }
});

test("[PLACE-3] with bounded load, a hot key goes to the first node on the ring that is below its cap", async () => {
  const steps = fc.array(fc.nat(20), { minLength: 60 });
  await check(
    fc.property(
      weights,
      weights,
      fc.constantFrom(1, 1.25, 2),
      steps,
      (first, added, factor, steps) => {
        const bounded = boundedLoadRing(first, { factor });
        const held: NodeLoad[] = [];
        const load = (node: string): number => held.filter((each) => each.node === node).length;
        for (const nodes of [first, { ...first, ...added }, added]) {
          bounded.setNodes(nodes);
          const ring = hashRing(nodes);
          const sum = Object.values(nodes).reduce((a, b) => a + b);
          const cap = (node: string): number =>
            Math.ceil((factor * (held.length + 1) * (nodes[node] ?? 0)) / sum);
          for (const step of steps) {
            const expected = ring.replicas(step % 2, 100).find((node) => load(node) < cap(node));
            const acquired = bounded.acquire(step % 2);
            assert.equal(acquired.node, expected);
            held.push(acquired);
            for (using ended of held.splice(step, 1)) ended.release();
            assert.equal(bounded.load(acquired.node), load(acquired.node));
          }
        }
      },
    ),
  );
});

test("[PLACE-1] jump hashing matches a bigint version of the published algorithm, and moves keys only to a new bucket", async () => {
  assert.deepEqual(
    [jump(0, 42, 57), jump(0, 0xdead10cc, 666), jump(0, 256, 1_024)],
    [43, 361, 520],
  );
  await check(
    fc.property(
      fc.bigInt(0n, 2n ** 64n - 1n),
      fc.integer({ min: 1, max: 2 ** 31 - 2 }),
      (key, buckets) => {
        let bucket = -1;
        for (let next = 0, state = key; next < buckets;) {
          bucket = next;
          state = BigInt.asUintN(64, state * 2862933555777941757n + 1n);
          next = Math.floor((bucket + 1) * (2 ** 31 / Number((state >> 33n) + 1n)));
        }
        assert.equal(jump(Number(key >> 32n), Number(key % 2n ** 32n), buckets), bucket);
        assert.ok([jumpHash(key, buckets), buckets].includes(jumpHash(key, buckets + 1)));
      },
    ),
  );
});
