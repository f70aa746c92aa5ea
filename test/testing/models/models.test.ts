/** Tests the consistency models on histories that tell them apart, and on long ones. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import { check } from "../../../src/testing/checker/check.ts";
import { historyOf } from "../../../src/testing/checker/history/builder.ts";
import { readLines } from "../../../src/testing/checker/history/lines.ts";
import { timeline } from "../../../src/testing/checker/timeline/timeline.ts";
import { checkHistory } from "../../../src/testing/check-history.ts";
import { type HistoryRecorder, recordHistory } from "../../../src/testing/record-history.ts";
import { eventsOf, parse } from "./histories.ts";

const checked = (text: string, options?: Parameters<typeof checkHistory>[1]) =>
  checkHistory(eventsOf(parse(text)), options);
const FOUR = ["linearizable", "sequential", "causal", "read-your-writes"] as const;

/** Each history with the number of the four models that it violates. */
const REGISTERS: Readonly<Record<string, readonly [number, string]>> = {
  "a fresh read": [0, "a x=1; b x>1"],
  "a write with an unknown outcome that takes effect late": [0, "a x=1 ?; a x=2; a x>2; a x>1"],
  "a stale read": [1, "a x=1; b x>"],
  "two writers that miss each other": [2, "a x=1; b y=1; a y>; b x>"],
  "two orders of concurrent writes, which CCv forbids": [2, "a x=1; b x=2; a x>2; b x>1"],
  "a change of mind, which CM forbids": [2, "a x=1; b x=2; b x>1; b x>2"],
  "a reply without its question": [3, "a x=1; b x>1; b y=1; c y>1; c x>"],
  "a write with an unknown outcome that is seen and then missed": [3, "a x=1 ?; b x>1; b x>"],
  "a missed own write": [4, "a x=1; a x=2; a x>1"],
  "a read of a write that failed": [4, "a x=1 !; b x>1"],
};
for (const [name, [count, text]] of Object.entries(REGISTERS))
  test(`[HIST-MODELS] ${name}: the strongest model is ${FOUR[count] ?? "none"}`, () => {
    const { holds, violated } = checked(text);
    assert.deepEqual([violated, holds], [FOUR.slice(0, count), FOUR.slice(count)]);
  });

test("[HIST-SERIAL] write skew, a lost update and half a transaction are not serializable", () => {
  for (const text of ["a x> y> x=1; b x> y> y=1", "a x> x=1; b x> x=2", "a x=1 y=1 ?; b x>1 y>"])
    assert.equal(checked(text, { models: ["serializable"] }).result, "invalid", text);
  assert.deepEqual(checked("a x=1 y=1; b x> y>").holds, ["sequential", "serializable"]);
  assert.deepEqual(checked("a x=1 y=1; a x> y>").holds, ["serializable"]);
});

test("[HIST-EXCERPT] a counter-example has only the steps that matter, and the writes that they read", () => {
  const text = "c x=0 y=0 z=0; a x>0 y>0 x=1; c z>0 z=1; b x>0 y>0 y=1; c x>1 y>1";
  assert.equal(
    checked(text, { models: ["serializable"] }).report,
    `Not serializable: no order of these operations explains all their results.
  c  ├─┤          #1 { write x=0; write y=0 }
  a      ├─┤      #2 { read y → 0; write x=1 }
  b          ├─┤  #4 { read x → 0; write y=1 }`,
  );
});

test("[HIST-APPLIES] a model that does not apply says why, and is no pass if it was named", () => {
  const [write, read] = parse("a x=1; a x>1");
  assert.ok(write && read);
  for (const [model, ops, why] of [
    ["causal", parse("a x=1; b x=1"), /must be unique, but write 2 of b repeats x=1/],
    [
      "read-your-writes",
      parse("a x=1; a x="),
      /must be unique and not null, but write 2 of a deletes x/,
    ],
    ["causal", parse("a x=1 y=1"), /transact 1 of a is not a plain read or write/],
    ["sequential", [{ ...write, end: 9 }, read], /read 2 of a overlaps write 1 of a/],
    ["serializable", [write, read], /no transactions/],
    ["eventual", [write, read], /no read is marked as final/],
    ["eventual", parse("a x=1; a x>1 final"), /only final read of its key/],
    ["eventual", parse("a x> final; b x=1; b x>1 final"), /write 2 of b does not end before/],
    [
      "eventual",
      [
        ...parse("a x> final; b x> final"),
        { ...read, id: 3, process: "c", isFinal: true, begin: 5, end: 6, outcome: "indefinite" },
      ],
      /final read 3 of c has no result/,
    ],
  ] as const) {
    const { result, holds, report } = checkHistory(eventsOf(ops), { models: [model] });
    assert.deepEqual([result, holds], ["unknown", []]);
    assert.match(report, why);
  }
  assert.equal(checked("a x=1; b x=1").result, "valid");
});

