/** Tests the JSON lines format: round trips and errors for invalid input. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../../base/errors.ts";
import { seeds } from "../../../../test/support/effort.ts";
import { validHistory } from "../../../../test/support/workload/workload.ts";
import { historyOf } from "./builder.ts";
import { type History, DEFAULT_HEADER } from "./history.ts";
import { headerLine, readLines, formatHistory } from "./lines.ts";

const HEADER = '{"quorate":"history","version":1}';

test("[HIST-LINES] a history is unchanged after it is written and parsed again", () => {
  for (const seed of seeds({ count: 60, ms: 1_000 })) {
    const events = validHistory({ seed, leasing: seed % 2 === 0 });
    const text = formatHistory(events, DEFAULT_HEADER);
    assert.deepEqual(plain(readLines(text)), plain(historyOf(events)), `seed ${seed}`);
    assert.equal(text.split("\n").length, events.length + 2);
  }
});

/** Converts a history to plain JSON, so that undefined and absent fields compare equal. */
function plain(history: History): unknown {
  const text = JSON.stringify(history, (_, each: unknown) =>
    typeof each === "bigint" ? `${each}n` : each,
  );
  return JSON.parse(text);
}

test("[HIST-LINES] non-UTF-8 bytes and the time unit are preserved", () => {
  const line =
    '{"type":"invoke","at":5,"process":"c","op":1,"call":{"kind":"put","key":{"base64":"/w=="},"value":"é"}}';
  const history = readLines(
    `{"quorate":"history","version":1,"unit":"us","marginMs":2}\n${line}\n`,
  );
  const [operation] = history.operations;
  assert.deepEqual(operation?.call, { kind: "put", key: "\xff", value: "\xc3\xa9" });
  assert.equal(operation?.invokedAt, 0.005);
  assert.equal(history.header.marginMs, 2);
  assert.equal(
    headerLine(history.header),
    '{"quorate":"history","version":1,"unit":"us","marginMs":2}',
  );
});

test("[HIST-LINES] transactions may be nested as deeply as the native protocol allows", () => {
  assert.equal(readLines(`${HEADER}\n${nested(129)}`).operations.length, 1);
});

test("[HIST-LINES] an operation that never returns is marked indefinite (outcome unknown)", () => {
  const call = '{"type":"invoke","at":0,"process":"c","op":1,"call":{"kind":"read"}}';
  const [operation] = readLines(`${HEADER}\n\n${call}`).operations;
  assert.deepEqual(operation?.outcome, { kind: "indefinite" });
  assert.equal(operation?.returned, Infinity);
});

const INVOKE = '{"type":"invoke","at":1,"process":"c","op":1,"call":{"kind":"read"}}';
const DEEP = 100_000;
const LIST = `${"[".repeat(DEEP)}${"]".repeat(DEEP)}`;

/** Returns the invocation of a transaction nested `depth` levels deep. */
function nested(depth: number): string {
  const begin = '{"kind":"txn","compare":[],"success":[';
  const end = '],"failure":[]}';
  const txn = `${begin.repeat(depth)}${end.repeat(depth)}`;
  return INVOKE.replace('{"kind":"read"}', txn);
}

const REFUSED: readonly (readonly [string, readonly string[], RegExp])[] = [
  ["an empty file", [], /history: is empty/],
  ["another kind of file", ['{"a":1}'], /line 1: is not a header/],
  ["a later version", ['{"quorate":"history","version":2}'], /line 1\.version: is 2/],
  [
    "a margin below zero",
    ['{"quorate":"history","version":1,"marginMs":-5000}'],
    /line 1\.marginMs: is -5000 and must be a non-negative number/,
  ],
  ["a deeply nested list", [HEADER, LIST], /line 2: is a list and must be an object/],
  [
    "a deeply nested list as a value",
    [HEADER, INVOKE.replace('"c"', LIST)],
    /line 2\.process: is a list and must be text/,
  ],
  [
    "a deeply nested list as a type",
    [HEADER, INVOKE.replace('"invoke"', LIST)],
    /line 2\.type: is a list, which is not an event type/,
  ],
  [
    "deeply nested transactions",
    [HEADER, nested(5_000)],
    /line 2\.call\.success\[0\].*: is nested more than 128 deep/,
  ],
  ["invalid JSON", [HEADER, "{"], /line 2: is not JSON/],
  ["an unknown type", [HEADER, '{"type":"invoked","at":1}'], /line 2\.type: is "invoked"/],
  [
    "an unknown field",
    [HEADER, INVOKE.replace('"at"', '"ad":1,"at"')],
    /line 2: has an unknown field "ad"/,
  ],
  ["an unknown call", [HEADER, INVOKE.replace("read", "reed")], /line 2\.call\.kind: is "reed"/],
  [
    "a missing field",
    [HEADER, INVOKE.replace('"process":"c",', "")],
    /line 2\.process: is missing/,
  ],
  [
    "a decreasing timestamp",
    [HEADER, INVOKE, '{"type":"indefinite","at":0,"op":1}'],
    /line 3\.at: is before/,
  ],
  ["an operation invoked twice", [HEADER, INVOKE, INVOKE], /line 3: invokes operation 1 again/],
  [
    "a result of the wrong kind",
    [HEADER, INVOKE, '{"type":"answer","at":1,"op":1,"answer":{"done":true}}'],
    /line 3\.answer: has an unknown field "done"/,
  ],
  [
    "a result without an invocation",
    [HEADER, '{"type":"answer","at":1,"op":7,"answer":{}}'],
    /line 2: refers to operation 7, which is not pending/,
  ],
  [
    "a batch for an unknown watch",
    [HEADER, '{"type":"batch","at":1,"watch":"w","revision":3}'],
    /line 2: refers to watch w/,
  ],
];

test("[HIST-LINES] the error for invalid input names the line and the field", () => {
  for (const [what, lines, message] of REFUSED)
    assert.throws(
      () => readLines(lines.join("\n")),
      (error) => QuorateError.is(error, "INVALID") && message.test(error.message),
      what,
    );
});
