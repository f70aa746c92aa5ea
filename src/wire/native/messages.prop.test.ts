/**
 * Tests that the hand-optimised codecs round-trip and produce the same bytes as the generic
 * `struct` codec.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { fromArray } from "../../base/bytes.ts";
import {
  booleanCodec,
  ByteReader,
  ByteWriter,
  bytesCodec,
  int64Codec,
  Malformed,
  optional,
  struct,
  uintCodec,
  type Codec,
} from "../../base/codec.ts";
import {
  callerStampCodec,
  keyValueCodec,
  requestCodec,
  responseCodecs,
} from "../../contract/request-codec.ts";
import type { CallerStamp, PutRequest, PutResponse, Request } from "../../contract/requests.ts";
import { clientCodec } from "./messages.ts";

const PUT = 0;
const REQUEST = 1;

const bytes = fc.uint8Array({ maxLength: 40 }).map((array) => fromArray(array));
const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
const uint = fc.maxSafeNat();
/** Generates plain objects with the `required` fields and any subset of the other fields. */
function records<T>(fields: Record<string, fc.Arbitrary<unknown>>, required: readonly string[]) {
  return fc
    .record(fields, { requiredKeys: required as never[] })
    .map((each) => ({ ...each }) as unknown as T);
}

type PutBody = Omit<PutRequest, "kind">;
const putOfFields = struct<PutBody>({
  key: bytesCodec,
  value: bytesCodec,
  lease: optional(int64Codec),
  prevKv: optional(booleanCodec),
  ignoreValue: optional(booleanCodec),
  ignoreLease: optional(booleanCodec),
});
const puts = records<PutBody>(
  {
    key: bytes,
    value: bytes,
    lease: int64,
    prevKv: fc.boolean(),
    ignoreValue: fc.boolean(),
    ignoreLease: fc.boolean(),
  },
  ["key", "value"],
);
const stampOfFields = struct<CallerStamp>({
  id: int64Codec,
  sequence: uintCodec,
  firstUnacked: uintCodec,
});
const stamps = records<CallerStamp>({ id: int64, sequence: uint, firstUnacked: uint }, [
  "id",
  "sequence",
  "firstUnacked",
]);
const kvs = records<NonNullable<PutResponse["prevKv"]>>(
  {
    key: bytes,
    value: bytes,
    createRevision: uint,
    modRevision: uint,
    version: uint,
    lease: int64,
  },
  ["key", "value", "createRevision", "modRevision", "version", "lease"],
);
const responseOfFields = struct<PutResponse>({
  revision: uintCodec,
  prevKv: optional(keyValueCodec),
});
const responses = records<PutResponse>({ revision: uint, prevKv: kvs }, ["revision"]);

interface Frame {
  readonly id: number;
  readonly request: Request;
  readonly caller?: CallerStamp | undefined;
  readonly forward?: true | undefined;
}
const set: Codec<true> = { encode: () => {}, decode: () => true };
const frameOfFields = struct<Frame>({
  id: uintCodec,
  request: requestCodec,
  caller: optional(callerStampCodec),
  forward: optional(set),
});
const requests: fc.Arbitrary<Request> = fc.oneof(
  puts.map((put) => ({ kind: "put" as const, ...put })),
  fc.constant({ kind: "status" as const }),
);
const frames = records<Frame>(
  { id: uint, request: requests, caller: stamps, forward: fc.constant(true as const) },
  ["id", "request"],
);

function bytesOf<T>(codec: Codec<T>, value: T): Uint8Array {
  const writer = new ByteWriter();
  codec.encode(writer, value);
  return writer.take();
}

/**
 * Asserts that `handWritten` encodes and decodes like `codec`. For a union case, the tag byte
 * `code` comes first.
 */
function assertSameEncoding<T>(
  codec: Codec<T>,
  value: T,
  handWritten: Codec<never>,
  kind?: string,
  code?: number,
) {
  const tagged = kind === undefined ? value : { ...value, kind };
  const expected = [...(code === undefined ? [] : [code]), ...bytesOf(codec, value)];
  const found = bytesOf(handWritten, tagged as never);
  assert.deepEqual([...found], expected);
  const reader = new ByteReader(found);
  assert.deepEqual(handWritten.decode(reader), tagged);
  assert.ok(reader.done);
  for (let end = 0; end < found.length; end++)
    assert.throws(() => handWritten.decode(new ByteReader(found, 0, end)), Malformed);
}

test("[NAT-12] hand-written codecs use the same encoding as the generic struct codec", async () => {
  const any = <T>(values: fc.Arbitrary<T>, check: (value: T) => void): Promise<void> =>
    fc.assert(fc.property(values, check));
  await any(puts, (put) =>
    assertSameEncoding(putOfFields, put, requestCodec as Codec<never>, "put", PUT),
  );
  await any(stamps, (stamp) =>
    assertSameEncoding(stampOfFields, stamp, callerStampCodec as Codec<never>),
  );
  await any(responses, (response) =>
    assertSameEncoding(responseOfFields, response, responseCodecs.put as Codec<never>),
  );
  await any(frames, (frame) =>
    assertSameEncoding(frameOfFields, frame, clientCodec as Codec<never>, "request", REQUEST),
  );
});
