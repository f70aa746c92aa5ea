/**
 * Drives the largest runs through their most expensive transitions. `SagaStore` throws if a
 * transaction exceeds the limits of a procedure or of etcd. A deadline would then fail for ever.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import { upTo } from "../../../support/shorthands.ts";
import {
  DATA_BYTES_MAX,
  LOCKS_MAX,
  PARALLEL_MAX,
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

  test(`[SAG-25] a report or a cancellation turns back a stage with steps that are ${state}`, () => {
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
  store.pass(2 * KEEP_MS);
  assert.deepEqual(store.keys(""), [`${PREFIX}P`, `${PREFIX}n`, `${PREFIX}nw`]);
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
