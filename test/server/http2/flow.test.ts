/** Tests flow control in both directions, fair scheduling of streams, and connection shutdown. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { encodeBlock } from "../../../src/server/http2/hpack-encoder.ts";
import { FLAG, FRAME } from "../../../src/server/http2/frames.ts";
import * as by from "./frames.ts";
import type { Frame } from "./frames.ts";
import { errorsOf, POST, TestConnection } from "./frames.ts";

const ALL = FLAG.endStream | FLAG.endHeaders;
const HEAD = encodeBlock([[":status", "200"]]);
const TRAILERS = encodeBlock([["grpc-status", "0"]]);
const MIB: number = 1 << 20;
const INITIAL_WINDOW = 4;

const contentOf = (frames: readonly Frame[], stream: number): number =>
  frames
    .filter((each) => each.type === FRAME.data && each.stream === stream)
    .reduce((sum, { payload }) => sum + payload.length, 0);
const updates = (frames: readonly Frame[], stream: number): number[] =>
  frames
    .filter((each) => each.type === FRAME.windowUpdate && each.stream === stream)
    .map(({ payload }) => payload.readUInt32BE());
/** Returns DATA frames of 16 KiB that carry `bytes` bytes in total. */
const dataFrames = (stream: number, bytes: number): Buffer[] =>
  Array.from({ length: bytes / 16_384 }, () => by.data(stream, Buffer.alloc(16_384)));

/** Makes `served` reply to each request with `bytes` bytes and trailers. */
function replyWith(served: TestConnection, bytes: number): TestConnection {
  served.onOpened = ({ stream }) => {
    stream.respond(HEAD, false);
    stream.write(new Uint8Array(bytes));
    stream.end(TRAILERS);
  };
  return served;
}

