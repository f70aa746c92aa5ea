/**
 * Drives the largest runs through their most expensive transitions. `SagaStore` throws if a
 * transaction exceeds the limits of a procedure or of etcd. A deadline would then fail for ever.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { upTo } from "../../../support/shorthands.ts";
import {
  ITEM_BYTES_MAX,
  LIST_BYTES_MAX,
} from "../../../../src/mechanisms/agreement/saga/item-layout.ts";
import {
  CONCURRENCY_MAX,
  DATA_BYTES_MAX,
  DEPTH_MAX,
  ITEMS_MAX,
  type List,
  LOCKS_MAX,
  PARALLEL_MAX,
  runRecord,
  STEPS_MAX,
  type PlannedStep,
} from "../../../../src/mechanisms/agreement/saga/layout.ts";
import { type Held, KEEP_MS, type Outcome, PREFIX, SagaStore as PlainStore } from "./store.ts";

const LOCKS = upTo(LOCKS_MAX).map((at) => String(at).padEnd(512, "l"));
const LOCK: PlannedStep = { name: "lock", kind: "lock" };
const DONE: Outcome = { is: "done" };
const RETRIED: Outcome = { is: "failed", retry: [99], retryAfterMs: 60_000 };
const REFUSED: Outcome = { is: "refused", error: "no such step" };

/** Tenants add keys to each transaction. */
class SagaStore extends PlainStore {
  override hasTenants = true;
}

function stage(name: string, width = PARALLEL_MAX): PlannedStep[] {
  return upTo(width).map((at) => ({
    name: `${name}${at}`.padEnd(64, "x"),
    hasCompensation: true,
    isParallel: at > 0 || undefined,
  }));
}

function claim(store: SagaStore, claimMs?: number): Held {
  return store.claim(claimMs) ?? assert.fail("no action is ready");
}

/** Starts a run, which then holds all locks or waits for them. */
function startWithLocks(store: SagaStore, id: string, locks = LOCKS, delayMs = 1e7): void {
  store.start(id);
  store.report(claim(store), { is: "done", value: { locks, delayMs } });
}

/** Lets another run wait for each lock. One more has a cancelled job, which makes others read more. */
function addOtherRuns(store: SagaStore): void {
  for (const lock of LOCKS) startWithLocks(store, `waits for ${lock.at(0)}`, [lock]);
  store.start("cancelled");
  claim(store);
  store.request("cancelled", { do: "cancel", reason: "" });
}

/** Waking an idle worker costs keys too. Returns the actions that were ready. */
function addIdleWorkers(store: SagaStore): Held[] {
  return upTo(3 * PARALLEL_MAX).flatMap(() => store.claim() ?? []);
}

/** Returns a store in which a run holds all locks and has claimed a full stage. Others wait. */
function fullStage(): readonly [SagaStore, Held[]] {
  const store = new SagaStore([LOCK, ...stage("a"), ...stage("b")]);
  startWithLocks(store, "holder");
  const held = upTo(PARALLEL_MAX).map(() => claim(store));
  addOtherRuns(store);
  return [store, held];
}

/** Lets an action lose claims until a deadline fails it. Another run is ready at that time. */
function loseAllClaims(store: SagaStore, held: Held, beforeLast: () => void): void {
  store.report(held, { is: "release" });
  for (const _ of upTo(4)) {
    claim(store, 10);
    store.pass(10);
  }
  claim(store, 10);
  addIdleWorkers(store);
  beforeLast();
  store.start("ready");
  store.pass(10);
}

const SIBLINGS: Record<string, Outcome | undefined> = {
  ready: { is: "release" },
  running: undefined,
  delayed: RETRIED,
  refused: REFUSED,
};

for (const [state, outcome] of Object.entries(SIBLINGS)) {
  const setUp = (): readonly [SagaStore, Held, () => void] => {
    const [store, [first, ...others]] = fullStage();
    const leave = (): void => others.forEach((each) => outcome && store.report(each, outcome));
    return [store, first as Held, leave];
  };

  test(`[SAG-25] a step loses its last claim beside seven steps that are ${state}`, () => {
    const [store, first, leaveOthers] = setUp();
    loseAllClaims(store, first, leaveOthers);
    assert.equal(store.runOf("holder")?.state, "compensating");
  });

  test(`[SAG-25] a report or a cancellation compensates a stage with steps that are ${state}`, () => {
    for (const isCancelled of [false, true]) {
      const [store, first, leaveOthers] = setUp();
      addIdleWorkers(store);
      leaveOthers();
      if (isCancelled) store.request("holder", { do: "cancel", reason: "" });
      store.report(first, { is: "failed", final: true }, 1);
      assert.equal(store.runOf("holder")?.state, "compensating");
    }
  });
}

