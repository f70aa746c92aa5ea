/**
 * Compares the saga's procedures with a reference model, on random steps and random sequences of
 * requests, reports, lost claims and clock ticks. `SagaStore` checks the limits of each transaction.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { entryOf, type PlannedStep } from "../../../../src/mechanisms/agreement/saga/layout.ts";
import { RULES } from "../../../../src/mechanisms/agreement/saga/machine.ts";
import { assertAsync, fc } from "../../../support/properties.ts";
import { checkInvariants } from "../../assignment/queue/invariants.ts";
import { type Ending, Model, type ModelRun, type ModelStep } from "./model.ts";
import { type Held, KEEP_MS, LONG_MS, type Outcome, PREFIX, SagaStore } from "./store.ts";

const CLAIM_MS = 50;
const LOST_CLAIMS_MAX = 5;
/** With these sets, the order in which two woken runs continue makes no difference. */
const LOCK_SETS = [["a"], ["d"], ["d", "c", "b", "a"], []];

const weighted = <T>(...all: (readonly [number, T])[]): fc.Arbitrary<T> =>
  fc.constantFrom(...all.flatMap(([weight, value]) => Array<T>(weight).fill(value)));

const stages = fc.record({
  kind: fc.constantFrom(undefined, undefined, "pivot", "sleep", "signal", "lock", "lock"),
  width: weighted([4, 1], [2, 2], [1, 8]),
  hasCondition: weighted<true | undefined>([3, undefined], [1, true]),
});

const plans = fc.array(stages, { minLength: 1, maxLength: 6 }).map((all) =>
  all
    .filter(({ kind }, at) => {
      const isFirst = all.findIndex((each) => each.kind === kind) === at;
      return isFirst || (kind !== "pivot" && kind !== "lock");
    })
    .flatMap(({ kind, width, hasCondition }, stage) =>
      Array.from({ length: kind === undefined ? width : 1 }, (_, at): PlannedStep => {
        return { name: `s${stage}-${at}`, kind, hasCondition, isParallel: at > 0 || undefined };
      }),
    ),
);

const events = fc.record({
  do: weighted(
    [3, "start"],
    [4, "claim"],
    [16, "done"],
    [2, "failed"],
    [1, "rejected"],
    [1, "retried"],
    [1, "released"],
    [1, "lost"],
    [2, "tick"],
    [2, "signal"],
    [1, "cancel"],
    [1, "retry"],
    [1, "skip"],
    [1, "compensate"],
    [1, "delete"],
  ),
  /** Selects the run, the claim and the arguments. */
  pick: fc.noBias(fc.nat(1e6)),
});
type Event = typeof events extends fc.Arbitrary<infer T> ? T : never;

class Comparison {
  readonly #store: SagaStore;
  readonly #model: Model;
  #held: Held[] = [];