test("[HIST-UNKNOWN] a search that gives up is unknown for every model that depends on it", () => {
  const { result, holds, violated } = checked("a x=1; b y=1; a y>1; b x>1", { stepsMax: 1 });
  assert.deepEqual([result, holds, violated], ["unknown", ["read-your-writes"], []]);
});

/** Returns operations of eight processes on one log. Each reads from its own copy, which lags. */
function lagging(count: number): string[] {
  const random = prng(1);
  const [log, applied] = [[] as string[], new Map<string, number>()];
  return Array.from({ length: count }, (_, at) => {
    const [process, key] = [`p${random.below(8)}`, random.pick(["x", "y", "z"])];
    const isWrite = random.chance(1, 2);
    if (isWrite) log.push(`${key}=${at}`);
    const seen = Math.max(applied.get(process) ?? 0, log.length - (isWrite ? 0 : random.below(4)));
    applied.set(process, seen);
    const value = log.slice(0, seen).findLast((each) => each.startsWith(key));
    return isWrite ? `${process} ${key}=${at}` : `${process} ${key}>${value?.slice(2) ?? ""}`;
  });
}

test("[HIST-EXCERPT] a violation among 1,000 operations is cut down to its own few", () => {
  const ops = lagging(1_000);
  assert.deepEqual(checked(ops.join("; ")).holds, FOUR.slice(1));
  // The steps suffice only for short excerpts.
  const planted = ops.toSpliced(600, 0, "p1 v=1", "p2 w=1", "p1 w>", "p2 v>").join("; ");
  const history = historyOf(eventsOf(parse(planted)));
  const [verdict] = check(history, { only: ["sequential"], stepsMax: 50_000 }).verdicts;
  assert.deepEqual(
    verdict?.counterExample?.map(({ id }) => id),
    [601, 602, 603, 604],
  );
});

test("[HIST-SERIAL] a transaction may belong far from its time", () => {
  const counted = Array.from({ length: 50 }, (_, at) => `a x>${at || ""} x=${at + 1}`).join("; ");
  assert.deepEqual(checked(`${counted}; a x> y>`).holds, ["serializable"]);
});

test("[HIST-TIMELINE] the page has a chart with only the counter-example of each violated model", () => {
  const history = historyOf(eventsOf(parse("c z=1; a x=1; b y=1; a y>; b x>")));
  const page = timeline(history, check(history, { everyModel: true }), "h");
  const drawn = (prefix: string): string[] =>
    [...page.matchAll(new RegExp(`id="${prefix}op-(\\d)"`, "g"))].map(([, id]) => id ?? "").sort();
  assert.deepEqual(drawn("sequential-"), ["2", "3", "4", "5"]);
  assert.deepEqual([drawn("linearizable-").length, drawn("causal-").length], [2, 0]);
  assert.equal(drawn("").length, 5);
});

test("[HIST-RECORD] the recorder keeps unknown outcomes apart from definite errors, also in its file", async () => {
  const history = recordHistory();
  const failing = (outcome?: string) => () =>
    Promise.reject(Object.assign(new Error("no"), { outcome }));
  await assert.rejects(history.write("a", "x", "1", failing()), /no/);
  await assert.rejects(history.write("a", "x", "2", failing("definite")), /no/);
  await history.transact("b", [{ kind: "read", key: "x" }], () => ["1"]);
  assert.equal(check(readLines(String(history))).result, "valid");
  await history.read("b", "x", () => "2");
  assert.equal(check(readLines(String(history))).result, "invalid");
  await history.transact("b", [{ kind: "read", key: "x" }], () => []);
  assert.throws(() => checkHistory(history.events), /has 0 values for 1 reads/);
  assert.throws(() => checkHistory([], { models: ["strong" as never] }), /some of linearizable/);
});

