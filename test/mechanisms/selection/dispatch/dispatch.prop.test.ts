/**
 * Compares the dispatch procedures with a reference model. The model scans all jobs instead of
 * keeping a record for each candidate.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DUE_PREFIX } from "../../../../src/contract/due.ts";
import { isLong } from "../../../support/effort.ts";
import type {
  DispatchState,
  JobReply,
  JobStep,
} from "../../../../src/mechanisms/selection/dispatch/procedures.ts";
import { jobSteps, moveOn } from "../../../../src/mechanisms/selection/dispatch/procedures.ts";
import { fc } from "../../../support/properties.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

const RESPOND_MS = 500;
const KEEP_MS = 3_600_000;
const JOBS = ["r1", "r2", "r3", "r4"];
const TAKERS = ["ann", "bob", "cid"];

interface Ride {
  state: DispatchState;
  left: readonly string[];
  taker?: string | undefined;
  deadline?: number | undefined;
  giveUpAt?: number | undefined;
}

class Model {
  readonly rides = new Map<string, Ride>();
  now = 0;

  /** Applies a step. Returns false if the step is refused. */
  step(verb: JobStep["do"], job: string, taker: string, to: readonly string[]): boolean {
    const ride = this.rides.get(job) ?? { state: "nobody", left: [] };
    this.rides.set(job, ride);
    const isLate = this.now >= (ride.deadline ?? Infinity);
    const own = ride.taker === taker && !isLate ? ride.state : undefined;
    const become = (state: DispatchState, by?: string): unknown =>
      this.rides.set(job, { state, left: ride.left, taker: by });
    if (verb === "offer") {
      if (ride.state === "nobody") this.#offerToNext(job, to);
    } else if (verb === "poll") {
      if (isLate) this.#offerToNext(job, ride.left, ride.giveUpAt);
    } else if (verb === "cancel" && ride.state !== "completed")
      become("cancelled", ride.state === "offered" ? undefined : ride.taker);
    else if (verb === "accept" && (own === "offered" || own === "taken")) become("taken", taker);
    else if (verb === "complete" && (own === "taken" || own === "completed"))
      become("completed", taker);
    else if (verb === "decline" && own === "offered") this.#offerToNext(job, ride.left);
    else if (verb === "release" && own === "taken") this.#offerToNext(job, ride.left);
    else return false;
    return true;
  }

  #offerToNext(job: string, left: readonly string[], giveUpAt = this.now + 2 * RESPOND_MS): void {
    const has = (taker: string, state: DispatchState): boolean =>
      [...this.rides.values()].some((each) => each.taker === taker && each.state === state);
    const taker = left.find((each) => !has(each, "offered") && !has(each, "taken"));
    if (taker !== undefined)
      this.rides.set(job, {
        state: "offered",
        taker,
        left: left.filter((each) => each !== taker),
        deadline: this.now + RESPOND_MS,
      });
    else if (left.some((each) => has(each, "offered")) && this.now < giveUpAt)
      this.rides.set(job, { state: "waiting", left, deadline: this.now + 250, giveUpAt });
    else this.rides.set(job, { state: "nobody", left });
  }
}

function run(store: ProcedureStore, step: JobStep): JobReply {
  const [outcome] = store.run(jobSteps, [step]);
  assert.ok(outcome !== undefined && "result" in outcome);
  return outcome.result;
}

const action = fc.record({
  verb: fc.oneof(
    { weight: 40, arbitrary: fc.constantFrom("offer", "poll", "accept", "decline", "release") },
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

test("[DIS-1] [DIS-2] [DIS-3] [DIS-8] every reply matches the reference model, even if deadlines fire late", () => {
  fc.assert(
    fc.property(fc.array(action, { maxLength: 100, size: "max" }), (plan) => {
      const [store, model] = [new ProcedureStore(), new Model()];
      const common = { prefix: "d/", keepMs: KEEP_MS };
      for (const [i, { verb, job, who, to, afterMs }] of plan.entries()) {
        store.now += afterMs;
        model.now = store.now;
        const taker = who ?? model.rides.get(job)?.taker ?? "ann";
        const search = { id: `${i}`, to, respondMs: RESPOND_MS };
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
        assert.equal(
          [...store.kvs.keys()].filter((key) => key.startsWith(DUE_PREFIX) && !key.endsWith("/"))
            .length,
          [...model.rides.values()].filter(({ deadline }) => deadline !== undefined).length,
          "one deadline for each pending job",
        );
      }
      for (let hours = 0; hours < 10; hours++) store.tick(KEEP_MS);
      const taken = [...model.rides].filter(([, { state }]) => state === "taken");
      assert.deepEqual(
        new Set(store.kvs.keys()),
        new Set(taken.flatMap(([job, { taker }]) => [`d/j/${job}`, `d/t/${taker}`])),
        "only taken jobs are left",
      );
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
    search: { id: "1", to: TAKERS, respondMs: RESPOND_MS },
    keepMs: KEEP_MS,
  });
  store.now += RESPOND_MS + 1;
  const { ok, job } = run(store, { ...name, do: "accept", taker: "ann" });
  assert.deepEqual([ok, job?.state, job?.taker], [false, "offered", "ann"]);
});
