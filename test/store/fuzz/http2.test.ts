/**
 * Fuzzes the HTTP/2 server with slightly corrupt input that arrives in pieces. A connection must
 * either continue or send GOAWAY. It must never throw, and must report the end of every stream that
 * it opened.
 *
 * The inputs start as sequences of real frames. Most mutations leave the frame header intact.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Prng } from "../../../src/base/prng.ts";
import { ConnectionError } from "../../../src/server/http2/errors.ts";
import { FLAG, FRAME } from "../../../src/server/http2/frames.ts";
import { HpackDecoder } from "../../../src/server/http2/hpack-decoder.ts";
import { encodeBlock } from "../../../src/server/http2/hpack-encoder.ts";
import type { HeaderField } from "../../../src/server/http2/hpack-static.ts";
import * as by from "../../server/http2/frames.ts";
import { errorsOf, frame, POST, TestConnection } from "../../server/http2/frames.ts";
import { ModelEncoder } from "../../server/http2/hpack-model.ts";
import { fuzz, mutate } from "./inputs.ts";

const HEAD = encodeBlock([[":status", "200"]]);

function randomFields(random: Prng): readonly HeaderField[] {
  const more: readonly HeaderField[] = [
    ["content-type", "application/grpc"],
    ["grpc-timeout", `${random.below(99)}S`],
    ["te", "trailers"],
    ["content-length", `${random.below(20)}`],
  ];
  return [...POST, ...more.slice(random.below(5))];
}

test(`[H2-9] a corrupt header block is rejected, or decodes to fields that survive a round trip`, () => {
  const { accepted, inputs, hasEnoughInputs } = fuzz((random) => {
    const encoder = new ModelEncoder(random);
    const decoder = new HpackDecoder();
    try {
      for (let left = 1 + random.below(3); left > 0; left--) {
        const block = Uint8Array.from(encoder.block(randomFields(random), true));
        if (random.chance(1, 2)) mutate(random, block);
        const fields = decoder.decode(block, 0, block.length, 1 << 20);
        assert.ok(fields !== undefined, "a short block cannot exceed the header list limit");
        const again = encodeBlock(fields);
        assert.deepEqual(new HpackDecoder().decode(again, 0, again.length, 1 << 20), fields);
      }
    } catch (error) {
      if (error instanceof ConnectionError && error.code === 9) return false;
      throw error;
    }
    return true;
  });
  if (!hasEnoughInputs) return;
  assert.ok(accepted > inputs / 20 && accepted < inputs, `${accepted} accepted`);
});

/** Returns a frame that a well-behaved client might send. `last` is the id of its newest stream. */
function validFrame(random: Prng, encoder: ModelEncoder, last: number, next: () => number): Buffer {
  const id = random.chance(3, 4) ? last : 1 + 2 * random.below((last + 1) / 2);
  const block = (): number[] => encoder.block(randomFields(random), true);
  if (last < 0 || random.chance(2, 5))
    return frame(FRAME.headers, FLAG.endHeaders | random.below(2), next(), block());
  return random.pick([
    () => by.data(id, Buffer.alloc(random.below(300)), random.below(2)),
    () => by.windowUpdate(random.pick([0, id]), 1 + random.below(1 << 20)),
    () => by.settings([4, random.below(1 << 20)], [1, random.below(5_000)]),
    () => by.rstStream(id, 8),
    () => by.ping(),
  ])();
}

function arbitraryFrame(random: Prng, last: number, next: () => number): Buffer {
  const id = random.pick([0, 1, last, last + 1, last + 2]);
  const octets = Buffer.alloc(random.below(300), random.below(256));
  return random.pick([
    () => frame(FRAME.headers, random.below(64) & ~FLAG.endHeaders, next(), octets),
    () => frame(FRAME.continuation, random.below(8), id, octets),
    () => by.settings([random.below(7), random.u32() >>> random.below(32)]),
    () => by.windowUpdate(id, random.u32() >>> random.below(32)),
    () => by.data(id, octets, random.below(16)),
    () => frame(random.below(12), random.below(256), id, octets),
  ])();
}

/** Returns all bytes that a client sends on one connection. Most mutations are inside payloads. */
function randomConversation(random: Prng): Buffer {
  let last = -1;
  const nextId = (): number => (last += 2);
  const encoder = new ModelEncoder(random);
  const frames = Array.from({ length: 1 + random.below(12) }, () => {
    const wild = random.chance(1, 12);
    const each = wild
      ? arbitraryFrame(random, Math.max(1, last), nextId)
      : validFrame(random, encoder, last, nextId);
    if (random.chance(1, 12)) mutate(random, each.subarray(random.chance(1, 8) ? 0 : 9));
    return each;
  });
  const all = Buffer.concat([by.PREFACE, by.settings(), ...frames]);
  if (random.chance(1, 16)) mutate(random, all);
  return random.chance(1, 8) ? all.subarray(0, random.below(all.length + 1)) : all;
}

/** Installs a service that responds, pauses, resets and writes at random. */
function serve(served: TestConnection, random: Prng): void {
  served.onOpened = ({ stream }) => {
    if (random.chance(1, 8)) return stream.reset(8);
    stream.respond(HEAD, random.chance(1, 8));
    if (random.chance(1, 4)) stream.pause();
  };
  served.onReceived = ({ stream }, part) => {
    if (!stream.localEnded && stream.trailers === undefined) stream.write(part);
  };
  served.onFinished = ({ stream }) => {
    if (!stream.localEnded && stream.trailers === undefined) stream.end(HEAD);
  };
}

test(`[H2-9] a connection with corrupt input either continues or ends with one GOAWAY`, () => {
  const ends = new Map<string, number>();
  let streams = 0;
  const { accepted, inputs, hasEnoughInputs } = fuzz((random) => {
    const served = new TestConnection();
    serve(served, random);
    const all = randomConversation(random);
    const errors: string[] = [];
    for (let at = 0; at < all.length;) {
      const end = at + 1 + random.below(all.length);
      errors.push(...errorsOf(served.send(all.subarray(at, end))));
      if (random.chance(1, 4)) for (const { stream } of served.records.values()) stream.resume();
      at = end;
    }
    const away = errors.filter((each) => each.startsWith("GOAWAY"));
    assert.equal(
      away.length,
      served.connection.ended ? 1 : 0,
      "GOAWAY must be sent once, and only when the connection ends",
    );
    served.connection.lost();
    for (const { closed } of served.records.values()) assert.equal(closed, 1);
    streams += served.records.size;
    const how = away[0] ?? "open";
    ends.set(how, (ends.get(how) ?? 0) + 1);
    return away.length === 0;
  });
  if (!hasEnoughInputs) return;
  assert.ok(accepted > inputs / 20 && accepted < inputs, `${accepted} accepted`);
  assert.ok(streams > inputs / 2, `${streams} streams`);
  for (const code of [1, 3, 5, 6, 9])
    assert.ok(
      (ends.get(`GOAWAY ${code}`) ?? 0) > inputs / 1_000,
      `GOAWAY ${code} occurred too rarely`,
    );
});
