/** Compares the byte string functions with Node's `Buffer`. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { fc } from "../../test/support/properties.ts";
import { fromArray, isBytes, printable, text, toArray, utf8 } from "./bytes.ts";

const arrays = fc.uint8Array({ maxLength: 80 });

test("[BYTES-1] any byte array round-trips through fromArray and toArray", async () => {
  await fc.assert(
    fc.property(arrays, (array) => {
      const bytes = fromArray(array);
      assert.ok(isBytes(bytes));
      assert.deepEqual(toArray(bytes), array);
    }),
  );
});

test("[BYTES-2] byte strings compare in byte order", async () => {
  await fc.assert(
    fc.property(arrays, arrays, (a, b) => {
      const [left, right] = [fromArray(a), fromArray(b)];
      assert.equal(Math.sign(Buffer.compare(a, b)), left < right ? -1 : left > right ? 1 : 0);
    }),
  );
});

test("[BYTES-3] utf8() encodes like Buffer, including lone surrogates", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: "binary" }), (given) => {
      assert.equal(utf8(given), Buffer.from(given, "utf8").toString("latin1"));
    }),
  );
  assert.equal(utf8("a\ud800b"), Buffer.from("a\ud800b", "utf8").toString("latin1"));
});

test("[BYTES-4] text() reverses utf8() and never throws on invalid UTF-8", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: "grapheme" }), (given) => {
      assert.equal(text(utf8(given)), given);
    }),
  );
  await fc.assert(
    fc.property(arrays, (array) => {
      const read = text(fromArray(array));
      const exact = Buffer.from(array);
      if (exact.equals(Buffer.from(exact.toString("utf8"), "utf8"))) {
        assert.equal(read, exact.toString("utf8"));
      } else {
        assert.match(read, /\ufffd/);
      }
    }),
  );
});

test("[BYTES-3] [BYTES-4] UTF-8 conversion treats long and short input alike, even if the input is invalid", () => {
  const tail = "x".repeat(100);
  for (const given of ["é€😀", "\ud800", "\ufeff", "\ufffd"]) {
    assert.equal(utf8(given + tail), utf8(given) + tail);
    assert.equal(text(utf8(given + tail)), text(utf8(given)) + tail);
  }
  for (const hex of ["e282", "f09f98", "eda080", "c080", "ff"]) {
    const invalid = Buffer.from(hex, "hex");
    const long = Buffer.concat([invalid, Buffer.from(tail)]);
    assert.equal(text(fromArray(long)), text(fromArray(invalid)) + tail);
  }
});

test("[BYTES-4] converting 3 MB of text with one non-ASCII character fits in a 32 MB heap", () => {
  const program = `
    import { text, utf8 } from "${new URL("bytes.js", import.meta.url).href}";
    const given = "é" + "x".repeat(3e6);
    process.stdout.write(String(text(utf8(given)) === given));`;
  const args = ["--max-old-space-size=32", "--input-type=module", "--eval", program];
  assert.equal(execFileSync(process.execPath, args, { encoding: "utf8" }), "true");
});

test("[BYTES-5] printable() escapes backslashes and non-printable bytes as \\xNN", () => {
  assert.equal(printable(fromArray(Uint8Array.of(0x61, 0x00, 0xff, 0x5c))), "a\\x00\\xff\\x5c");
});