test("[SAG-25] a run that has run nothing loses its last claim, cancels its stage and passes on its locks", () => {
  const conditional = stage("a").map((step) => ({ ...step, hasCondition: true as const }));
  for (const outcome of [{ is: "release" } as const, REFUSED]) {
    const store = new SagaStore([LOCK, ...conditional]);
    startWithLocks(store, "holder");
    const [first, ...others] = upTo(PARALLEL_MAX).map(() => claim(store));
    addOtherRuns(store);
    loseAllClaims(store, first as Held, () => others.map((each) => store.report(each, outcome)));
    assert.equal(store.runOf("holder")?.state, "compensated");
    assert.equal(store.runOf("waits for 3")?.state, "running");
  }
});

test("[SAG-25] a report starts a full stage, another passes on all locks, and a deadline takes them", () => {
  const store = new SagaStore([LOCK, ...stage("a"), ...stage("b")]);
  startWithLocks(store, "holder");
  let held = upTo(PARALLEL_MAX).map(() => claim(store));
  startWithLocks(store, "next");
  for (const _ of "ab") {
    addIdleWorkers(store);
    held = [...held.flatMap((each) => store.report(each, DONE, 1) ?? []), ...addIdleWorkers(store)];
  }
  store.pass(1);
  assert.equal(store.runOf("holder")?.state, "done");
  assert.equal(store.runOf("next")?.steps.filter(({ job }) => job).length, PARALLEL_MAX);
});

test("[SAG-25] an operator retries a full stage that the workers refuse", () => {
  const [store, held] = fullStage();
  for (const each of held) store.report(each, REFUSED);
  assert.equal(store.request("holder", { do: "retry" }), "ok");
  assert.equal(addIdleWorkers(store).length, PARALLEL_MAX);
});

test("[SAG-25] many finished runs are purged in pages", () => {
  const store = new SagaStore(stage("a", 1));
  for (const at of upTo(70)) {
    store.start(String(at), at < 3 ? "x".repeat(DATA_BYTES_MAX - 2) : null);
    store.request(String(at), { do: "cancel", reason: "" });
  }
  // The first worker says that it has no end hook, and so ends the jobs that wait for one.
  for (let held = store.claim(); held !== undefined;) held = store.report(held, DONE, 1);
  store.pass(2 * KEEP_MS);
  assert.deepEqual(
    store.keys(""),
    ["Hcp", "Hcw", "P", "V", "n", "nw"].map((part) => PREFIX + part),
  );
});

test("[SAG-25] the record of the largest run stays below 512 KiB, whatever its errors are", () => {
  // JSON needs six bytes for each of these characters.
  const text = "\u0001".repeat(2_000);
  const plan = upTo(STEPS_MAX / PARALLEL_MAX).flatMap((at) => stage(`s${at}-`));
  const store = new SagaStore([{ name: "pivot", kind: "pivot" }, ...plan.slice(0, -1)]);
  store.by = text;
  store.start("large");
  store.report(claim(store), DONE);
  const failed = { is: "failed", error: text, stack: text, final: true } as const;
  while (store.runOf("large")?.steps.at(-1)?.state !== "failed") {
    for (const { name, state } of store.runOf("large")?.steps ?? [])
      if (state === "failed") store.request("large", { do: "skip", step: name });
    for (let held = store.claim(); held !== undefined;) held = store.report(held, failed, 1);
  }
  const { steps = [], history } = store.runOf("large") ?? {};
  store.request("large", { do: "compensate", reason: text });
  const bytes = store.kvs.get(`${PREFIX}Rlarge` as Bytes)?.value.length ?? NaN;
  assert.deepEqual([steps.filter(({ error }) => error).length, history?.length], [63, 32]);
  assert.ok(bytes + DATA_BYTES_MAX < 512 * 1_024, `${bytes} bytes without data`);
});

