/** Tests the scanner from which the flood limits get their frames. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import { FrameScanner } from "../../../src/server/http/http2-frames.ts";
import { seeds } from "../../support/effort.ts";
import { frame, PREFACE } from "./frames.ts";

test("[H2-7] each frame is counted once, however the byte stream is split", () => {
  for (const seed of seeds({ count: 200, ms: 200 })) {
    const random = prng(seed);
    const types = Array.from({ length: 20 }, () => random.below(12));
    const frames = types.map((type) => frame(type, 0, 1, Buffer.alloc(random.below(30), 0xff)));
    const bytes = Buffer.concat([PREFACE, ...frames]);
    const seen: number[] = [];
    const scanner = new FrameScanner(PREFACE.length, ({ type }) => seen.push(type));
    for (let at = 0; at < bytes.length;)
      at += scanner.scan(bytes.subarray(at, at + random.below(40)));
    assert.deepEqual(seen, types, `seed ${seed}`);
  }
});
