import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32cOf } from "../../src/base/crc32c.ts";
import { prng } from "../../src/base/prng.ts";
import { reedSolomon } from "../../src/sdk/structures/index.ts";
import { murmur3 } from "../../src/structures/hash.ts";
import { fc } from "../support/properties.ts";
import { check } from "./samples.ts";

const HEADER = 24;
const code = reedSolomon({ data: 6, parity: 3 });

function contentOf(length: number, seed = 1): Uint8Array {
  const random = prng(seed);
  return Uint8Array.from({ length }, () => random.u32() & 255);
}

/** Changes one byte and recomputes the checksum. */
function forge(fragment: Uint8Array, at: number, value: number): Uint8Array {
  const copy = Buffer.from(fragment.with(at, value));
  const digest = murmur3(copy.subarray(HEADER), copy.length - HEADER, 0);
  copy.writeUInt32BE(crc32cOf(copy, 0, 20, digest[1]), 20);
  return copy;
}

/** Multiplies in GF(2^8) bit by bit. */
function times(a: number, b: number): number {
  return b === 0 ? 0 : (b & 1 ? a : 0) ^ times((a << 1) ^ (a & 0x80 ? 0x11d : 0), b >> 1);
}

test("[ERA-1] all 84 losses of 3 in 9 fragments decode, and all 126 losses of 4 throw", () => {
  const content = contentOf(30_001);
  const fragments = code.encode(content);
  const seen = { 3: 0, 4: 0 };
  for (let mask = 0; mask < 2 ** 9; mask++) {
    const left = fragments.map((fragment, at) => (mask & (1 << at) ? undefined : fragment));
    const lost = left.filter((fragment) => fragment === undefined).length;
    if (lost === 3) assert.deepEqual(code.decode(left), content);
    else if (lost === 4) assert.throws(() => code.decode(left), /DAMAGED.*there are 5/);
    else continue;
    seen[lost]++;
  }
  assert.deepEqual(seen, { 3: 84, 4: 126 });
});

test("[ERA-1] any code restores any content from any `data` fragments, at any alignment", async () => {
  const cases = fc
    .record({ data: fc.integer({ min: 1, max: 20 }), parity: fc.nat(10) })
    .chain(({ data, parity }) => {
      const indexes = Array.from({ length: data + parity }, (_, at) => at);
      const kept = fc.shuffledSubarray(indexes, { minLength: data, maxLength: data });
      return fc.tuple(fc.constant({ data, parity }), kept, fc.nat(200), fc.nat(3));
    });
  await check(
    fc.property(cases, ([options, kept, length, offset]) => {
      const any = reedSolomon(options);
      const fragments = any.encode(contentOf(length));
      const left = kept.map((at) =>
        Buffer.concat([Buffer.alloc(offset), fragments[at] as Uint8Array]).subarray(offset),
      );
      assert.deepEqual(any.decode(left), contentOf(length));
      assert.deepEqual(any.repair(left), fragments);
    }),
  );
});

test("[ERA-1] the widest codes restore their content from the last fragments", () => {
  for (const data of [1, 128, 255, 256]) {
    const wide = reedSolomon({ data, parity: 256 - data });
    assert.deepEqual(wide.decode(wide.encode(contentOf(1_000)).slice(-data)), contentOf(1_000));
  }
});

test("[ERA-2] a changed or shortened fragment counts as lost", async () => {
  const content = contentOf(100);
  const fragments = code.encode(content);
  const damage = fc.tuple(fc.nat(8), fc.nat(HEADER + 19), fc.nat(255));
  await check(
    fc.property(damage, ([index, at, flip]) => {
      const good = fragments[index] as Uint8Array;
      const bad = flip === 0 ? good.subarray(0, at) : good.with(at, (good[at] as number) ^ flip);
      const others = fragments.toSpliced(index, 1);
      assert.deepEqual(code.decode([bad, ...others.slice(2)]), content);
      assert.throws(() => code.decode([bad, ...others.slice(3)]), /fragments\[0\] is damaged/);
    }),
  );
});