test("[SAG-25] a turn reports on one run with 256 KiB of data, and claims a step of another", () => {
  const store = new SagaStore(stage("a", 1));
  const text = "\u0001".repeat(2_000);
  const failed = { is: "failed", error: text, stack: text, retry: [11], retryAtMs: 0 } as const;
  for (const id of "12") store.start(id, "x".repeat(DATA_BYTES_MAX - 2));
  let held = store.claim();
  for (const _ of upTo(23)) {
    held &&= store.report(held, failed, 1);
    store.pass(100);
    held ??= store.claim();
  }
  assert.deepEqual(
    [store.runOf("1")?.state, store.runOf("2")?.state],
    Array(2).fill("compensating"),
  );
});

test("[SAG-25] a worker cannot give a run a stage that no deadline could start", () => {
  const beside = { ...LOCK, isParallel: true } as const;
  for (const steps of [stage("a", PARALLEL_MAX + 1), [...stage("a", 1), beside]]) {
    const store = new SagaStore([{ name: "nap", kind: "sleep" }, ...steps]);
    assert.throws(() => store.claim(), { code: "INVALID" });
  }
});

test("[SAG-25] an older worker takes a turn beside 150 newer ones", () => {
  const store = new SagaStore(stage("old", 1));
  store.claim();
  store.plan = stage("new", 1);
  for (const _ of upTo(150)) store.claim();
  store.start("1");
  store.plan = stage("old", 1);
  assert.equal(store.claim(), undefined);
});

const EACH: PlannedStep = { name: "each".padEnd(64, "x"), kind: "each", hasCompensation: true };
const PIVOT: PlannedStep = { name: "pivot", kind: "pivot" };
const LONG_ERROR = "\u0001".repeat(2_000);
const FAILED: Outcome = { is: "failed", final: true, error: LONG_ERROR, stack: LONG_ERROR };
const CANCEL = { do: "cancel", reason: "" } as const;

const textOf = (bytes: number): string => "x".repeat(bytes - 2);
/** Nested lists cost the most to parse. */
const listsOf = (bytes: number): unknown =>
  upTo(Math.floor((bytes - 1) / 17)).map(() => [[[[[[[[]]]]]]]]);

function listing(values: readonly unknown[], more?: Partial<List>): Outcome {
  return { is: "done", value: { list: { values, concurrency: CONCURRENCY_MAX, ...more } } };
}

/** Reports on all actions until none is ready, and returns their count. */
function workOff(store: SagaStore, outcomeOf: (held: Held) => Outcome): number {
  for (let count = 0, held: Held | undefined; ; count++) {
    store.pass(2);
    held ??= store.claim();
    if (held === undefined) return count;
    held = store.report(held, outcomeOf(held), 1);
  }
}

function assertState(store: SagaStore, state: string, id = "run"): void {
  store.pass(1);
  assert.deepEqual([store.request(id, { do: "look" }), store.runOf(id)?.state], ["found", state]);
}

function assertPurged(store: SagaStore): void {
  store.pass(10 * KEEP_MS);
  assert.deepEqual(
    store.keys("").filter((key) => /^saga(-lock|\/\w+\/[ELORSU])/.test(key)),
    [],
  );
}

/** Runs a test with the wake-ups within the requests where they fit, and with all as deadlines. */
function testBothWays(
  title: string,
  body: (create: (plan: PlannedStep[]) => SagaStore) => void,
): void {
  for (const defers of [false, true])
    test(`[SAG-25] ${title}${defers ? ", by deadlines" : ""}`, () =>
      body((plan) => Object.assign(new SagaStore(plan), { defers })));
}

test("[SAG-25] the largest items and results are run, retried, compensated and purged", () => {
  const store = new SagaStore([PIVOT, EACH, ...stage("a", 1)]);
  const values = upTo(15).map(() => textOf(ITEM_BYTES_MAX));
  values.push(textOf(LIST_BYTES_MAX - JSON.stringify(values).length - 1));
  store.start("run", textOf(DATA_BYTES_MAX));
  workOff(store, ({ action, item }) =>
    action === "prepare" ? listing(values) : item ? REFUSED : DONE,
  );
  assertState(store, "running");
  store.pass(60_000);
  workOff(store, ({ item }) => (item ? { is: "done", value: textOf(DATA_BYTES_MAX) } : FAILED));
  store.request("run", { do: "compensate", reason: "" });
  for (const request of [{ do: "retry" }, { do: "skip", step: EACH.name }] as const) {
    assert.ok(workOff(store, ({ item }) => (item ? FAILED : DONE)) >= values.length);
    assertState(store, "needs-attention");
    store.request("run", request);
  }
  assertState(store, "compensated");
  assertPurged(store);
});

