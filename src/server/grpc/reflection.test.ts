/** Tests backpressure in the reflection service, without sockets. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { ReflectionRequest, ReflectionResponse } from "./reflection-messages.ts";
import { REFLECTION } from "./reflection-messages.ts";
import type { Init } from "../../wire/protobuf.ts";
import { Catalogue, reflectionMethods } from "./reflection.ts";

const FILE = {
  name: "a.proto",
  package: "a",
  dependency: [],
  messageType: [],
  enumType: [],
  service: [{ name: "S", method: [] }],
  syntax: "proto3",
};
const REQUEST: ReflectionRequest = {
  ...REFLECTION.v1.request.decode(new Uint8Array()),
  fileContainingSymbol: "a.S",
};

describe("reflection", () => {
  test("[RFL-2] requests are queued while the client is not reading, and dropped when the call closes", () => {
    const [[, method] = assert.fail("no reflection method")] = reflectionMethods(
      () => new Catalogue([FILE]),
    );
    const sent: Init<ReflectionResponse>[] = [];
    let ended = false;
    const stream = method.open({
      send: (message: object) => {
        sent.push(message);
        return sent.length % 3 !== 0;
      },
      end: () => (ended = true),
    });
    for (let at = 0; at < 10; at++) stream.received(REQUEST);
    assert.equal(sent.length, 3, "the third response fills the send buffer");
    stream.finished();
    stream.drained();
    assert.deepEqual([sent.length, ended], [6, false]);
    stream.drained();
    stream.drained();
    assert.deepEqual([sent.length, ended], [10, true]);
    const closing = method.open({ send: () => (sent.push({}), false), end: () => {} });
    for (let at = 0; at < 10; at++) closing.received(REQUEST);
    closing.closed();
    closing.drained();
    assert.equal(sent.length, 11);
  });
});