test("[ERA-2] fragments of two versions, repeated ones and those of other codes are not combined", () => {
  const content = contentOf(600);
  const before = code.encode(content);
  const after = code.encode(content.with(599, (content[599] as number) ^ 1));
  assert.deepEqual(code.decode([...after.slice(0, 3), ...before.slice(3)]), content);
  assert.throws(
    () => code.decode([...after.slice(0, 4), ...before.slice(4)]),
    /DAMAGED.*another content/,
  );
  assert.throws(() => code.decode([...before, ...after]), /INVALID.*two different contents/);
  assert.throws(() => code.decode([...before.slice(4), ...before.slice(4)]), /there are 5/);
  assert.throws(
    () => reedSolomon({ data: 4, parity: 2 }).decode(before),
    /DAMAGED.*made with \{ data: 6, parity: 3 \}/,
  );
});

test("[ERA-2] two versions of pages that end with their own CRC-32C are not combined", () => {
  const pageOf = (seed: number): Buffer => {
    const page = Buffer.from(contentOf(64, seed));
    page.writeUInt32LE(crc32cOf(page, 0, 60), 60);
    return page;
  };
  const fileOf = (seed: number): Uint8Array =>
    new Uint8Array(Buffer.concat(Array.from({ length: 12 }, (_, at) => pageOf(seed + at))));
  const stale = code.encode(fileOf(1))[0] as Uint8Array;
  const [first, ...others] = code.encode(fileOf(100));
  const torn = (first as Uint8Array).slice();
  torn.set(stale.subarray(HEADER, HEADER + 64), HEADER);
  for (const bad of [stale, torn]) assert.deepEqual(code.decode([bad, ...others]), fileOf(100));
});

test("[ERA-2] a fragment that was damaged before its checksum was computed gives an error", () => {
  const fragments = code.encode(contentOf(100)).slice(3);
  for (const [index, good] of fragments.entries())
    for (const at of [2, 3, 4, 5, 8, 11, 12, HEADER, good.length - 1]) {
      const bad = forge(good, at, (good[at] as number) ^ 0x41);
      assert.throws(() => code.decode(fragments.with(index, bad)), { code: "DAMAGED" });
    }
});

// Users have stored fragments in this format. Do not change the pinned checksum.
test("[ERA-3] data fragments hold the content, and parity fragments its Cauchy sums", () => {
  const content = contentOf(24 * 1_100);
  const wide = reedSolomon({ data: 6, parity: 5 }).encode(content);
  const bodies = wide.map((fragment) => fragment.subarray(HEADER));
  assert.deepEqual(Buffer.concat(bodies.slice(0, 6)), Buffer.from(content));
  const elements = Array.from({ length: 256 }, (_, at) => at);
  for (let index = 6; index < 11; index++) {
    const weights = elements
      .slice(0, 6)
      .map((column) => elements.findIndex((each) => times(each, index ^ column) === 1));
    const sumAt = (at: number): number =>
      weights.reduce((sum, weight, column) => sum ^ times(weight, bodies[column]?.[at] ?? 0), 0);
    assert.deepEqual(
      bodies[index],
      new Uint8Array(4_400).map((_, at) => sumAt(at)),
    );
  }
  const all = Buffer.concat(code.encode(Buffer.from("The format does not change.")));
  assert.equal(crc32cOf(all, 0, all.length), 3_481_526_835);
});

test("[STRUCT-4] reedSolomon refuses wrong arguments", () => {
  const wrong = [
    () => reedSolomon(undefined as never),
    () => reedSolomon({ data: 0, parity: 1 }),
    () => reedSolomon({ data: 200, parity: 57 }),
    () => reedSolomon({ k: 6, m: 3 } as never),
    () => code.encode("text" as never),
    () => code.decode(new Uint8Array(9) as never),
    () => code.decode(["text"] as never),
  ];
  for (const call of wrong) assert.throws(call, { code: "INVALID" }, String(call));
});
