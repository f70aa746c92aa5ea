/** Tests the limits on wasted work that an HTTP/2 client can cause. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { encodeBlock } from "../../../src/server/http2/hpack-encoder.ts";
import { FLAG, FRAME } from "../../../src/server/http2/frames.ts";
import * as by from "./frames.ts";
import { errorsOf, frame, POST, TestConnection } from "./frames.ts";

const CALM = "GOAWAY 11";
const ALL = FLAG.endStream | FLAG.endHeaders;
const block = encodeBlock(POST);
const request = (id: number, flags: number): Buffer => frame(FRAME.headers, flags, id, block);

/**
 * Floods the server with frames from `each`, at `perMs` sends per millisecond. Stops after `most`
 * sends, or when the server replies with ENHANCE_YOUR_CALM. Returns the number of accepted sends.
 */
function countUntilGoAway(
  served: TestConnection,
  most: number,
  perMs: number,
  each: (at: number) => Buffer,
): number {
  for (let at = 0; at < most; at++) {
    if (at % perMs === 0) served.nowMs++;
    const errors = errorsOf(served.send(each(at)));
    if (errors.includes(CALM)) return at;
  }
  return most;
}

const id = (at: number): number => 2 * at + 1;

describe("HTTP/2 floods", () => {
  test("[H2-7] a client may cancel all of its 10,000 open calls at once", () => {
    const served = TestConnection.established();
    for (let at = 0; at < 10_000; at++) served.send(request(id(at), FLAG.endHeaders));
    for (let at = 0; at < 10_000; at++)
      assert.deepEqual(errorsOf(served.send(by.rstStream(id(at), 8))), []);
    assert.equal(served.connection.ended, false);
  });

  test("[H2-7] a stream that is reset while the connection's window is empty is not kept", async () => {
    setFlagsFromString("--expose-gc");
    const served = TestConnection.established();
    const streams: WeakRef<object>[] = [];
    served.onOpened = ({ stream }) => {
      streams.push(new WeakRef(stream));
      stream.respond(encodeBlock([[":status", "200"]]), false);
      stream.write(new Uint8Array(40_000));
    };
    for (let at = 0; at < 100; at++) {
      served.send(request(id(at), ALL));
      served.send(by.rstStream(id(at), 8));
    }
    served.records.clear();
    await new Promise(setImmediate);
    (runInNewContext("gc") as () => void)();
    assert.ok(streams.filter((each) => each.deref() !== undefined).length < 10);
    assert.equal(served.connection.ended, false);
  });

  test("[H2-7] Rapid Reset: the connection closes when stream resets exceed the rate limit (1,000/s, burst of 10,000)", () => {
    const reset = (at: number): Buffer =>
      Buffer.concat([request(id(at), FLAG.endHeaders), by.rstStream(id(at), 8)]);
    const fast = countUntilGoAway(TestConnection.established(), 20_000, 10, reset);
    assert.ok(fast > 10_000 && fast < 12_000, `${fast} resets`);
    assert.equal(countUntilGoAway(TestConnection.established(), 30_000, 1, reset), 30_000);
  });

  test("[H2-11] all connections of a client share one limit on stream resets", () => {
    let left = 150;
    const reset = (at: number): Buffer =>
      Buffer.concat([request(id(at), FLAG.endHeaders), by.rstStream(id(at), 8)]);
    const counted = (): TestConnection => {
      const served = new TestConnection();
      served.countReset = (): boolean => left-- > 0;
      served.send(by.PREFACE, by.settings());
      return served;
    };
    assert.equal(countUntilGoAway(counted(), 100, 10, reset), 100);
    const again = countUntilGoAway(counted(), 100, 10, reset);
    assert.ok(again >= 50 && again <= 60, `${again} resets`);
  });

  test("[H2-12] a connection that has yielded to the event loop buffers incoming frames until it resumes", () => {
    const served = TestConnection.established();
    served.mustYield = true;
    assert.deepEqual(served.send(by.ping(), by.ping()), []);
    assert.equal(served.connection.hasPendingInput, true);
    served.send(by.ping());
    served.mustYield = false;
    served.connection.resume(0);
    assert.equal(served.pings, 3);
    assert.equal(served.connection.hasPendingInput, false);
  });

  test("[H2-7] MadeYouReset: provoking the server into resetting a stream counts toward the client's reset limit", () => {
    for (const invalidFrame of [
      (at: number) => by.windowUpdate(id(at), 0),
      (at: number) => by.windowUpdate(id(at), 0x7fff_ffff),
    ]) {
      const times = countUntilGoAway(TestConnection.established(), 20_000, 100, (at) =>
        Buffer.concat([request(id(at), FLAG.endHeaders), invalidFrame(at)]),
      );
      assert.ok(times >= 10_000 && times < 10_600, `${times} invalid frames`);
    }
    const malformed = encodeBlock([[":method", "POST"]]);
    const times = countUntilGoAway(TestConnection.established(), 20_000, 100, (at) =>
      frame(FRAME.headers, ALL, id(at), malformed),
    );
    assert.ok(times >= 10_000 && times < 10_600, `${times} malformed requests`);
  });

  test("[H2-7] a stream over the limit of 10,000 is refused without affecting open streams", () => {
    const served = TestConnection.established();
    for (let at = 0; at < 10_000; at++)
      assert.deepEqual(served.send(request(id(at), FLAG.endHeaders)), []);
    assert.deepEqual(errorsOf(served.send(request(20_001, FLAG.endHeaders))), [
      "RST_STREAM 20001 7",
    ]);
    assert.equal(served.records.has(20_001), false);
    served.send(by.data(1, [1]));
    assert.equal(served.stream(1).content.length, 1);
    served.send(by.rstStream(3, 8));
    assert.deepEqual(served.send(request(20_003, FLAG.endHeaders)), []);
    assert.equal(served.records.has(20_003), true);
  });

  for (const [what, useless] of [
    ["SETTINGS", () => by.settings()],
    ["PRIORITY", () => frame(FRAME.priority, 0, 99, [0, 0, 0, 0, 1])],
    ["empty DATA", () => by.data(1, [])],
    ["padded empty DATA", () => frame(FRAME.data, FLAG.padded, 1, [4, 0, 0, 0, 0])],
    ["unknown frames", () => frame(0xee, 0, 0)],
  ] as const)
    test(`[H2-7] the server closes the connection when a flood of ${what} exceeds the rate limit (100/s, burst of 1,000)`, () => {
      const begun = (): TestConnection => {
        const served = TestConnection.established();
        served.send(request(1, FLAG.endHeaders));
        return served;
      };
      const fast = countUntilGoAway(begun(), 5_000, 10, useless);
      assert.ok(fast >= 1_000 && fast < 1_020, `${fast} frames`);
      const slow = begun();
      for (let at = 0; at < 5_000; at++) {
        slow.nowMs += 10;
        slow.send(useless());
      }
      assert.equal(slow.connection.ended, false);
    });

  test("[H2-7] the connection closes when unread PING replies exceed 4 MiB", () => {
    const served = TestConnection.established();
    const pings = Uint8Array.from(Buffer.concat(Array.from({ length: 1_000 }, () => by.ping())));
    let sent = 0;
    while (!served.connection.ended && sent < 1_000) {
      served.connection.received(pings, 0);
      if (++sent === 40) assert.equal(served.connection.congested, true);
    }
    assert.ok(sent * 17_000 > 4 << 20 && sent * 17_000 < (4 << 20) + 40_000, `${sent} times 1,000`);
    assert.deepEqual(errorsOf(served.take()), [CALM]);
  });

  test("[H2-7] the server refuses new calls at 64 MiB of unread replies and disconnects at 256 MiB", () => {
    const served = TestConnection.established();
    const part = new Uint8Array(8 << 20);
    served.onOpened = ({ stream }) => {
      stream.respond(encodeBlock([[":status", "200"]]), false);
      stream.write(part);
    };
    const refused: number[] = [];
    for (let at = 0; at < 12; at++)
      if (errorsOf(served.send(request(id(at), ALL))).length > 0) refused.push(at);
    assert.deepEqual(refused, [9, 10, 11]);
    // Resetting a stream frees its buffered reply.
    assert.deepEqual(errorsOf(served.send(by.rstStream(5, 8), request(id(12), ALL))), []);
    const { stream } = served.stream(1);
    for (let at = 0; at < 60; at++) stream.write(part);
    assert.equal(served.connection.ended, false, "a single large reply must be allowed");
    served.stream(3).stream.write(part);
    assert.equal(served.connection.ended, true);
    assert.equal(served.stream(1).closed, 1);
  });

  test("[H2-7] with 10,000 open streams, changing the initial window 100,000 times takes under 5 s of CPU", () => {
    const served = TestConnection.established();
    for (let at = 0; at < 10_000; at++) served.send(request(id(at), FLAG.endHeaders));
    const changes = Array.from({ length: 1_000 }, (_, at) => [4, at % 2] as const);
    const { user: before } = process.cpuUsage();
    for (let at = 0; at < 100; at++)
      assert.deepEqual(errorsOf(served.send(by.settings(...changes))), []);
    const { user: after } = process.cpuUsage();
    assert.ok((after - before) / 1_000 < 5_000, `${(after - before) / 1_000} ms`);
  });
});