  constructor(plan: readonly PlannedStep[]) {
    [this.#store, this.#model] = [new SagaStore(plan), new Model(plan)];
    // Until a worker has said that it has no end hook, each run that ends adds a job for one.
    this.#store.claim();
  }

  apply({ do: what, pick }: Event): void {
    const [store, model] = [this.#store, this.#model];
    const [id, next] = [`run${pick % 3}`, Math.floor(pick / 3)];
    const run = model.runs.get(id);
    // No two deadlines of runs fall on the same instant, so their order is defined.
    this.#pass(what === "tick" ? pick % 1_500 : 1);
    if (what === "start") assert.equal(store.start(id), model.start(id));
    else if (what === "claim") this.#keep(store.claim());
    else if (what === "lost") for (let left = pick % 8; left >= 0; left--) this.#loseClaim();
    else if (what === "signal") {
      const [name, value] = [`s${next % store.plan.length}-0`, pick % 2 === 0 ? null : pick];
      const expected = run ? model.signal(run, name, value) : "none";
      assert.equal(store.request(id, { do: what, name, value }), expected);
    } else if (what === "cancel")
      assert.equal(store.request(id, { do: what, reason: "" }), run ? model.cancel(run) : "none");
    else if (what === "delete")
      assert.equal(store.request(id, { do: what }), run ? model.delete(run) : "none");
    else if (what === "skip") {
      const stuck = run?.isTurnedBack ? "compensation-failed" : "failed";
      const step = run?.steps.find(({ state }) => state === stuck);
      const expected = run ? model.skip(run, step) : "none";
      assert.equal(store.request(id, { do: what, step: step?.name ?? "none" }), expected);
    } else if (what === "retry" || what === "compensate") {
      const expected = run ? model.resolve(run, what) : "none";
      assert.equal(store.request(id, { do: what, reason: "" } as never), expected);
    } else if (what !== "tick") this.#report(what, pick);
    this.#pass(0);
    this.#compare();
  }

  /** Lets every run finish. Once they have expired, only the counter and the versions are left. */
  finish(): void {
    const [store, model] = [this.#store, this.#model];
    for (let round = 0; ; round++) {
      const open = [...model.runs.values()].filter(({ id }) => !store.runOf(id)?.endedAt);
      if (open.length === 0) break;
      assert.ok(round < 500, "a run does not end");
      for (const { id, state, steps } of open) {
        const [at, waiting] = [Number(id.at(-1)), steps.find((step) => step.state === "waiting")];
        if (state === "needs-attention") this.apply({ do: "retry", pick: at });
        if (waiting?.kind === "signal")
          this.apply({ do: "signal", pick: at + 3 * Number(waiting.name.at(1)) });
      }
      this.apply({ do: "done", pick: round });
      if (this.#held.length === 0) this.apply({ do: "tick", pick: 1_000 });
    }
    store.pass(2 * KEEP_MS);
    const left = store.keys("").filter((key) => !new RegExp(`^${PREFIX}([nVP]|H..)$`).test(key));
    assert.deepEqual(left, []);
  }

  /** Passes time from one deadline of the store to the next. */
  #pass(ms: number): void {
    const [store, until] = [this.#store, this.#store.now + ms];
    do {
      this.#model.settle(store.now);
      store.tick(Math.max(0, Math.min(store.dueAt, until) - store.now));
      this.#model.settle(store.now);
    } while (store.now < until);
  }

  /** Checks a claim against the model. If there is none, the model must have nothing to do. */
  #checkClaim(held: Held | undefined): void {
    const isReady = ({ todo }: ModelStep): boolean =>
      todo !== undefined && !todo.isClaimed && todo.readyAt <= this.#store.now;
    const all = [...this.#model.runs.values()].flatMap(({ steps }) => steps);
    if (held === undefined) return assert.deepEqual(all.filter(isReady), []);
    const [run, step] = this.#find(held);
    assert.ok(isReady(step), `${held.id} ${step.name} is not ready`);
    const earlier = run.steps.filter(
      (each) => each.stage < step.stage && each.result !== undefined,
    );
    assert.deepEqual(
      [held.action, held.step.result, held.earlier.map(({ result }) => result)],
      [step.todo?.action, step.result, earlier.map(({ result }) => result)],
    );
    this.#model.claim(run, step);
    this.#model.settle(this.#store.now);
  }

  #keep(held: Held | undefined): void {
    this.#checkClaim(held);
    if (held !== undefined) this.#held.push(held);
  }

  #loseClaim(): void {
    const held = this.#store.claim(CLAIM_MS);
    this.#checkClaim(held);
    if (held === undefined) return;
    const [run, step] = this.#find(held);
    const isLast = step.todo !== undefined && ++step.todo.lost === LOST_CLAIMS_MAX;
    this.#pass(CLAIM_MS);
    this.#model.end(run, step, isLast ? { is: "failed" } : { is: "again", at: 0 }, 0);
    this.#pass(0);
  }

  #report(what: string, pick: number): void {
    if (this.#held.length === 0) this.#keep(this.#store.claim());
    const [held] = this.#held.splice(pick % Math.max(1, this.#held.length), 1);
    if (held === undefined) return;
    const [[run, step], { now }] = [this.#find(held), this.#store];
    const preparation = {
      isSkipped: step.hasCondition && pick % 5 === 0,
      delayMs: step.kind === "sleep" || pick % 3 === 0 ? 1_000 : undefined,
      isOptional: step.kind === "signal" && pick % 2 === 0,
      locks: LOCK_SETS[Math.floor(pick / 30) % LOCK_SETS.length],
    };
    const value = held.action === "prepare" ? preparation : pick % 7 === 0 ? null : pick;
    // Delayed jobs become ready at multiples of 100 ms.
    const at = Math.ceil(now / 100) * 100 + 300;
    const cases: Record<string, readonly [Outcome, Ending]> = {
      done: [
        { is: "done", value },
        { is: "done", value },
      ],
      failed: [{ is: "failed", error: "no", retry: [1] }, { is: "failed" }],
      rejected: [{ is: "failed", error: "no", final: true }, { is: "rejected" }],
      retried: [
        { is: "failed", error: "no", retry: [LONG_MS], retryAtMs: at },
        { is: "again", at },
      ],
      released: [{ is: "release" }, { is: "again", at: 0 }],
    };
    const [outcome, ending] = cases[what] ?? assert.fail(what);
    this.#store.report(held, outcome);
    this.#model.end(run, step, ending, now);
  }

  #find({ id, step }: Held): readonly [ModelRun, ModelStep] {
    const run = this.#model.runs.get(id) ?? assert.fail(`there is no ${id}`);
    return [run, run.steps.find(({ name }) => name === step.name) ?? assert.fail(step.name)];
  }

  #compare(): void {
    const [store, model] = [this.#store, this.#model];
    const view = ({ state, result }: Pick<ModelStep, "state" | "result">) => [state, result];
    const entries = [...model.runs.values()].map(({ id, state, steps, hasBegun }) => {
      const run = store.runOf(id) ?? assert.fail(`${id} is not stored`);
      assert.deepEqual([run.state, run.steps.map(view)], [state, hasBegun ? steps.map(view) : []]);
      return PREFIX + entryOf(id, run);
    });
    assert.deepEqual(store.keys(`${PREFIX}S`), entries.toSorted());
    for (const lock of "abcd") {
      const tickets = store.keys(`saga-lock/${lock}/`).map((key) => store.kvs.get(key)?.value);
      const ids = tickets.map((value = "{}" as never) => (JSON.parse(value) as { id: string }).id);
      assert.deepEqual(ids, model.queues.get(lock) ?? [], `the queue of the lock ${lock}`);
    }
    const steps = [...model.runs.values()].flatMap((run) => run.steps);
    assert.equal(store.keys(`${PREFIX}j`).length, steps.filter(({ todo }) => todo).length, "jobs");
    assert.equal(
      store.keys("due/").filter((key) => key.includes(`/${PREFIX}R`)).length,
      steps.filter(({ state, until }) => state === "waiting" && Number.isFinite(until)).length,
      "deadlines",
    );
    checkInvariants(store.kvs.values(), PREFIX);
  }
}

const agreesWithModel = fc.property(
  plans,
  fc.array(events, { maxLength: 150, size: "max" }),
  (plan, all) => {
    const comparison = new Comparison(plan);
    for (const pick of [0, 1]) comparison.apply({ do: "start", pick });
    for (const event of all) comparison.apply(event);
    comparison.finish();
  },
);

test("[SAG-24] the procedures agree with the reference model, and leave no keys behind", async () => {
  await assertAsync(agreesWithModel, 1e6);
});

test("[SAG-24] the comparison detects a failed step that is not compensated (injected bug)", async (t) => {
  t.mock.method(RULES, "mayHaveRun", ({ state }: ModelStep) => state === "done");
  const limits = { seed: 1, endOnFailure: true, noGlobalPlugins: true };
  await assert.rejects(fc.assert(agreesWithModel, limits), /Counterexample/);
});
