/**
 * Compares the dispatch procedures with a reference model. The model scans all jobs instead of
 * keeping a record for each candidate.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DEADLINE_PREFIX } from "../../../../src/contract/deadline.ts";
import { unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import { isLong } from "../../../support/effort.ts";
import {
  jobSteps,
  moveOn,
  type DispatchState,
  type JobReply,
  type JobStep,
} from "../../../../src/mechanisms/selection/dispatch/procedures.ts";
import { fc } from "../../../support/properties.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

const RESPOND_MS = 500;
const HOLD_MS = 750;
const KEEP_MS = 3_600_000;
const JOBS = ["r1", "r2", "r3", "r4"];
const TAKERS = ["ann", "bob", "cid"];

interface Ride {
  state: DispatchState;
  left: readonly string[];
  taker?: string | undefined;
  deadline?: number | undefined;
}

class Model {
  readonly rides = new Map<string, Ride>();
  now = 0;

  /** Applies a step, and then lets the waiting jobs look again. Returns false if it is refused. */
  step(verb: JobStep["do"], job: string, taker: string, to: readonly string[]): boolean {
    const before = this.rides.get(job);
    const isApplied = this.#apply(verb, job, taker, to);
    const after = this.rides.get(job);
    const changed =
      before?.state === "offered" || before?.state === "taken" ? before.taker : undefined;
    if (changed === undefined || (after?.state === before?.state && after?.taker === changed))
      return isApplied;
    const waiting = [...this.rides]
      .filter(([, { state, left }]) => state === "waiting" && left.includes(changed))
      .sort(([a, x], [b, y]) => (x.deadline ?? 0) - (y.deadline ?? 0) || a.localeCompare(b));
    for (const [name, { left, deadline }] of waiting)
      if (!this.#has(changed, "offered")) this.#offerToNext(name, left, deadline);
    return isApplied;
  }

  #has(taker: string, state: DispatchState): boolean {
    return [...this.rides.values()].some((each) => each.taker === taker && each.state === state);
  }

  #apply(verb: JobStep["do"], job: string, taker: string, to: readonly string[]): boolean {
    const ride = this.rides.get(job) ?? { state: "nobody", left: [] };
    this.rides.set(job, ride);
    const isLate = this.now >= (ride.deadline ?? Infinity);
    const own = ride.taker === taker && !isLate ? ride.state : undefined;
    const become = (state: DispatchState, by?: string, deadline?: number): unknown =>
      this.rides.set(job, { state, left: ride.left, taker: by, deadline });
    if (verb === "offer") {
      if (ride.state === "nobody") this.#offerToNext(job, to);
    } else if (verb === "poll") {
      if (isLate)
        this.#offerToNext(job, ride.left, ride.state === "waiting" ? ride.deadline : undefined);
    } else if (verb === "cancel" && ride.state !== "completed")
      become("cancelled", ride.state === "offered" ? undefined : ride.taker);
    else if (verb === "accept" && own === "taken") return true;
    else if (
      verb === (own === "offered" ? "accept" : "extend") &&
      (own === "offered" || own === "taken")
    )
      become("taken", taker, this.now + HOLD_MS);
    else if (verb === "complete" && (own === "taken" || own === "completed"))
      become("completed", taker);
    else if (verb === "decline" && own === "offered") this.#offerToNext(job, ride.left);
    else if (verb === "release" && own === "taken") this.#offerToNext(job, ride.left);
    else return false;
    return true;
  }

  #offerToNext(job: string, left: readonly string[], giveUpAt = this.now + 2 * RESPOND_MS): void {
    const taker = left.find((each) => !this.#has(each, "offered") && !this.#has(each, "taken"));
    if (taker !== undefined)
      this.rides.set(job, {
        state: "offered",
        taker,
        left: left.filter((each) => each !== taker),
        deadline: this.now + RESPOND_MS,
      });
    else if (left.some((each) => this.#has(each, "offered")) && this.now < giveUpAt)
      this.rides.set(job, { state: "waiting", left, deadline: giveUpAt });
    else this.rides.set(job, { state: "nobody", left });
  }
}

function run(store: ProcedureStore, step: JobStep): JobReply {
  return unwrapStep(store.run(jobSteps, [step])[0]);
}

const action = fc.record({
  verb: fc.oneof(
    {
      weight: 40,
      arbitrary: fc.constantFrom("offer", "poll", "accept", "decline", "release", "extend"),
    },
    { weight: 3, arbitrary: fc.constantFrom("complete", "complete", "cancel") },
  ),
  job: fc.constantFrom(...JOBS),
  /**
   * The candidate that acts. Null selects the candidate to whom the job is currently offered or
   * assigned.
   */
  who: fc.option(fc.constantFrom(...TAKERS), { freq: 2 }),
  to: fc.shuffledSubarray(TAKERS),
  afterMs: fc.constantFrom(0, 0, 0, 0, 1, 249, 250),
});

test("[DIS-1] [DIS-2] [DIS-3] [DIS-8] [DIS-12] [DIS-13] every reply matches the reference model, even if deadlines fire late", async () => {
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 100, size: "max" }), (plan) => {
      const [store, model] = [new ProcedureStore(), new Model()];
      const common = { prefix: "d/", keepMs: KEEP_MS };
      for (const [i, { verb, job, who, to, afterMs }] of plan.entries()) {
        store.now += afterMs;
        model.now = store.now;
        const taker = who ?? model.rides.get(job)?.taker ?? "ann";
        const search = { id: `${i}`, to, respondMs: RESPOND_MS, holdMs: HOLD_MS };
        // Expired offers are processed only here, so that the other steps also encounter offers
        // that are past their deadline.
        if (verb === "poll") store.run(moveOn, { prefix: common.prefix, job });
        const reply = run(store, { ...common, do: verb, job, taker, search });
        assert.equal(reply.ok || verb === "poll", model.step(verb, job, taker, to));
        const ride = model.rides.get(job);
        assert.deepEqual(
          [reply.job?.state ?? "nobody", reply.job?.taker],
          [ride?.state, ride?.taker],
        );
        store.fire((key) => key.includes("d/w/"));
        for (const [each, { state, taker: by }] of model.rides) {
          const { job: found } = run(store, { ...common, do: "poll", job: each });
          assert.deepEqual([found?.state ?? "nobody", found?.taker], [state, by], each);
        }
        assert.equal(
          [...store.kvs.keys()].filter((key) => key.startsWith("d/w/")).length,
          [...model.rides.values()].flatMap(({ state, left }) => (state === "waiting" ? left : []))
            .length,
          "one entry for each waiting job and remaining candidate",
        );
        assert.equal(
          [...store.kvs.keys()].filter(
            (key) => key.startsWith(DEADLINE_PREFIX) && !key.endsWith("/"),
          ).length,
          [...model.rides.values()].filter(({ deadline }) => deadline !== undefined).length,
          "one deadline for each pending or taken job",
        );
      }
      for (let hours = 0; hours < 10; hours++) store.tick(KEEP_MS);
      assert.deepEqual([...store.kvs.keys()], [], "nothing is left");
    }),
    { numRuns: isLong ? 5_000 : 100 },
  );
});

test("[DIS-2] accepting an offer 1 ms late is refused, even before the backend has processed the expiry", () => {
  const store = new ProcedureStore();
  const name = { prefix: "d/", job: "ride" };
  run(store, {
    ...name,
    do: "offer",
    search: { id: "1", to: TAKERS, respondMs: RESPOND_MS, holdMs: HOLD_MS },
    keepMs: KEEP_MS,
  });
  store.now += RESPOND_MS + 1;
  const { ok, job } = run(store, { ...name, do: "accept", taker: "ann" });
  assert.deepEqual([ok, job?.state, job?.taker], [false, "offered", "ann"]);
});
