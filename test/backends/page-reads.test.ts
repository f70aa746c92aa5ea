/** Tests the number of reads in a page of a cleanup. On etcd, each is a round trip. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { ProcedureTx } from "../../src/contract/procedure-tx.ts";
import { rangeByBytes } from "../../src/mechanisms/kit/records/procedure.ts";

for (const [valueBytesMax, expected] of [
  [131_072, { reads: 1, keys: 64 }],
  [524_288, { reads: 4, keys: 64 }],
  [Infinity, { reads: 8, keys: 24 }],
] as const)
  test(`[OPT-21] a page of values up to ${valueBytesMax} bytes takes ${expected.reads} reads`, () => {
    let reads = 0;
    const range = (): [] => {
      reads++;
      return [];
    };
    const empty = { tokenBase: 0, get: () => undefined, range, byAge: range };
    const tx = new ProcedureTx(empty, { name: "test/page/read@1" }, 0);
    for (let at = 0; at < 80; at++) tx.put(utf8(`k/${at}`), utf8("v"));
    const { kvs, more } = rangeByBytes(tx, utf8("k/"), utf8("k0"), 64, valueBytesMax);
    assert.deepEqual({ reads, keys: kvs.length, more }, { ...expected, more: true });
  });
