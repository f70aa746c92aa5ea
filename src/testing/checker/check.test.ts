/**
 * Tests each rule of docs/internals/spec/history.md with a minimal invalid history and a similar
 * valid one.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { QuorateError } from "../../base/errors.ts";
import { readLines } from "./history/lines.ts";
import { check, type CheckOptions, type Report } from "./check.ts";

const page = readFileSync(
  new URL("../../../../docs/internals/spec/history.md", import.meta.url),
  "utf8",
);

/** Checks a history given as objects. Events without `at` are placed 1 ms apart. */
function checkEvents(header: object, lines: readonly object[], options?: CheckOptions): Report {
  const all = [
    { quorate: "history", version: 1, ...header },
    ...lines.map((line, at) => ({ at, ...line })),
  ];
  return check(readLines(all.map((line) => JSON.stringify(line)).join("\n")), options);
}

let ops = 0;
/** Returns an invocation followed immediately by its result. */
function completedCall(call: object, answer: object, process = "c"): readonly object[] {
  const op = ++ops;
  return [
    { type: "invoke", process, op, call },
    { type: "answer", op, answer },
  ];
}
function indefiniteCall(call: object): readonly object[] {
  const op = ++ops;
  return [
    { type: "invoke", process: "x", op, call },
    { type: "indefinite", op, code: "TIMEOUT" },
  ];
}

const put = (key: string, value: string, lease?: string): object => ({
  kind: "put",
  key,
  value,
  ...(lease === undefined ? {} : { lease }),
});
const get = (key: string): object => ({ kind: "range", key });
const kv = (
  key: string,
  value: string,
  mod: number,
  create = mod,
  version = 1,
  lease?: string,
): object => ({
  key,
  value,
  createRevision: create,
  modRevision: mod,
  version,
  ...(lease === undefined ? {} : { lease }),
});
const found = (revision: number, ...kvs: readonly object[]): object => ({
  revision,
  kvs,
  count: kvs.length,
});
const WATCH = {
  type: "watch",
  process: "w",
  watch: "w",
  key: "a",
  end: "z",
  from: 2,
  prevKv: true,
};
const batch = (revision: number, ...events: readonly object[]): object => ({
  type: "batch",
  watch: "w",
  revision,
  events,
});
const putEvent = (of: object, prevKv?: object): object => ({
  kind: "put",
  kv: of,
  ...(prevKv === undefined ? {} : { prevKv }),
});
const deleteEvent = (key: string, modRevision: number, prevKv: object): object => ({
  kind: "delete",
  kv: { key, modRevision },
  prevKv,
});

const A2 = kv("a", "1", 2);
const GRANT = completedCall(
  { kind: "leaseGrant", id: "7", ttlMs: 50 },
  { revision: 1, id: "7", ttlMs: 50 },
);
const LEASED = [
  ...completedCall(put("a", "1", "7"), { revision: 2 }),
  ...completedCall(put("b", "1", "7"), { revision: 3 }),
];
const [LEASED_A, LEASED_B] = [kv("a", "1", 2, 2, 1, "7"), kv("b", "1", 3, 3, 1, "7")];
const ENDED = batch(
  4,
  putEvent(LEASED_A),
  putEvent(LEASED_B),
  deleteEvent("a", 4, LEASED_A),
  deleteEvent("b", 4, LEASED_B),
);
const acquire = (token: number | null, place?: number): readonly object[] =>
  completedCall(
    { kind: "acquire", name: "l" },
    { token, ...(place === undefined ? {} : { place }) },
  );
const RELEASE = { kind: "release", name: "l", token: 3 };
const guarded = (token: number, holder: string, accepted: boolean): readonly object[] =>
  completedCall({ kind: "guarded", resource: "r", token, holder }, { accepted });

