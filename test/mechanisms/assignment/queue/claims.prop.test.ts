/** Runs random claims, outcomes and clock ticks by claim id, with stale and repeated ids. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClaimRef } from "../../../../src/mechanisms/assignment/queue/claim-steps.ts";
import {
  type QueueReply,
  type QueueStep,
  queueSteps,
} from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { fc } from "../../../support/properties.ts";
import { checkInvariants } from "./invariants.ts";

const prefix = "q/p/";
const CLAIM_MS = 500;
const CONCURRENCY = 3;

const action = fc.record({
  do: fc.constantFrom("add", "add", "claim", "claim", "renew", "done", "failed", "release", "pass"),
  key: fc.constantFrom(undefined, "a", "b"),
  /** Selects a claim, counting back from the newest. It is also the number of jobs to claim. */
  which: fc.nat({ max: 4 }),
  ms: fc.constantFrom(100, 400, 600),
} as const);
type Action = typeof action extends fc.Arbitrary<infer A> ? A : never;

class Run {
  readonly store = new ProcedureStore();
  /** The key of each job that has not succeeded, in the order of adding. */
  readonly open = new Map<string, string | undefined>();
  readonly claims: (ClaimRef & { until: number; outcome?: string; isLate?: boolean })[] = [];

  step(step: object): QueueReply {
    const [outcome] = this.store.run(queueSteps, [{ prefix, ...step } as QueueStep]);
    assert.ok(outcome !== undefined && "result" in outcome);
    checkInvariants(this.store.kvs.values(), prefix);
    return outcome.result;
  }

  do({ do: what, key, which, ms }: Action): void {
    if (what === "pass") this.store.tick(ms);
    else if (what === "claim") this.claim(which);
    else if (what === "add") {
      const job = { key, retry: { attempts: 1_000, minMs: 100, maxMs: 100 } };
      const reply = this.step({ do: "add", job, delayMs: 0 });
      this.open.set(reply.is === "added" ? reply.name : assert.fail(), key);
    } else this.use(what, which);
  }

  claim(want: number): void {
    const caller = {
      by: "test",
      waiter: "w",
      waits: want % 2 === 0,
      policy: { concurrency: CONCURRENCY },
    };
    const reply = this.step({ do: "claim", ...caller, claimMs: CLAIM_MS, want });
    assert.ok(reply.is === "taken-jobs");
    const held = () => this.claims.filter((c) => c.until > this.store.now && !c.outcome);
    for (const { name: job, claim } of reply.jobs) {
      assert.ok(this.open.has(job), `${job} has already succeeded`);
      assert.ok(!held().some((each) => each.job === job), `${job} is held twice`);
      const key = this.open.get(job);
      const [first] = [...this.open].find(([, other]) => other === key) ?? [];
      assert.ok(key === undefined || first === job, `${job} overtakes ${first}`);
      this.claims.push({
        job,
        token: reply.tokenBase + claim,
        until: Math.ceil(reply.at + CLAIM_MS),
      });
    }
    assert.ok(held().length <= CONCURRENCY);
  }

  use(what: "renew" | "done" | "failed" | "release", which: number): void {
    const claim = this.claims.at(-1 - which);
    if (claim === undefined) return;
    const { job, token, outcome, until } = claim;
    const isOpen = outcome === undefined && this.claims.findLast((c) => c.job === job) === claim;
    if (what === "renew") {
      const reply = this.step({ do: "renew", job, token, claimMs: CLAIM_MS });
      assert.equal(reply.is === "renewed", isOpen && until > this.store.now);
      if (reply.is === "renewed") claim.until = reply.until;
      return;
    }
    const reply = this.step({ do: "report", job, token, is: what });
    assert.equal(reply.is === "ok" && reply.duplicate === false, isOpen);
    if (!isOpen) return assert.ok(reply.is !== "ok" || outcome === what, "a false duplicate");
    [claim.outcome, claim.isLate] = [what, until <= this.store.now];
    if (what === "done") this.open.delete(job);
  }
}

test("[QUE-51] exactly the first outcome of a job's latest claim counts, and keys keep their order", async () => {
  const property = fc.property(fc.array(action, { maxLength: 60, size: "max" }), (actions) => {
    const run = new Run();
    for (const each of actions) run.do(each);
    for (let round = 0; run.open.size > 0; round++) {
      assert.ok(round < 100, "the queue did not drain");
      // "From its fifth lost claim, a job … is delayed, by a minute up to about an hour."
      const lost = (job: string) =>
        run.claims.filter((c) => c.job === job && (c.isLate ?? true)).length;
      run.store.tick([...run.open.keys()].some((job) => lost(job) >= 5) ? 64 * 60_000 : 600);
      run.claim(1);
      run.use("done", 0);
    }
    run.store.tick(100_000);
    assert.deepEqual(
      [...run.store.kvs.keys()].filter((key) => !/\/(ns?|P|H..)$/.test(key)),
      [],
    );
  });
  await fc.assert(property);
});