describe("HTTP/2 flow control", () => {
  test("[H2-4] a reply is sent one byte at a time when the stream window is 1", () => {
    const served = replyWith(TestConnection.established([INITIAL_WINDOW, 1]), 40);
    const first = served.send(by.headers(1, POST, ALL));
    assert.equal(contentOf(first, 1), 1);
    for (let sent = 1; sent < 39; sent++)
      assert.equal(contentOf(served.send(by.windowUpdate(1, 1)), 1), 1);
    const last = served.send(by.windowUpdate(1, 1));
    assert.deepEqual(
      last.map(({ type, flags }) => [type, flags]),
      [
        [FRAME.data, 0],
        [FRAME.headers, ALL],
      ],
    );
    assert.equal(served.stream(1).closed, 1);
  });

  test("[H2-4] concurrent replies together never exceed the connection window", () => {
    const served = replyWith(TestConnection.established([INITIAL_WINDOW, MIB]), 40_000);
    const frames = served.send(...[1, 3, 5].map((id) => by.headers(id, POST, ALL)));
    const sent = [1, 3, 5].map((id) => contentOf(frames, id));
    assert.equal(sent[0], 16_384 + 16_383, "the first stream must have sent two frames");
    assert.equal(
      sent.reduce((sum, each) => sum + each, 0),
      65_535,
    );
    const rest = served.send(by.windowUpdate(0, MIB));
    assert.deepEqual(
      [1, 3, 5].map((id) => contentOf(rest, id)),
      sent.map((each) => 40_000 - each),
    );
    assert.deepEqual(
      [...served.records.values()].map(({ closed }) => closed),
      [1, 1, 1],
    );
  });

  test("[H2-4] streams send frames round-robin, and a stream with no window is skipped", () => {
    const served = replyWith(TestConnection.established([INITIAL_WINDOW, 0]), 50_000);
    served.send(by.windowUpdate(0, MIB), ...[1, 3, 5].map((id) => by.headers(id, POST, ALL)));
    const frames = served.send(by.windowUpdate(3, MIB), by.windowUpdate(5, MIB));
    const order = frames.filter(({ type }) => type === FRAME.data).map(({ stream }) => stream);
    assert.deepEqual(order, [3, 5, 3, 5, 3, 5, 3, 5]);
    assert.equal(served.stream(1).closed, 0);
  });

  test("[H2-4] a short reply is sent between the frames of an earlier long reply", () => {
    const served = TestConnection.established([INITIAL_WINDOW, MIB]);
    served.onOpened = ({ stream }) => {
      stream.respond(HEAD, false);
      stream.write(new Uint8Array(stream.id === 1 ? 20_000 : 10));
    };
    const frames = served.send(by.headers(1, POST, ALL), by.headers(3, POST, ALL));
    const order = frames.filter(({ type }) => type === FRAME.data).map(({ stream }) => stream);
    assert.deepEqual(order, [1, 3, 1]);
  });

  test("[H2-4] if SETTINGS makes a stream's window negative, the stream sends nothing until the window is positive", () => {
    const served = replyWith(TestConnection.established(), 100_000);
    assert.equal(contentOf(served.send(by.headers(1, POST, ALL)), 1), 65_535);
    // The window is now 0. Lowering the initial window from 65,535 to 10,000 makes it -55,535.
    const settled = served.send(by.settings([INITIAL_WINDOW, 10_000]), by.windowUpdate(0, MIB));
    assert.equal(contentOf(settled, 1), 0);
    assert.equal(contentOf(served.send(by.windowUpdate(1, 55_535)), 1), 0);
    assert.equal(contentOf(served.send(by.windowUpdate(1, 7)), 1), 7);
    assert.equal(contentOf(served.send(by.settings([INITIAL_WINDOW, 10_100])), 1), 100);
  });

  test("[H2-4] `write` returns false at 64 KiB of buffered data, and `drained` fires when all is sent", () => {
    const served = TestConnection.established([INITIAL_WINDOW, 0]);
    served.send(by.windowUpdate(0, MIB), by.headers(1, POST, ALL));
    const { stream } = served.stream(1);
    stream.respond(HEAD, false);
    assert.equal(stream.write(new Uint8Array(65_535)), true);
    assert.equal(stream.write(new Uint8Array(1)), false);
    served.send(by.windowUpdate(1, 65_535));
    assert.equal(served.stream(1).drained, 0);
    served.send(by.windowUpdate(1, 1));
    assert.equal(served.stream(1).drained, 1);
    assert.equal(stream.write(new Uint8Array(1)), true);
  });

  test("[H2-4] a large reply is framed on demand, about 128 KiB at a time", () => {
    const served = replyWith(TestConnection.established([INITIAL_WINDOW, 20 * MIB]), 10 * MIB);
    served.connection.received(
      Uint8Array.from(Buffer.concat([by.windowUpdate(0, 20 * MIB), by.headers(1, POST, ALL)])),
      0,
    );
    let all = 0;
    for (
      let bytes = served.connection.take();
      bytes !== undefined;
      bytes = served.connection.take()
    ) {
      assert.ok(bytes.length < 150_000, `${bytes.length} bytes at once`);
      all += bytes.length;
    }
    assert.ok(all > 10 * MIB);
    assert.equal(served.stream(1).closed, 1);
  });

  test("[H2-5] reading data refills the 1 MiB stream window and the 4 MiB connection window", () => {
    const served = TestConnection.established();
    served.send(by.headers(1));
    let [ofStream, ofConnection] = [MIB, 4 * MIB];
    for (let sent = 0; sent < 64 * MIB; sent += 16_384) {
      served.stream(1).content = Buffer.alloc(0);
      const frames = served.send(...dataFrames(1, 16_384));
      ofStream += updates(frames, 1).reduce((sum, each) => sum + each, -16_384);
      ofConnection += updates(frames, 0).reduce((sum, each) => sum + each, -16_384);
      assert.ok(ofStream >= MIB / 2 && ofStream <= MIB, `stream window of ${ofStream}`);
      assert.ok(
        ofConnection >= 2 * MIB && ofConnection <= 4 * MIB,
        `connection window of ${ofConnection}`,
      );
    }
  });

  test("[H2-5] the server sends no WINDOW_UPDATE for a stream after END_STREAM", () => {
    const served = TestConnection.established();
    served.send(by.headers(1), ...dataFrames(1, MIB / 2 - 16_384));
    const frames = served.send(by.data(1, Buffer.alloc(16_384), FLAG.endStream));
    assert.deepEqual(updates(frames, 1), []);
    assert.equal(served.stream(1).content.length, MIB / 2);
  });

  test("[H2-6] if the server replies before the request ends, the stream closes when the client sends END_STREAM", () => {
    const served = TestConnection.established();
    served.send(by.headers(1));
    const record = served.stream(1);
    record.stream.respond(HEAD, true);
    assert.equal(record.closed, 0);
    assert.deepEqual(errorsOf(served.send(by.data(1, [1], FLAG.endStream))), []);
    assert.deepEqual([record.closed, record.finished], [1, false]);
  });

  test("[H2-5] a paused stream loses no data and does not block other streams", () => {
    const served = TestConnection.established();
    served.send(by.headers(1), by.headers(3));
    served.stream(1).stream.pause();
    let frames = served.send(...dataFrames(1, MIB));
    assert.deepEqual(updates(frames, 1), []);
    assert.equal(served.stream(1).content.length, 0);
    frames = served.send(...dataFrames(3, MIB), ...dataFrames(3, 0));
    assert.ok(updates(frames, 3).length > 0, "the other stream must continue");
    served.stream(1).stream.resume();
    assert.equal(served.stream(1).content.length, MIB);
    assert.deepEqual(updates(served.take(), 1), [MIB]);
  });

  test("[H2-5] a paused stream reports its end only after its buffered data", () => {
    const served = TestConnection.established();
    served.send(by.headers(1));
    const record = served.stream(1);
    record.stream.pause();
    served.send(by.data(1, [1, 2, 3], FLAG.endStream));
    assert.deepEqual([record.content.length, record.finished], [0, false]);
    record.stream.resume();
    assert.deepEqual([record.content.length, record.finished], [3, true]);
  });

  test("[H2-5] exceeding a stream window or the connection window causes a FLOW_CONTROL_ERROR", () => {
    const one = TestConnection.established();
    one.send(by.headers(1));
    one.stream(1).stream.pause();
    const last = one.send(...dataFrames(1, MIB), by.data(1, [1]));
    assert.deepEqual(errorsOf(last), ["RST_STREAM 1 3"]);
    // The server stops refilling the connection window once 16 MiB are buffered. Twenty paused
    // streams then exhaust it.
    const all = TestConnection.established();
    const ids = Array.from({ length: 21 }, (_, at) => 2 * at + 1);
    all.onOpened = ({ stream }) => stream.pause();
    all.send(...ids.map((id) => by.headers(id)));
    for (const id of ids.slice(0, 20))
      assert.deepEqual(errorsOf(all.send(...dataFrames(id, MIB))), []);
    assert.deepEqual(errorsOf(all.send(by.data(41, [1]))), ["GOAWAY 3"]);
  });

  test("[H2-5] the connection window is refilled when paused streams are resumed or reset", () => {
    for (const release of ["resume", "reset"] as const) {
      const served = TestConnection.established();
      const ids = Array.from({ length: 20 }, (_, at) => 2 * at + 1);
      served.onOpened = ({ stream }) => stream.pause();
      served.send(...ids.map((id) => by.headers(id)));
      for (const id of ids) served.send(...dataFrames(id, MIB));
      for (const { stream } of served.records.values())
        if (release === "resume") stream.resume();
        else stream.reset(8);
      assert.deepEqual(updates(served.take(), 0), [4 * MIB]);
    }
  });

  test("[H2-8] an empty frame is handled as soon as its split header is complete", () => {
    const frame = by.data(1, [], FLAG.endStream);
    for (let cut = 1; cut < frame.length; cut++) {
      const served = TestConnection.established();
      served.send(by.headers(1), frame.subarray(0, cut));
      served.send(frame.subarray(cut));
      assert.equal(served.stream(1).finished, true);
    }
  });

  test("[H2-6] each header block that is ignored after GOAWAY counts as a refused stream", () => {
    for (const id of [3, 5]) {
      const served = TestConnection.established();
      served.send(by.headers(1));
      served.connection.drain();
      served.send(by.headers(3));
      served.countReset = () => false;
      served.send(by.headers(id));
      assert.equal(served.connection.ended, true);
    }
  });

  test("[H2-6] after sending GOAWAY, the server finishes open streams and ignores new streams", () => {
    const served = TestConnection.established();
    served.send(by.headers(1), by.headers(3));
    served.connection.drain();
    const [away] = served.take();
    assert.deepEqual(
      [away?.type, away?.payload.readUInt32BE(0), away?.payload.readUInt32BE(4)],
      [FRAME.goAway, 3, 0],
    );
    assert.deepEqual(served.send(by.headers(5), by.data(5, [1], FLAG.endStream)), []);
    assert.equal(served.records.has(5), false);
    assert.equal(served.connection.done, false);
    served.send(by.data(1, [1], FLAG.endStream));
    assert.equal(served.stream(1).finished, true);
    served.stream(1).stream.respond(HEAD, true);
    assert.equal(served.connection.done, false);
    served.send(by.rstStream(3, 8));
    assert.equal(served.connection.done, true);
  });

  test("[H2-6] after a client's GOAWAY, the connection stays open until its streams end", () => {
    const served = TestConnection.established();
    served.send(by.headers(1, POST, ALL), by.frame(FRAME.goAway, 0, 0, Buffer.alloc(8)));
    assert.equal(served.connection.done, false);
    served.stream(1).stream.respond(HEAD, true);
    assert.equal(served.connection.done, true);
    assert.equal(served.connection.ended, false);
  });

  test("[H2-6] a lost connection closes each of its streams exactly once", () => {
    const served = TestConnection.established();
    served.send(by.headers(1), by.headers(3));
    served.connection.lost();
    served.connection.lost();
    assert.deepEqual(
      [...served.records.values()].map(({ closed }) => closed),
      [1, 1],
    );
    const { stream } = served.stream(1);
    assert.equal(stream.write(new Uint8Array(3)), true, "later writes must be dropped");
    assert.deepEqual(errorsOf(served.take()), []);
  });

  test("[H2-6] a PING is acknowledged with the same payload and reported to the service", () => {
    const served = TestConnection.established();
    const [pong] = served.send(by.ping());
    assert.deepEqual([pong?.type, pong?.flags], [FRAME.ping, FLAG.ack]);
    assert.deepEqual(pong?.payload, Buffer.alloc(8, 7));
    assert.equal(served.pings, 1);
    assert.deepEqual(served.send(by.frame(FRAME.ping, FLAG.ack, 0, Buffer.alloc(8))), []);
    assert.equal(served.pings, 1);
  });
});
