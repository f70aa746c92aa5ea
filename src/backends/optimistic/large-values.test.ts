import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../base/bytes.ts";
import { LargeValues } from "./large-values.ts";

const VALUE = utf8("x".repeat(1 << 20));

function setUp() {
  const listeners: (() => void)[] = [];
  const values = new LargeValues({
    observe: (listener) => {
      listeners.push(listener as () => void);
      return () => {};
    },
  });
  const record = { value: VALUE, createRevision: 1, modRevision: 1, version: 1, lease: 0n };
  return {
    store: (key: string) => values.set(utf8(key), { ...record, key: utf8(key) }),
    has: (key: string) => values.shorten({ kind: "range", key: utf8(key) }).keysOnly === true,
    reconnect: () => listeners.forEach((listener) => listener()),
  };
}

test("[ETCD-17] above 16 MiB, the cache drops the value that was used least recently", () => {
  const { store, has } = setUp();
  for (let at = 0; at < 16; at++) store(String(at));
  store("0");
  store("16");
  assert.deepEqual(["0", "1", "2", "16"].map(has), [true, false, true, true]);
});

test("[ETCD-17] a reconnect empties the cache", () => {
  const { store, has, reconnect } = setUp();
  store("a");
  assert.ok(has("a"));
  reconnect();
  assert.ok(!has("a"));
});
