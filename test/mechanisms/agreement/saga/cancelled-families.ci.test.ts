/**
 * Cancels each of three nested runs during and after each call of their functions. The calls of a family
 * run one at a time, so the right order of compensations is the exact reverse.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  define,
  type RunInfo,
  type SagaHandle,
  type StepContext,
  steps,
  type Steps,
} from "../../../../src/sdk/index.ts";
import { virtual, type Virtual } from "../../../../src/testing/index.ts";
import { EFFORT_FACTOR, isFull } from "../../../support/effort.ts";

/** Where a run has its pivot: nowhere, or before or after the step in its middle. */
const PLACES = ["none", "before", "after"] as const;
type Pivots = readonly (typeof PLACES)[number][];

const USUAL: readonly Pivots[] = [
  ["none", "none", "none"],
  ["after", "after", "before"],
];
const ALL = PLACES.flatMap((a) => PLACES.flatMap((b) => PLACES.map((c) => [a, b, c])));
/** Nine of the 27 cases, in which any two levels have every pair of places. */
const PAIRWISE = ALL.filter(
  (pivots) => pivots.reduce((sum, place) => sum + PLACES.indexOf(place), 0) % 3 === 0,
);
const CALL_MS = 20;
/** Longer than a whole family takes to run and to be compensated. */
const REST_MS = 20_000;

/** With this rate, most calls are followed by a moment in which the next job is not yet claimed. */
function definitionAt(level: number) {
  return define.saga(`s${level}`, { tenant: () => "t", perTenant: { rate: "1/s" } });
}

interface Call {
  readonly level: number;
  readonly id: string;
  readonly step: string;
  readonly action: string;
  readonly keys: readonly string[];
}

class Family {
  readonly calls: Call[] = [];
  readonly sagas: readonly SagaHandle[];
  hasOverlapped = false;
  readonly #world: Virtual;
  #isInCall = false;
  #onCall = (): void => {};

  constructor(world: Virtual, pivots: Pivots) {
    this.#world = world;
    this.sagas = pivots.map((pivot, level) => {
      const saga = world.q.saga(definitionAt(level));
      saga.work(this.#steps(level, pivot), { onError: () => {} });
      return saga;
    });
  }

  /** Starts the root, and returns when the call with this number has begun. */
  async runUntilCall(number: number): Promise<void> {
    const reached = new Promise<void>((resolve) => {
      this.#onCall = () => void (this.calls.length === number && resolve());
    });
    await this.sagas[0]?.start(null, { id: "root" });
    await this.#world.clock.runUntil(reached, { withinMs: REST_MS });
  }

  async runAt(level: number): Promise<RunInfo | undefined> {
    return (await this.sagas[level]?.list().next())?.value ?? undefined;
  }

  /** Returns the state of each run once all are at rest. `explain` must say why one is open. */
  async rest(): Promise<readonly string[]> {
    await this.#world.clock.advance(REST_MS);
    const states: string[] = [];
    for (const [level, saga] of this.sagas.entries()) {
      const run = await this.runAt(level);
      if (run === undefined) break;
      states.push(run.state);
      if (run.endedAt !== undefined) continue;
      assert.equal((await saga.explain()).trouble, `run ${run.id}: ${run.why}`);
      assert.match(run.why, /is past its pivot$|cancelled: by the test$/);
    }
    return states;
  }

  keysOf(action: string): readonly string[] {
    return this.calls.flatMap((call) =>
      call.action === action && call.step !== "pivot" ? call.keys : [],
    );
  }

  #steps(level: number, pivot: Pivots[number]): Steps<unknown> {
    const run = async (context: StepContext<unknown, object> & { keys?: Iterable<string> }) => {
      const { id, step, action, key, keys = [key] } = context;
      this.hasOverlapped ||= this.#isInCall;
      this.#isInCall = true;
      this.calls.push({ level, id, step, action, keys: [...keys] });
      this.#onCall();
      await this.#world.clock.sleep(CALL_MS);
      this.#isInCall = false;
      return [0, 1].slice(0, level);
    };
    const [code, child] = [
      { run, compensate: run },
      { saga: definitionAt(level + 1), input: run },
    ];
    let list: Steps<unknown> = steps(definitionAt(level));
    list =
      level < 2
        ? list.step("first", code)
        : list.repeat("first", { ...code, until: ({ round }) => round === 2 });
    if (pivot === "before") list = list.pivot("pivot", { run });
    if (level === 0) list = list.child("middle", child);
    else if (level === 1) list = list.each("middle", { ...child, items: run });
    else list = list.each("middle", { ...code, items: run, concurrency: 1 });
    if (pivot === "after") list = list.pivot("pivot", { run });
    return list.step("last", code);
  }
}

/** Cancels the run of `level` at `afterMs` after the start of the call with this number. */
async function cancelAt(
  pivots: Pivots,
  number: number,
  afterMs: number,
  level: number,
): Promise<void> {
  await using world = await virtual();
  const family = new Family(world, pivots);
  await family.runUntilCall(number);
  await world.clock.advance(afterMs);
  const [run, before] = [await family.runAt(level), [...family.calls]];
  if (run === undefined) return;
  const passed = before.filter(({ step }) => step === "pivot").map((call) => call.level);
  const reply = await family.sagas[level]?.cancel(run.id, { reason: "by the test" });
  const refusal = run.state === "done" ? "done" : passed.includes(level) ? "pivot" : undefined;
  assert.equal(reply?.ok ? undefined : reply?.reason, refusal);
  let states = await family.rest();
  if (refusal !== undefined)
    return assert.deepEqual([states, family.keysOf("compensate")], [["done", "done", "done"], []]);
  // A descendant that is past its pivot goes on with its own descendants. Nothing else does.
  const goesOnFrom = Math.min(...passed.filter((each) => each > level));
  for (const call of family.calls.slice(before.length))
    assert.equal(call.action !== "compensate", call.level >= goesOnFrom, JSON.stringify(call));
  assert.equal(states[0], passed.length > 0 ? "needs-attention" : "compensated");
  if (passed.length > 0) {
    assert.equal((await family.sagas[0]?.compensate("root"))?.ok, true);
    states = await family.rest();
  }
  assert.deepEqual(new Set(states), new Set(["compensated"]));
  assert.deepEqual(family.keysOf("compensate"), family.keysOf("run").toReversed());
  assert.equal(family.hasOverlapped, false);
}

for (const pivots of isFull ? ALL : EFFORT_FACTOR > 1 ? PAIRWISE : USUAL)
  test(`[SAG-55] three levels with the pivots ${pivots.join(", ")} are undone in reverse order, wherever one is cancelled`, async () => {
    await using world = await virtual();
    const whole = new Family(world, pivots);
    await whole.runUntilCall(1);
    assert.deepEqual(await whole.rest(), ["done", "done", "done"]);
    for (const [at, { step, action }] of whole.calls.entries())
      for (const afterMs of [CALL_MS / 2, CALL_MS * 1.5])
        for (const level of pivots.keys())
          await cancelAt(pivots, at + 1, afterMs, level).catch((cause: unknown) => {
            const where = `level ${level}, ${afterMs} ms after call ${at + 1} (${action} ${step})`;
            throw new Error(`${where}: ${String(cause)}`, { cause });
          });
  });
