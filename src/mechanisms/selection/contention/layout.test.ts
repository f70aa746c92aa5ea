/** Tests the names and keys of locks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../base/bytes.ts";
import { contenderKey, decodeRecord, describe, isContender } from "./layout.ts";
import { prefixEnd, prefixOf } from "../../kit/values/name.ts";

const kv = (value: string): Parameters<typeof decodeRecord>[0] => ({ value: utf8(value) });

test("[SEL-1] an object's prefix never contains the keys of another object", () => {
  const names = ["orders", "orders/42", "orders%2F42", "orders/", "o", "%"];
  const prefixes = names.map((name) => prefixOf("lock", name));
  for (const [at, one] of prefixes.entries()) {
    for (const [other, two] of prefixes.entries()) assert.equal(one.startsWith(two), at === other);
  }
  assert.equal(prefixOf("lock", "orders/42"), "lock/orders%2F42/");
});

test("[SEL-2] a lock key is the session's lease id in hexadecimal, and later acquisitions add a numeric suffix", () => {
  const prefix = prefixOf("lock", "a");
  assert.equal(contenderKey(prefix, 0x694d_8a5dn, 0), "lock/a/694d8a5d");
  assert.equal(contenderKey(prefix, 255n, 2), "lock/a/ff-2");
  assert.equal(prefixEnd(prefix), "lock/a0");
});

test("[SEL-3] [SEL-4] a lock ignores nested keys, and decodes a value in an unknown format as an empty record", () => {
  const prefix = prefixOf("lock", "a");
  assert.equal(isContender(prefix, utf8("lock/a/x/y")), false);
  assert.equal(isContender(prefix, utf8("lock/a/x")), true);
  for (const value of ["", "plain", "[1]", "null", '{"layout":9,"service":"x"}'])
    assert.deepEqual(decodeRecord(kv(value)), {});
  assert.equal(describe({}, "lock/a/x"), "a foreign client (key lock/a/x)");
});
