/** Tests that the chunks of a large message reassemble to the original. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { must } from "../../base/assert.ts";
import type { Bytes } from "../../base/bytes.ts";
import { jsonChunks, toJson } from "../etcd/json.ts";
import { LeaseLeasesResponse, RangeResponse } from "../../wire/etcd/messages.ts";
import { encodeChunks, findLongList } from "./chunks.ts";
import type { Message } from "../../wire/protobuf.ts";

const MESSAGE = RangeResponse as unknown as Message<object>;

/** Returns a range response with one value of each given size. */
function rangeResponse(sizes: readonly number[]): object {
  const kvs = sizes.map((size, at) => ({
    key: `key/${at}` as Bytes,
    value: "v".repeat(size) as Bytes,
    createRevision: at + 1,
    modRevision: at + 2,
    version: 1,
    lease: BigInt(at),
  }));
  const header = { clusterId: 1n, memberId: 2n, revision: 3, raftTerm: 4 };
  return { header, kvs, more: true, count: sizes.length };
}

const KVS = must(
  findLongList(MESSAGE, rangeResponse([300_000])),
  "a 300 kB response needs chunking",
);

describe("chunked encoding", () => {
  const sizes = fc.array(fc.constantFrom(0, 10, 5_000, 200_000, 300_000), {
    minLength: 1,
    maxLength: 12,
  });

  test("[GRPC-11] chunks have a bounded size and together decode to the original message", async () => {
    await fc.assert(
      fc.property(sizes, (each) => {
        const value = rangeResponse(each);
        const parts = [...encodeChunks(MESSAGE, value, KVS)];
        assert.deepEqual(MESSAGE.decode(Buffer.concat(parts)), value);
        const longest = Math.max(...parts.map((part) => part.length));
        assert.ok(longest < Math.max(...each) + (256 << 10) + 1_000);
        assert.deepEqual(
          JSON.parse([...jsonChunks(MESSAGE, value, KVS)].join("")),
          toJson(MESSAGE, value),
        );
      }),
      { numRuns: 60 },
    );
  });

  test("[GRPC-11] only lists with many elements or many bytes are split into chunks", () => {
    assert.equal(findLongList(MESSAGE, rangeResponse([10, 10])), undefined);
    assert.equal(findLongList(MESSAGE, {}), undefined);
    assert.equal(findLongList(MESSAGE, rangeResponse([300_000]))?.name, "kvs");
    assert.equal(
      findLongList(MESSAGE, rangeResponse(Array.from({ length: 300 }, () => 0)))?.name,
      "kvs",
    );
    const leases = { leases: Array.from({ length: 300 }, (_, at) => ({ id: BigInt(at) })) };
    const of = LeaseLeasesResponse as unknown as Message<object>;
    const long = findLongList(of, leases);
    assert.ok(long !== undefined);
    assert.equal(long.name, "leases");
    assert.deepEqual(JSON.parse([...jsonChunks(of, leases, long)].join("")), toJson(of, leases));
    const many = Array.from({ length: 100_000 }, () => 1);
    assert.ok([...encodeChunks(MESSAGE, rangeResponse(many), KVS)].length > 20);
  });
});
