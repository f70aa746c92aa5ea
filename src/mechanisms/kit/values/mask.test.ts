import assert from "node:assert/strict";
import { test } from "node:test";
import { hasMask, unmask } from "./mask.ts";

test("[HIS-64] a mask with a stray character does not replace the hidden value", () => {
  const edited = { card: "[redacted] " };
  assert.ok(hasMask(edited));
  assert.throws(() => unmask(edited, { card: "4242" }), /the hidden value is not known/);
  assert.deepEqual(unmask(edited, { card: "a text about [redacted]" }), edited);
});