test("[HIST-APPLIES] a run in which all operations or all reads failed is no pass", () => {
  for (const [text, why] of [
    ["a x=1 ?; b x=2 !", /no operation has a result/],
    ["a x=1; b x> ?; b x> !", /no read has a result/],
    ["a x=1 y=1; b x> y> ?", /no read has a result/],
  ] as const)
    for (const options of [{}, { models: ["linearizable"] }] as const) {
      const { result, holds, report } = checked(text, options);
      assert.deepEqual([result, holds], ["unknown", []], text);
      assert.match(report, why);
    }
});

test("[HIST-RECORD] a history with a call that could not be recorded cannot be checked", async () => {
  const misuses: readonly (readonly [RegExp, (history: HistoryRecorder) => Promise<unknown>])[] = [
    [/type number/, (history) => history.read("a", "x", () => 2 as never)],
    [/type number/, (history) => history.write("a", "x", 2 as never, () => {})],
    [/not a function/, (history) => history.read("a", "x", Promise.resolve("1") as never)],
    [/process: is 0/, (history) => history.read(0 as never, "x", () => "1")],
    [/key: is missing/, (history) => history.read("a", undefined as never, () => "1")],
    [/finale/, (history) => history.read("a", "x", () => "1", { finale: true } as never)],
    [/"put"/, (history) => history.transact("a", [{ kind: "put" } as never], () => [])],
    [/not return a list/, (history) => history.transact("a", [], () => undefined as never)],
  ];
  for (const [message, misuse] of misuses) {
    const history = recordHistory();
    await assert.rejects(misuse(history), { code: "INVALID", message });
    assert.throws(() => history.events, message);
    assert.throws(() => String(history), message);
  }
});

test("[HIST-RECORD] the caller may reuse the steps of a transaction", async () => {
  const [history, step] = [recordHistory(), { kind: "write" as const, key: "x", value: "1" }];
  await history.transact("a", [step], () => []);
  step.value = "2";
  await history.read("a", "x", () => "1");
  assert.equal(checkHistory(history.events).result, "valid");
});

test("[HIST-RECORD] checkHistory refuses a malformed event, and does not skip it", () => {
  const events = eventsOf(parse("a x=1; a x>"));
  for (const [given, message] of [
    [events.with(3, { ...events[3], type: "ok" } as never), /event 4\.type: is "ok"/],
    [events.with(3, { ...events[3], answer: { value: 1 } } as never), /event 4\.answer\.value/],
    [events.with(0, { ...events[0], call: null } as never), /event 1\.call/],
    [[null], /event 1: is null/],
    [recordHistory(), /such as history\.events/],
  ] as const)
    assert.throws(() => checkHistory(given as never), { code: "INVALID", message });
});

test("a file may start with a byte order mark, and its errors name a page of the package", () => {
  assert.equal(readLines('\uFEFF{"quorate":"history","version":1}\r\n').events, 0);
  assert.throws(() => readLines("{}"), /See docs\/guide\/consistency\.md/);
});

test('[HIST-LINES] the error for a "put" without a revision suggests "write"', () => {
  const events = [
    { type: "invoke", at: 0, op: 1, process: "a", call: { kind: "put", key: "x", value: "1" } },
    { type: "answer", at: 1, op: 1, answer: {} },
  ];
  const lines = [{ quorate: "history", version: 1 }, ...events].map((each) => JSON.stringify(each));
  assert.throws(() => readLines(lines.join("\n")), /line 3: .*use "kind":"write"/);
  assert.throws(() => checkHistory(events as never), /event 2: .*use "kind":"write"/);
});

test("[HIST-APPLIES] the named check of registers does not pass a run in which everything failed", () => {
  const history = readLines(
    [
      '{"quorate":"history","version":1}',
      '{"type":"invoke","at":0,"op":1,"process":"a","call":{"kind":"write","key":"x","value":"1"}}',
      '{"type":"indefinite","at":1,"op":1}',
    ].join("\n"),
  );
  assert.equal(check(history, { only: ["register"] }).result, "unknown");
});