/** Each row has a rule id, a history that violates the rule, and a valid history. */
const RULES: readonly (readonly [string, readonly object[], readonly object[]])[] = [
  [
    "HIST-REALTIME",
    [...completedCall(put("a", "1"), { revision: 2 }), ...completedCall(get("a"), found(1))],
    [
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall({ ...get("a"), consistency: "serializable" }, found(1)),
    ],
  ],
  [
    "HIST-UNIQUE",
    [
      { type: "invoke", process: "c", op: 1001, call: put("a", "1") },
      ...completedCall(put("b", "2"), { revision: 2 }),
      { type: "answer", op: 1001, answer: { revision: 2 } },
    ],
    [
      { type: "invoke", process: "c", op: 1001, call: put("a", "1") },
      ...completedCall(put("b", "2"), { revision: 3 }),
      { type: "answer", op: 1001, answer: { revision: 2 } },
    ],
  ],
  [
    "HIST-WRITE",
    [
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall({ ...put("a", "2"), prevKv: true }, { revision: 3 }),
    ],
    [
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall({ ...put("a", "2"), prevKv: true }, { revision: 3, prevKv: A2 }),
    ],
  ],
  [
    "HIST-READ",
    [
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(get("a"), found(2, kv("a", "2", 2))),
    ],
    [...completedCall(put("a", "1"), { revision: 2 }), ...completedCall(get("a"), found(2, A2))],
  ],
  [
    "HIST-GAP",
    [...indefiniteCall(put("b", "1")), ...completedCall(get("a"), found(2, A2))],
    [...indefiniteCall(put("a", "1")), ...completedCall(get("a"), found(2, A2))],
  ],
  [
    "HIST-LINEAR",
    [
      ...completedCall({ kind: "write", value: "1" }, {}),
      ...completedCall({ kind: "read" }, { value: null }),
    ],
    [
      ...indefiniteCall({ kind: "write", value: "1" }),
      ...completedCall({ kind: "read" }, { value: null }),
      ...completedCall({ kind: "read" }, { value: "1" }),
    ],
  ],
  [
    "HIST-LEASE-EARLY",
    [WATCH, ...GRANT, ...LEASED, ENDED],
    [WATCH, ...GRANT, ...LEASED, { ...ENDED, at: 60 }],
  ],
  [
    "HIST-LEASE-ATOMIC",
    [
      ...GRANT,
      ...LEASED,
      { type: "watch", process: "w", watch: "w", key: "a", from: 2, at: 60 },
      { ...batch(4, putEvent(LEASED_A), deleteEvent("a", 4, LEASED_A)), at: 60 },
      ...completedCall(get("b"), found(4, LEASED_B)).map((each) => ({ ...each, at: 60 })),
    ],
    [
      ...GRANT,
      ...LEASED,
      { type: "watch", process: "w", watch: "w", key: "a", from: 2, at: 60 },
      { ...batch(4, putEvent(LEASED_A), deleteEvent("a", 4, LEASED_A)), at: 60 },
      ...completedCall(get("b"), found(4)).map((each) => ({ ...each, at: 60 })),
    ],
  ],
  [
    "HIST-LEASE-DEAD",
    [
      ...GRANT,
      ...LEASED,
      ...completedCall({ kind: "leaseRevoke", id: "7" }, { revision: 4 }),
      ...completedCall(put("c", "1", "7"), { revision: 5 }),
    ],
    [
      ...GRANT,
      ...LEASED,
      ...completedCall({ kind: "leaseRevoke", id: "7" }, { revision: 4 }),
      ...completedCall(put("c", "1"), { revision: 5 }),
    ],
  ],
  [
    "HIST-WATCH-RELIABLE",
    [WATCH, ...completedCall(put("a", "1"), { revision: 2 }), batch(2)],
    [WATCH, ...completedCall(put("a", "1"), { revision: 2 }), batch(1)],
  ],
  [
    "HIST-WATCH-UNIQUE",
    [WATCH, ...completedCall(put("a", "1"), { revision: 2 }), batch(2, putEvent(A2), putEvent(A2))],
    [WATCH, ...completedCall(put("a", "1"), { revision: 2 }), batch(2, putEvent(A2))],
  ],
  [
    "HIST-WATCH-ORDERED",
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(put("b", "1"), { revision: 3 }),
      batch(3, putEvent(kv("b", "1", 3)), putEvent(A2)),
    ],
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(put("b", "1"), { revision: 3 }),
      batch(3, putEvent(A2), putEvent(kv("b", "1", 3))),
    ],
  ],
  [
    "HIST-WATCH-ATOMIC",
    [
      WATCH,
      ...completedCall(
        { kind: "txn", compare: [], success: [put("a", "1"), put("b", "1")], failure: [] },
        {
          revision: 2,
          succeeded: true,
          responses: [
            { kind: "put", revision: 2 },
            { kind: "put", revision: 2 },
          ],
        },
      ),
      batch(2, putEvent(A2)),
      batch(2, putEvent(kv("b", "1", 2))),
    ],
    [
      { ...WATCH, fragment: true },
      ...completedCall(
        { kind: "txn", compare: [], success: [put("a", "1"), put("b", "1")], failure: [] },
        {
          revision: 2,
          succeeded: true,
          responses: [
            { kind: "put", revision: 2 },
            { kind: "put", revision: 2 },
          ],
        },
      ),
      { ...batch(2, putEvent(A2)), partial: true },
      batch(2, putEvent(kv("b", "1", 2))),
    ],
  ],
  [
    "HIST-WATCH-PROGRESS",
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(put("b", "1"), { revision: 3 }),
      batch(3, putEvent(A2)),
      batch(3, putEvent(kv("b", "1", 3))),
    ],
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(put("b", "1"), { revision: 3 }),
      batch(2, putEvent(A2)),
      batch(3, putEvent(kv("b", "1", 3))),
    ],
  ],
  [
    "HIST-WATCH-VALUE",
    [WATCH, ...completedCall(put("a", "1"), { revision: 2 }), batch(2, putEvent(kv("a", "2", 2)))],
    [WATCH, ...completedCall(put("a", "1"), { revision: 2 }), batch(2, putEvent(A2))],
  ],
  [
    "HIST-WATCH-PREVIOUS",
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(put("a", "2"), { revision: 3 }),
      batch(3, putEvent(A2), putEvent(kv("a", "2", 3, 2, 2))),
    ],
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(put("a", "2"), { revision: 3 }),
      ...completedCall({ kind: "compact", revision: 3 }, { revision: 3 }),
      batch(3, putEvent(A2), putEvent(kv("a", "2", 3, 2, 2))),
    ],
  ],
  [
    "HIST-WATCH-RANGE",
    [
      { ...WATCH, end: undefined },
      ...completedCall(put("b", "1"), { revision: 2 }),
      batch(2, putEvent(kv("b", "1", 2))),
    ],
    [{ ...WATCH, end: undefined }, ...completedCall(put("b", "1"), { revision: 2 }), batch(2)],
  ],
  [
    "HIST-WATCH-RESUMABLE",
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      batch(1),
      { type: "watch-ended", watch: "w" },
      { ...WATCH, watch: "v", from: 3, resumes: "w" },
    ],
    [
      WATCH,
      ...completedCall(put("a", "1"), { revision: 2 }),
      batch(1),
      { type: "watch-ended", watch: "w" },
      { ...WATCH, watch: "v", from: 2, resumes: "w" },
    ],
  ],
  ["HIST-LOCK-TOKEN", [...acquire(3), ...acquire(3)], [...acquire(3), ...acquire(4)]],
  [
    "HIST-LOCK-TOKEN",
    [...acquire(3), ...[1, 2].flatMap(() => completedCall(RELEASE, { held: true }))],
    [...acquire(3), ...[true, false].flatMap((held) => completedCall(RELEASE, { held }))],
  ],
  [
    "HIST-LOCK-EXCLUSION",
    [
      ...acquire(3),
      ...acquire(4),
      ...completedCall({ kind: "release", name: "l", token: 3 }, { held: true }),
    ],
    [
      ...acquire(3),
      ...acquire(4),
      ...completedCall({ kind: "release", name: "l", token: 3 }, { held: false }),
    ],
  ],
  ["HIST-LOCK-FIFO", [...acquire(8, 5), ...acquire(9, 4)], [...acquire(8, 4), ...acquire(9, 5)]],
  ["HIST-LOCK-FREE", acquire(null), [...acquire(2), ...acquire(null)]],
  [
    "HIST-LOCK-OBSERVED",
    [5, 4].map((token) => ({ type: "observed", process: "o", stream: "s", name: "e", token })),
    [4, 5].map((token) => ({ type: "observed", process: "o", stream: "s", name: "e", token })),
  ],
  [
    "HIST-RESOURCE-TOKEN",
    [...guarded(5, "p", true), ...guarded(4, "q", true)],
    [...guarded(5, "p", true), ...guarded(4, "q", false)],
  ],
  [
    "HIST-RESOURCE-HOLDER",
    [...guarded(5, "p", true), ...guarded(5, "q", true)],
    [...guarded(5, "p", true), ...guarded(5, "p", true)],
  ],
  [
    "HIST-RESOURCE-REFUSAL",
    guarded(5, "p", false),
    [
      ...indefiniteCall({ kind: "guarded", resource: "r", token: 6, holder: "q" }),
      ...guarded(5, "p", false),
    ],
  ],
  [
    "HIST-STATE",
    ["x", "y"].map((hash) => ({ type: "state", member: hash, revision: 4, hash })),
    [4, 5].map((revision) => ({ type: "state", member: "m", revision, hash: String(revision) })),
  ],
];

