/**
 * Compares the queue with a reference model on random sequences of steps, crashes and clock ticks.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  queueSteps,
  type QueueReply,
  type QueueStep,
} from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import type { ClaimedJob } from "../../../../src/mechanisms/assignment/queue/claiming.ts";
import type { Report } from "../../../../src/mechanisms/assignment/queue/reports.ts";
import { IDLE_MS, RULES } from "../../../../src/mechanisms/assignment/queue/turn.ts";
import { fc } from "../../../support/properties.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { anyClaim } from "./injected-bugs.ts";
import { checkInvariants } from "./invariants.ts";

const prefix = "q/p/";
const CLAIM_MS = 1_000;
const RETRY = [3, 100, 300] as const;
const KEEP_FAILED_MS = 1e9;
/** How many jobs of a key may run at once. */
const SLOTS = { a: 1, b: 2 } as const;
/** How late a delayed job may become ready. */
const LATE_MS = 100;

/** The model's state for one job. The model lists jobs in the order they were added. */
interface ModelJob {
  readonly name: string;
  readonly key: keyof typeof SLOTS | undefined;
  readonly tenant: string | undefined;
  readonly priority: number;
  readonly id: string | undefined;
  state: "waiting" | "running" | "failed" | "gone";
  /** The job must not start before `from`, and must be available after `latest`. */
  from: number;
  latest: number;
  /** True if the job was delayed or requeued, so newer jobs with its key may start first. */
  isMoved: boolean;
  /**
   * True if the job still counts against its key's concurrency limit while it waits for a retry.
   */
  hasSlot: boolean;
  /** The attempts that were started, and how many of them lost their claim. */
  attempts: number;
  lost: number;
  /** The expired claim whose outcome still counts. */
  lostClaim: number | undefined;
  wasWaiting?: boolean;
  claim: { readonly worker: string; readonly claim: number } | undefined;
  isCancelled: boolean;
  /** The replacement that was added while this job was running. */
  next: Added | undefined;
}

const action = fc.oneof(
  fc.record({
    do: fc.constant("add" as const),
    key: fc.constantFrom(undefined, "a" as const, "b" as const),
    tenant: fc.constantFrom(undefined, "x", "y"),
    priority: fc.constantFrom(0, 0, 5),
    id: fc.constantFrom(undefined, undefined, "i", "j"),
    delayMs: fc.constantFrom(0, 0, 0, 250, 5_000),
    replace: fc.boolean(),
  }),
  fc.record({
    do: fc.constant("turn" as const),
    worker: fc.nat({ max: 2 }),
    want: fc.nat({ max: 3 }),
    /** The worker's reports on the jobs that it believes it holds. */
    reports: fc.array(fc.constantFrom("done", "failed", "release", "progress", "nothing"), {
      maxLength: 3,
    }),
  }),
  fc.record({
    do: fc.constantFrom("cancel" as const, "retry" as const),
    which: fc.nat({ max: 9 }),
  }),
  fc.record({ do: fc.constant("pass" as const), ms: fc.constantFrom(1, 100, 400, 1_000, 6_000) }),
);
type Action = typeof action extends fc.Arbitrary<infer A> ? A : never;

type Added = Pick<ModelJob, "key" | "tenant" | "priority" | "id"> & { readonly delayMs: number };

class Comparison {
  readonly store = new ProcedureStore();
  readonly model: ModelJob[] = [];
  /** Each worker's own view of its claims, which may be stale. */
  readonly workers = new Map<number, Incarnation>();
  /** The job that has used each id most recently. */
  readonly #owners = new Map<string | undefined, string>();
  #incarnations = 0;

  step(step: object): QueueReply {
    const [outcome] = this.store.run(queueSteps, [{ prefix, ...step } as QueueStep]);
    assert.ok(outcome !== undefined && "result" in outcome);
    return outcome.result;
  }

  do(given: Action): void {
    if (given.do === "pass") this.pass(given.ms);
    else if (given.do === "add") this.add(given);
    else if (given.do === "turn") this.turn(given.worker, given.want, given.reports);
    else this.change(given.do, given.which);
    this.compare();
  }