const AT_ONCE = EFFORT_FACTOR > 1 ? CONCURRENCY_MAX : 150;

test(`[SAG-25] the longest list starts ${AT_ONCE} items at once, and a cancellation stops them`, () => {
  const store = new SagaStore([EACH]);
  store.start("run", listsOf(DATA_BYTES_MAX));
  const held = claim(store);
  addIdleWorkers(store);
  store.report(
    held,
    listing(
      upTo(ITEMS_MAX).map(() => [[[[]]]]),
      { concurrency: AT_ONCE },
    ),
  );
  assertState(store, "running");
  assert.equal(store.keys(`${PREFIX}Erun/${EACH.name}/o`).length, AT_ONCE);
  store.request("run", CANCEL);
  assertState(store, "compensated");
  assertPurged(store);
});

for (const [state, outcome] of Object.entries(SIBLINGS)) {
  test(`[SAG-25] an item loses its last claim beside items that are ${state}`, () => {
    const store = new SagaStore([LOCK, EACH]);
    startWithLocks(store, "run");
    store.report(claim(store), listing(upTo(20)));
    store.pass(1);
    const [first, ...others] = upTo(PARALLEL_MAX).map(() => claim(store));
    addOtherRuns(store);
    loseAllClaims(store, first as Held, () =>
      others.map((each) => outcome && store.report(each, outcome)),
    );
    assertState(store, "compensating");
  });

  testBothWays(`a time limit ends a run with all locks and a stage that is ${state}`, (create) => {
    for (const meets of ["deadline", "claim", "request"]) {
      const store = create([
        LOCK,
        ...stage("a").map((step) => ({ ...step, hasCondition: true as const })),
      ]);
      store.runTimeoutMs = 50;
      startWithLocks(store, "run");
      store.runTimeoutMs = undefined;
      const held = upTo(PARALLEL_MAX).map(() => claim(store));
      addOtherRuns(store);
      for (const _ of upTo(3)) store.claim();
      if (outcome) for (const each of held) store.report(each, outcome);
      store.now += 50;
      const late = meets === "claim" ? store.claim() : undefined;
      if (late) store.report(late, { is: "release" }, 1);
      if (meets === "request") store.request("run", CANCEL);
      assertState(store, outcome ? "compensated" : "compensating");
      assert.match(store.runOf("run")?.cause?.error ?? "", /longer than 50 ms/);
    }
  });
}

for (const count of [0, 1])
  test(`[SAG-25] 64 fan-outs of length ${count} are shown, compensated and purged`, () => {
    const store = new SagaStore(upTo(STEPS_MAX).map((at) => ({ name: `e${at}`, kind: "each" })));
    store.start("run");
    workOff(store, ({ action, step, item }) => {
      if (action === "compensate") return DONE;
      return item || step.name === `e${STEPS_MAX - 1}`
        ? { is: "failed", final: true }
        : listing(upTo(count), { collects: true });
    });
    assertState(store, "compensated");
    assert.equal(store.runOf("run")?.steps.filter(({ items }) => items).length, STEPS_MAX - 1);
    assertPurged(store);
  });

const prefixOf = (level: number): string => (level === 0 ? PREFIX : `saga/s${level}/`);
const locksAt = (level: number): string[] => LOCKS.map((name) => name.slice(0, -1) + level);

/** Works off one saga for each level. Each run takes all locks, and starts one child in the next saga. */
function workOffFamily(
  store: SagaStore,
  outcomeOf: (level: number, held: Held) => Outcome,
  last = stage("a"),
): void {
  const workOffLevel = (level: number): number => {
    store.prefix = prefixOf(level);
    store.plan = level < DEPTH_MAX - 1 ? [LOCK, EACH, ...stage("a", 1)] : [LOCK, ...last];
    return workOff(store, (held) => {
      if (held.step.name !== EACH.name && held.step.kind !== "lock") return outcomeOf(level, held);
      if (held.action !== "prepare") return DONE;
      if (held.step.kind === "lock") return { is: "done", value: { locks: locksAt(level) } };
      if (held.item === undefined) return listing([0], { hasChildren: true });
      return {
        is: "done",
        value: { prefix: prefixOf(level + 1), id: "run", policy: store.policy },
      };
    });
  };
  const levels = [...upTo(DEPTH_MAX), ...upTo(DEPTH_MAX).toReversed()];
  while (levels.map(workOffLevel).some((count) => count > 0));
}