test("[HIST-LOCK-OBSERVED] once a campaign has begun, an observer is allowed to see a lower token than the campaign returns", () => {
  const observed = { type: "observed", process: "o", stream: "s", name: "e", token: 4 };
  const call = { kind: "campaign", name: "e" };
  const begun = { type: "invoke", process: "p", op: 1, call };
  const ended = { type: "answer", op: 1, answer: { token: 6 } };
  assert.equal(checkEvents({}, [begun, observed, ended]).result, "valid");
  assert.equal(checkEvents({}, [observed, begun, ended]).result, "invalid");
});

for (const [rule, broken, valid] of RULES)
  test(`[${rule}] a violation is reported, and a similar correct history is valid`, () => {
    const { result, verdicts } = checkEvents({}, broken);
    assert.equal(result, "invalid");
    const rules = verdicts.flatMap(({ violations }) => violations.map((each) => each.rule));
    assert.ok(rules.includes(rule), rules.join());
    const validReport = checkEvents({}, valid);
    const what = validReport.verdicts.flatMap(({ violations }) =>
      violations.map((each) => each.what),
    );
    assert.equal(validReport.result, "valid", what.join("; "));
    assert.match(page, new RegExp(`\\*\\*${rule}\\*\\*`));
  });

test("[HIST-UNKNOWN] the verdict is unknown if the search reaches the step limit", () => {
  const concurrent = Array.from({ length: 12 }, (_, at) => ({
    type: "invoke",
    process: `p${at}`,
    op: at + 1,
    call: { kind: "write", value: String(at % 3) },
  }));
  const answers = concurrent.map(({ op }) => ({ type: "answer", op, answer: {} }));
  const lines = [...concurrent, ...answers, ...completedCall({ kind: "read" }, { value: "1" })];
  assert.equal(checkEvents({}, lines).result, "valid");
  const { result, verdicts } = checkEvents({}, lines, { stepsMax: 5 });
  assert.equal(result, "unknown");
  assert.deepEqual(
    verdicts.map((each) => each.result),
    ["unknown"],
  );
});