  pass(ms: number): void {
    this.store.tick(ms);
    const { now } = this.store;
    for (const incarnation of this.workers.values()) {
      if (incarnation.isLost || incarnation.turn === 0 || incarnation.until > now) continue;
      const claimed = this.#claimsOf(incarnation);
      // The store fires deadlines only after a tick, so a long tick is an outage.
      if (claimed.length > 0 && !incarnation.hadGrace && now - incarnation.until > 1_000) {
        [incarnation.until, incarnation.hadGrace] = [now + CLAIM_MS, true];
        continue;
      }
      incarnation.isLost = true;
      for (const job of claimed) {
        job.lostClaim = job.claim?.claim;
        job.wasWaiting = job.lost >= 2 && claimed.length > 1;
        if (job.wasWaiting) job.attempts--;
        this.#end(job, incarnation.until, 0, !job.wasWaiting && ++job.lost >= 3);
      }
    }
  }

  #claimsOf({ name }: Incarnation): ModelJob[] {
    return this.model.filter((job) => job.claim?.worker === name);
  }

  /** Applies an outcome if it refers to the job's latest claim. */
  #applyOutcome({ job: name, claim, is }: Report): void {
    const job = this.model.find((each) => each.name === name);
    if (job === undefined || job.state === "gone" || is === "progress") return;
    if (job.lostClaim === claim) {
      const isOwner = job.id === undefined || this.#owners.get(job.id) === name;
      if (job.state === "failed" && !(is === "done" && isOwner)) return;
      if (job.wasWaiting === true) job.attempts++;
      else job.lost--;
      job.lostClaim = undefined;
    } else if (job.claim?.claim !== claim) return;
    const failures = job.attempts - job.lost;
    if (is === "done") {
      [job.state, job.claim, job.hasSlot] = ["gone", undefined, false];
      this.#addReplacement(job);
    } else if (is === "release") {
      job.attempts--;
      this.#end(job, this.store.now - LATE_MS, 0, false);
    } else {
      const delayMs = Math.min(RETRY[2], RETRY[1] * 2 ** (failures - 1));
      this.#end(job, this.store.now, delayMs, failures >= RETRY[0]);
    }
  }

  /** Ends an unsuccessful attempt. */
  #end(job: ModelJob, at: number, delayMs: number, isFinal: boolean): void {
    job.claim = undefined;
    [job.from, job.latest] = [at + delayMs / 2, at + delayMs + LATE_MS];
    job.hasSlot = true;
    job.state = job.isCancelled ? "gone" : isFinal ? "failed" : "waiting";
    if (job.next !== undefined) job.state = "gone";
    if (job.state !== "waiting") job.hasSlot = false;
    this.#addReplacement(job);
  }

  /** Adds the replacement of an ended job to the model, if there is one. */
  #addReplacement(job: ModelJob): void {
    if (job.next === undefined) return;
    const reply = this.step({ do: "look", name: job.id });
    assert.ok(reply.is === "found");
    this.#addToModel(reply.found.name, job.next);
    job.next = undefined;
  }

  add({ replace, ...job }: Action & { readonly do: "add" }): void {
    const { id, key, tenant, priority, delayMs } = job;
    const slots = key === undefined ? undefined : SLOTS[key];
    const other = this.model.find((each) => each.id === id && isAlive(each));
    const reply = this.step({
      do: "add",
      delayMs,
      replace: replace && id !== undefined,
      job: {
        payload: 1,
        id,
        key,
        slots,
        tenant,
        priority,
        retry: RETRY,
        keep: [0, KEEP_FAILED_MS],
      },
    });
    if (id !== undefined && other !== undefined) {
      if (!replace) return assert.deepEqual(reply, { is: "taken", name: other.name });
      if (other.state === "running") return void (other.next = job);
      [other.state, other.hasSlot] = ["gone", false];
    }
    assert.ok(reply.is === "added");
    this.#addToModel(reply.name, job);
  }

  #addToModel(name: string, { key, tenant, priority, id, delayMs }: Added): void {
    const from = this.store.now + delayMs;
    this.#owners.set(id, name);
    this.model.push({
      ...{ name, key, tenant, priority, id, state: "waiting", from },
      ...{ latest: delayMs === 0 ? from : from + LATE_MS, isMoved: delayMs > 0, hasSlot: false },
      ...{
        attempts: 0,
        lost: 0,
        lostClaim: undefined,
        claim: undefined,
        isCancelled: false,
        next: undefined,
      },
    });
    // If several claims expire in one tick, the queue decides which replacement it adds first.
    this.model.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  turn(worker: number, want: number, outcomes: readonly string[]): void {
    const fresh = {
      name: `w${++this.#incarnations}`,
      turn: 0,
      until: 0,
      isLost: false,
      hadGrace: false,
      has: [],
    };
    const incarnation: Incarnation = this.workers.get(worker) ?? fresh;
    this.workers.set(worker, incarnation);
    const reports = outcomes.flatMap((is, at): Report[] => {
      const has = incarnation.has[at];
      return has === undefined || is === "nothing"
        ? []
        : [{ job: has.name, claim: has.claim, is: is as "done" }];
    });
    const turn = {
      worker: incarnation.name,
      by: "test",
      turn: ++incarnation.turn,
      claimMs: CLAIM_MS,
      reports,
      want,
    };
    const reply = this.step({ do: "turn", ...turn });
    if (incarnation.isLost) {
      assert.deepEqual(reply, { is: "lost" });
      // The worker continues under a new name. It may still report results for jobs that it has
      // lost.
      this.workers.set(worker, { ...fresh, has: incarnation.has });
      return;
    }
    assert.ok(reply.is === "claimed");
    for (const report of reports) this.#applyOutcome(report);
    const reported = new Set(reports.filter(({ is }) => is !== "progress").map(({ job }) => job));
    incarnation.has = incarnation.has.filter(({ name }) => !reported.has(name));
    for (const claimed of reply.jobs) this.#checkClaim(claimed, incarnation.name);
    incarnation.has.push(...reply.jobs);
    incarnation.until =
      this.store.now + (this.#claimsOf(incarnation).length > 0 ? CLAIM_MS : IDLE_MS);
    incarnation.hadGrace = false;
    const aloneAt = reply.jobs.findIndex(({ lost = 0 }) => lost >= 2);
    assert.ok(
      aloneAt === -1 || aloneAt === reply.jobs.length - 1,
      "a job follows one that runs alone",
    );
    if (reply.jobs.length < want && aloneAt === -1) {
      const left = this.model.find((job) => job.latest < this.store.now && this.#mayStart(job));
      assert.equal(left, undefined, "a ready job was not handed out");
    }
  }

  #checkClaim({ name, claim, attempt }: ClaimedJob, worker: string): void {
    const job = this.model.find((each) => each.name === name);
    assert.ok(job !== undefined && job.from <= this.store.now, `${name} is too early`);
    assert.ok(this.#mayStart(job), `${name} may not start`);
    assert.equal(attempt, job.attempts + 1);
    const index = this.model.indexOf(job);
    for (const [at, other] of this.model.entries()) {
      if (other === job || other.tenant !== job.tenant || !this.#mayStart(other)) continue;
      const isHigher = other.priority > job.priority;
      const isFree = other.key === undefined && other.latest < this.store.now;
      const isFirst = isHigher || (other.priority === job.priority && at < index);
      assert.ok(!isFree || !isFirst, `${name} overtakes ${other.name}`);
      // Jobs with the same key must start in the order they were added.
      const waitsBefore = at < index && !other.isMoved && !other.hasSlot && other.key === job.key;
      const isOrdered = job.key === "a" || (job.key === "b" && isFirst);
      assert.ok(!waitsBefore || !isOrdered, `${name} overtakes ${other.name} of its key`);
    }
    [job.state, job.attempts, job.hasSlot] = ["running", attempt, false];
    [job.claim, job.lostClaim] = [{ worker, claim }, undefined];
  }

  #mayStart(job: ModelJob): boolean {
    if (job.state !== "waiting") return false;
    if (job.key === undefined || job.hasSlot) return true;
    const sameKey = this.model.filter((each) => each.key === job.key && each !== job);
    const taken = sameKey.filter((each) => each.state === "running" || each.hasSlot);
    return taken.length < SLOTS[job.key];
  }

  change(what: "cancel" | "retry", which: number): void {
    const job = this.model.at(-1 - which);
    if (job === undefined) return;
    const reply = this.step({ do: what, name: `#${job.name}`, reason: "test" });
    if (what === "cancel") {
      const is = job.state === "gone" ? "none" : "ok";
      assert.equal(reply.is, is);
      if (job.state === "running") [job.isCancelled, job.next] = [true, undefined];
      else [job.state, job.hasSlot] = ["gone", false];
    } else if (job.state === "waiting") {
      // Only a delayed job is changed. Between `from` and `latest`, its delay may have ended.
      const { now } = this.store;
      if (now < job.from || now > job.latest)
        assert.equal(reply.is, now < job.from ? "ok" : "none");
      if (reply.is === "ok") [job.from, job.latest] = [now, now];
    } else if (job.state !== "failed") assert.equal(reply.is, "none");
    else {
      const isTaken =
        job.id !== undefined && this.model.some((each) => each.id === job.id && isAlive(each));
      assert.equal(reply.is, isTaken ? "taken" : "ok");
      if (isTaken) return;
      [job.state, job.attempts, job.isMoved] = ["waiting", 0, true];
      [job.from, job.latest, job.lost, job.lostClaim] = [
        this.store.now,
        this.store.now,
        0,
        undefined,
      ];
      this.#owners.set(job.id, job.name);
    }
  }

  compare(): void {
    checkInvariants(this.store.kvs.values(), prefix);
    const lookups = this.model.map(
      ({ name }) => ({ prefix, do: "look", name: `#${name}` }) as const,
    );
    const outcomes = this.store.run(queueSteps, lookups);
    for (const [at, { name, state }] of this.model.entries()) {
      const outcome = outcomes[at];
      assert.ok(outcome !== undefined && "result" in outcome);
      const { result } = outcome;
      const found = result.is === "found" ? result.found.state : "gone";
      const isWaiting = found === "ready" || found === "delayed" || found === "parked";
      assert.equal(isWaiting ? "waiting" : found, state, name);
    }
  }
}

interface Incarnation {
  readonly name: string;
  turn: number;
  until: number;
  isLost: boolean;
  hadGrace: boolean;
  has: ClaimedJob[];
}

function isAlive({ state }: ModelJob): boolean {
  return state === "waiting" || state === "running";
}

function matchesModel(): fc.IPropertyWithHooks<[Action[]]> {
  return fc.property(fc.array(action, { maxLength: 50, size: "max" }), (actions) => {
    const both = new Comparison();
    for (const each of actions) both.do(each);
    for (let round = 0; both.model.some(isAlive); round++) {
      assert.ok(round < 1_000, "the queue did not drain");
      both.do({ do: "pass", ms: 400 });
      both.do({ do: "turn", worker: 9, want: 3, reports: ["done", "done", "done"] });
    }
    both.store.tick(2 * KEEP_FAILED_MS);
    const left = [...both.store.kvs.keys()].filter((key) => key !== `${prefix}n`);
    assert.deepEqual(left, [], "no key should remain");
  });
}

test("[QUE-3] the queue matches the reference model on random steps, crashes and clock ticks", () => {
  fc.assert(matchesModel());
});

test("[QUE-4] the reference model detects a queue that accepts a result from a worker that lost the job (injected bug)", (t) => {
  t.mock.method(RULES, "claimOf", anyClaim);
  const until = { numRuns: 10_000, interruptAfterTimeLimit: 30_000, endOnFailure: true };
  const { failed } = fc.check(matchesModel(), until);
  assert.ok(failed);
});
