/** Tests how the flood limits count frames. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import { FrameScanner } from "../../../src/server/http/http2-frames.ts";
import { FloodGuard } from "../../../src/server/http/http2-limits.ts";
import { seeds } from "../../support/effort.ts";
import { frame, PREFACE, rstStream } from "./frames.ts";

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

test("[H2-7] the resets of both sides count, except the server's after a whole response", (t) => {
  t.mock.method(performance, "now", () => 0);
  const reasons: string[] = [];
  const fail = (reason: string): void => void reasons.push(reason);
  const guard = new FloodGuard({ hasStreams: () => true, countReset: () => true, fail });
  const sent = new FrameScanner(0, (each) => guard.sent(each));
  const received = new FrameScanner(0, (each) => guard.received(each));
  for (let at = 0; at < 5_000; at++) {
    sent.scan(Buffer.concat([rstStream(1, 0), rstStream(3, 1)]));
    received.scan(rstStream(5, 0));
  }
  assert.equal(reasons.length, 0);
  sent.scan(rstStream(7, 1));
  assert.deepEqual(reasons, ["too many stream resets"]);
});