test("[HIST-GAP] a lease expiry can explain a gap in the revisions, even if no watch saw the expiry", () => {
  const scope = [{ key: "a", end: "b" }];
  const lines = [
    ...completedCall({ kind: "leaseGrant", id: "7", ttlMs: 1 }, { revision: 1, id: "7", ttlMs: 1 }),
    ...completedCall(put("a1", "1", "7"), { revision: 2 }),
    ...completedCall(put("a2", "1"), { revision: 4 }),
    ...completedCall(get("a1"), found(4)),
  ];
  assert.equal(checkEvents({ scope }, lines).result, "valid");
  const alive = [...lines.slice(0, 4), ...completedCall(get("a1"), found(2))];
  assert.equal(checkEvents({ scope }, alive).result, "invalid");
});

test("[HIST-LEASE-EARLY] a missing lease is not a violation while the outcome of its grant is unknown", () => {
  const renewed = (ttlMs: number): readonly object[] =>
    completedCall({ kind: "leaseKeepAlive", id: "8" }, { revision: 1, ttlMs });
  const grant = { kind: "leaseGrant", id: "8", ttlMs: 50 };
  assert.equal(
    checkEvents({}, [...indefiniteCall(grant), ...renewed(0), ...renewed(50)]).result,
    "valid",
  );
  assert.equal(checkEvents({}, [...renewed(50), ...renewed(0), ...renewed(50)]).result, "invalid");
});