testBothWays("8 levels with all locks are cancelled during a full stage", (create) => {
  const store = create([]);
  store.start("run");
  workOffFamily(store, () => RETRIED);
  store.request("run", CANCEL);
  workOffFamily(store, () => FAILED);
  assertState(store, "needs-attention");
  store.request("run", { do: "retry" });
  workOffFamily(store, () => DONE);
  assertState(store, "compensated");
  assertPurged(store);
});

test("[SAG-25] 7 finished levels with the most data are shown, kept for their root and purged", () => {
  const store = new SagaStore([]);
  store.start("run");
  workOffFamily(store, (level) => (level === 0 ? FAILED : DONE));
  // The runs get their data only now, because each step would parse it.
  const input = listsOf(DATA_BYTES_MAX);
  for (const [key, kv] of store.kvs)
    if (/^saga\/\w+\/Rrun$/.test(key))
      store.kvs.set(key, { ...kv, value: runRecord.encode({ ...runRecord.decode(kv), input }) });
  store.pass(2 * KEEP_MS);
  store.prefix = prefixOf(DEPTH_MAX - 1);
  assertState(store, "done");
  assert.equal(store.request("run", { do: "delete" }), "open");
  store.prefix = PREFIX;
  assert.equal(store.request("run", { do: "delete" }), "ok");
  assertPurged(store);
});

test("[SAG-25] a run of level 8 with many failed items and a full stage is shown", () => {
  const lists = upTo(8).map((at) => ({ ...EACH, name: `e${at}` }));
  const store = new SagaStore([]);
  store.start("run");
  const last = [...lists, ...stage("a")];
  workOffFamily(
    store,
    (_, { action, item }) =>
      action === "prepare"
        ? listing(upTo(10), { collects: true })
        : item
          ? { is: "failed", final: true }
          : RETRIED,
    last,
  );
  store.prefix = prefixOf(DEPTH_MAX - 1);
  assertState(store, "running");
  store.pass(61_000);
  assert.equal(addIdleWorkers(store).length, PARALLEL_MAX);
  assertState(store, "running");
});

for (const meets of ["deadline", "claim"])
  test(`[SAG-25] a ${meets} compensates a run of level 8, which cancels its stage and passes on its locks`, () => {
    const [store, level] = [new SagaStore([]), DEPTH_MAX - 1];
    const last = stage("a").map((step) => ({ ...step, hasCondition: true as const }));
    store.start("run");
    workOffFamily(store, () => REFUSED, last);
    [store.prefix, store.plan, store.defers] = [prefixOf(level), [LOCK, ...last], true];
    for (const lock of locksAt(level)) startWithLocks(store, `waits for ${lock.at(0)}`, [lock]);
    if (meets === "claim") store.pass(60_000);
    store.prefix = PREFIX;
    store.request("run", CANCEL);
    store.prefix = prefixOf(level);
    if (meets === "claim") store.report(claim(store), { is: "release" });
    assertState(store, "compensated");
    assertState(store, "running", "waits for 3");
  });

test("[SAG-25] a late run loses a full stage, while sagas that its worker may not write wait for its locks", () => {
  class OneAtATime extends SagaStore {
    override get policy() {
      return { ...super.policy, perTenant: { concurrency: 1 } };
    }
  }
  const steps = stage("a").map((step) => ({
    ...step,
    hasCompensation: undefined,
    hasCondition: true as const,
  }));
  const [store, other] = [new OneAtATime([LOCK, ...steps]), "saga/other/"];
  store.runTimeoutMs = 50;
  store.start("late");
  store.runTimeoutMs = undefined;
  const late = claim(store);
  store.start("cancelled");
  claim(store);
  store.request("cancelled", CANCEL);
  store.start("failing");
  const failing = claim(store);
  store.report(late, { is: "done", value: { locks: LOCKS } });
  store.prefix = other;
  for (const lock of LOCKS) startWithLocks(store, `waits for ${lock.at(0)}`, [lock]);
  store.prefix = PREFIX;
  for (const _ of upTo(4)) {
    claim(store, 10);
    store.pass(10);
  }
  claim(store, 10);
  store.report(failing, { is: "failed", final: true }, 1);
  store.start("ready");
  store.mayWrite = (key) => !key.startsWith(other);
  store.now += 10;
  // Only the expiry of the claim fires, so it also meets the timeout of the run.
  store.fire((key) => !key.includes("/Olate") && !key.includes("/W"));
  assertState(store, "compensated", "late");
});
