/** A fixture that runs the steps of one schedule on a store with a manual clock. */
import assert from "node:assert/strict";
import { jobRecord } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import {
  scheduleSteps,
  type ScheduleReply,
  type ScheduleStep,
} from "../../../../src/mechanisms/assignment/schedule/procedures.ts";
import type {
  Plan,
  ScheduleState,
  Skipped,
} from "../../../../src/mechanisms/assignment/schedule/state.ts";
import { decide, loadOwedTimes } from "../../../../src/mechanisms/assignment/schedule/times.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

export const CLAIM_MS = 10;
const key = "schedule/p/state";
type WithoutKey<S> = S extends unknown ? Omit<S, "key"> : never;

export class ScheduleStore {
  readonly store = new ProcedureStore();
  readonly ran: number[] = [];
  readonly skipped: Skipped[] = [];

  constructor(now: string | number) {
    this.store.now = new Date(now).getTime();
  }

  step(given: WithoutKey<ScheduleStep>): ScheduleReply {
    const [outcome] = this.store.run(scheduleSteps, [{ key, ...given } as ScheduleStep]);
    assert.ok(outcome !== undefined && "result" in outcome);
    return outcome.result;
  }

  define(times: Plan["times"], policy: Partial<Omit<Plan, "times">> = {}): void {
    const plan = { overlap: "skip", misfire: "latest", attempts: 3, times, ...policy } as const;
    this.step({ do: "define", plan, how: "set" });
  }

  addTo(times: Plan["times"], policy: Partial<Plan> = {}, payload: unknown = null): void {
    const target = { queue: "jobs", schedule: "p", job: { payload, retry: { attempts: 1 } } };
    this.define(times, { overlap: "allow", target, ...policy });
  }

  /** The planned times of the jobs in the queue, in the order in which they were added. */
  get jobs(): readonly number[] {
    const records = [...this.store.kvs.values()].filter((kv) => kv.key.startsWith("q/jobs/j"));
    return records.map((kv) => jobRecord.decode(kv).plannedAt ?? NaN);
  }

  get state(): ScheduleState {
    return this.step({ do: "look" }).state ?? assert.fail("no schedule");
  }

  /** Claims a due run, as a worker would. Returns false if nothing is due. */
  async claim(who: string): Promise<boolean> {
    for (;;) {
      const { state, now } = this.step({ do: "look" });
      if (state === undefined || state.paused === true) return false;
      const { run, last } = state;
      const claim = { do: "claim", last, claim: who, by: who, claimMs: CLAIM_MS } as const;
      if (run !== undefined) {
        if (run.until > now) return false;
        if (this.step(claim).ok) return true;
        continue;
      }
      const next = decide(await loadOwedTimes(state), state, now);
      if (next.do === "wait") return false;
      if (next.do === "run") {
        assert.ok(this.step({ ...claim, at: next.at }).ok);
        this.ran.push(next.at);
        return true;
      }
      this.skipped.push(next.skipped);
      assert.ok(this.step({ do: "skip", last, skipped: next.skipped }).ok);
    }
  }

  /**
   * Sets the clock to each of `instants` and runs the due work. Returns the planned times that ran.
   */
  async runsUntil(...instants: readonly (string | number)[]): Promise<readonly string[]> {
    const before = this.ran.length;
    for (const each of instants) {
      this.store.now = new Date(each).getTime();
      while (await this.claim("w")) this.step({ do: "end", claim: "w", how: "done" });
    }
    return this.ran.slice(before).map((at) => new Date(at).toISOString().slice(0, 16));
  }
}
