import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { fugueSequence } from "../../../src/sdk/structures/index.ts";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;

function heapBytes(): number {
  collect();
  return process.memoryUsage().heapUsed;
}

test("[CRDT-18] a text takes little memory for each letter, whether it was typed or loaded", () => {
  const length = 50_000;
  const before = heapBytes();
  const typed = fugueSequence();
  for (let at = 0; at < length; at += 5) typed.insert(at, "word ");
  const loaded = fugueSequence.fromBytes(typed.toBytes());
  assert.equal(loaded.length, length);
  const perItem = (heapBytes() - before) / (typed.length + loaded.length);
  assert.ok(perItem < 50, `${perItem} bytes for each item`);
});