test("[HIST-SCOPE] an unrecorded write is allowed only outside the key ranges that the header declares", () => {
  const scope = [{ key: "a", end: "b" }];
  const lines = [
    ...completedCall(put("a1", "1"), { revision: 5 }),
    ...completedCall(get("a1"), found(9, kv("a1", "1", 5))),
  ];
  assert.equal(checkEvents({}, lines).result, "invalid");
  assert.equal(checkEvents({ scope }, lines).result, "valid");
  const withUnrecordedWrite = [...lines, ...completedCall(get("a2"), found(9, kv("a2", "1", 7)))];
  assert.equal(checkEvents({ scope }, withUnrecordedWrite).result, "invalid");
  assert.throws(
    () => checkEvents({ scope }, completedCall(put("b", "1"), { revision: 5 })),
    (error) => QuorateError.is(error, "INVALID") && /outside of the scope/.test(error.message),
  );
});

test("[HIST-WATCH-RELIABLE] an event in a trailing fragment does not hide a missed event", () => {
  const checkWith = (...events: object[]): Report =>
    checkEvents({}, [
      { ...WATCH, fragment: true },
      ...completedCall(put("a", "1"), { revision: 2 }),
      ...completedCall(put("b", "1"), { revision: 3 }),
      batch(2, ...events),
      { ...batch(3, putEvent(kv("b", "1", 3))), partial: true },
    ]);
  assert.equal(checkWith(putEvent(A2)).result, "valid");
  assert.equal(checkWith().result, "invalid");
});

test("[HIST-SINCE] the checker accepts a history that begins at any revision", () => {
  const lines = completedCall(put("a", "1"), { revision: 42 });
  assert.equal(checkEvents({}, lines).result, "invalid");
  assert.equal(checkEvents({ since: 41 }, lines).result, "valid");
  assert.equal(checkEvents({ since: 42 }, lines).result, "invalid");
});

test("[HIST-LEASE-EARLY] the checker accepts a lease that expires up to `marginMs` early, to allow for clock drift", () => {
  const renewed = completedCall({ kind: "leaseKeepAlive", id: "7" }, { revision: 1, ttlMs: 0 });
  const lines = [...GRANT, ...renewed.map((each) => ({ ...each, at: 45 }))];
  assert.equal(checkEvents({}, lines).result, "invalid");
  assert.equal(checkEvents({ marginMs: 5 }, lines).result, "valid");
});

test("[HIST-VALID] a history with nothing to check is rejected, and `only` selects the checks", () => {
  const fault = { type: "fault", fault: "f", what: "cut", phase: "once" };
  assert.throws(() => checkEvents({}, [fault]), /nothing that could be checked/);
  const steps = [{ kind: "read", key: "k" }];
  const transaction = completedCall({ kind: "transact", steps }, { values: [null] });
  assert.throws(() => checkEvents({}, transaction, { only: ["register"] }), /has transactions/);
  const lines = [...acquire(3), ...acquire(3), ...completedCall({ kind: "read" }, { value: null })];
  assert.equal(checkEvents({}, lines, { only: ["register"] }).result, "valid");
  assert.equal(checkEvents({}, lines, { only: ["lock"] }).result, "invalid");
});
