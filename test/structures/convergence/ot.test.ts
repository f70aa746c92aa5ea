/** Tests the text type of operational transformation, and its client. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  otClient,
  otText,
  type OtSubmission,
  type TextOperation,
} from "../../../src/sdk/structures/index.ts";
import { EFFORT_FACTOR, SEED } from "../../support/effort.ts";

const { apply, compose, transform } = otText;
const INVALID = { code: "INVALID", outcome: "definite" };
const start = (text: string) => ({ generation: 1, position: 1, text });

test("[OT-1] the type passes ot-fuzzer", (t) => {
  // The fuzzer writes a file to its working directory.
  const cwd = mkdtempSync(join(tmpdir(), "quorate-fuzzer-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const program = [join(import.meta.dirname, "ot-fuzzer.js"), String(500 * EFFORT_FACTOR)];
  const env = { ...process.env, SEED: String(SEED) };
  const found = spawnSync(process.execPath, program, { cwd, env, encoding: "utf8" });
  assert.equal(found.status, 0, found.stdout + found.stderr);
  assert.match(found.stdout, /transforms: [1-9]\d{3,}\n\tcomposes: [1-9]/);
});

test("[OT-1] transformation keeps what both authors meant", () => {
  const merge = (text: string, left: TextOperation, right: TextOperation): string =>
    apply(apply(text, left), transform(right, left, "right"));
  assert.equal(merge("ab", [1, "L"], [1, "R"]), "aLRb");
  assert.equal(merge("abcd", [-3], [1, -3]), "");
  assert.equal(merge("abcd", [-4], [2, "kept"]), "kept");
  assert.deepEqual(compose([1, "xy", -1], [1, -2, 0, "", 5]), [1, -1]);
});

// The first two emoji share their first UTF-16 unit, and the next two their second.
for (const [text, typed] of [
  ["🚀", "😀"],
  ["😀🈀", "\u{1fa00}"],
  ["a👩‍👧é", "🇩🇪"],
] as const)
  test(`[OT-2] concurrent edits at every offset of ${text} split no character`, () => {
    const points = Array.from(text);
    const edits = points.flatMap((_, at) => [
      [at, typed],
      [at + 1, typed],
      [at, -1],
    ]);
    assert.equal(apply(text, [1, typed, 0]), [points[0], typed, ...points.slice(1)].join(""));
    for (const a of edits)
      for (const b of edits) {
        const afterA = JSON.parse(JSON.stringify(compose(a, transform(b, a, "right")))) as [];
        const merged = apply(text, afterA);
        assert.equal(merged, apply(apply(text, b), transform(a, b, "left")));
        assert.equal(Buffer.from(merged).toString(), merged);
      }
  });

test("[OT-2] half a surrogate pair, a position in UTF-16 units and other forms are refused", () => {
  for (const operation of [["\ud83d"], [3, "x"], [-3], [0.5], [2 ** 53], [null], new Array(1), "x"])
    assert.throws(() => apply("😀🚀", operation as never), INVALID);
  assert.throws(() => transform([], [], "up" as never), INVALID);
  assert.throws(() => otClient(start("\ude00"), { send() {} }), INVALID);
});

test("[OT-3] a client has one operation in flight, and sends its buffer after the confirmation", () => {
  const sent: OtSubmission[] = [];
  const client = otClient(start("c"), { send: (each) => sent.push(each) });
  for (const edit of [
    [1, "a"],
    [2, "r"],
    [3, "t"],
  ])
    client.edit(edit);
  const other = { kind: "operation", client: "other", sequence: 1, operation: ["s"] } as const;
  assert.deepEqual(client.receive({ ...other, position: 2 }), ["s"]);
  assert.deepEqual(client.receive({ ...other, position: 2 }), []);
  assert.throws(() => client.receive({ ...other, position: 4 }), INVALID);
  assert.throws(() => client.receive({ ...other, position: 3, operation: [9, "x"] }), INVALID);
  client.resend();
  client.receive({ ...(sent[1] ?? assert.fail()), kind: "operation", position: 3 });
  assert.deepEqual(
    sent.map(({ position, sequence, operation }) => [position, sequence, operation]),
    [
      [1, 1, [1, "a"]],
      [2, 1, [2, "a"]],
      [3, 2, [3, "rt"]],
    ],
  );
  assert.deepEqual([client.text, client.isConfirmed], ["scart", false]);
});

test("[OT-3] a full buffer refuses the edit and keeps the text", () => {
  const client = otClient(start(""), { send() {} });
  const half = "x".repeat(2 ** 19);
  for (const edit of [[half], [half]]) client.edit(edit);
  assert.throws(() => client.edit([half]), { code: "TOO_LARGE", outcome: "definite" });
  assert.equal(client.text.length, 2 ** 20);
});
