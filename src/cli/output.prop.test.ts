/** Tests that printed byte strings parse back to the same bytes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../test/support/properties.ts";
import { type Bytes, fromArray, utf8 } from "../base/bytes.ts";
import { argumentBytes, jsonBytes, escapeBytes } from "./output.ts";

const bytes = fc.uint8Array({ maxLength: 40 }).map((array) => fromArray(array));

test("[CLI-4] printed text parses back to the same bytes with --escapes", async () => {
  await fc.assert(
    fc.property(bytes, (value) => {
      assert.equal(argumentBytes(escapeBytes(value), true), value);
    }),
  );
  await fc.assert(
    fc.property(fc.string({ unit: "grapheme" }), (value) => {
      assert.equal(argumentBytes(escapeBytes(utf8(value)), true), utf8(value));
    }),
  );
});

test("[CLI-4] printed text contains no control characters", async () => {
  await fc.assert(
    fc.property(fc.oneof(bytes, fc.string({ unit: "binary" }).map(utf8)), (value) => {
      // oxlint-disable-next-line no-control-regex -- the test looks for control characters
      assert.doesNotMatch(escapeBytes(value), /[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/);
    }),
  );
});

test("[CLI-4] JSON output encodes UTF-8 as a string and other bytes as base64", async () => {
  assert.equal(jsonBytes(utf8("grüß dich")), "grüß dich");
  assert.deepEqual(jsonBytes("\xff\x00" as Bytes), { base64: "/wA=" });
  await fc.assert(
    fc.property(bytes, (value) => {
      const carried: unknown = JSON.parse(JSON.stringify(jsonBytes(value)));
      const back =
        typeof carried === "string"
          ? utf8(carried)
          : fromArray(Buffer.from((carried as { base64: string }).base64, "base64"));
      assert.equal(back, value);
    }),
  );
});

test("[CLI-4] an invalid escape sequence is rejected", () => {
  assert.throws(
    () => argumentBytes("a\\n", true),
    /INVALID .* backslash that is not followed by xNN/,
  );
  assert.equal(argumentBytes("a\\n", false), "a\\n");
});
