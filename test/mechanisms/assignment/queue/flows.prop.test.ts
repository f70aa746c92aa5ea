/**
 * Compares flows (trees of parent and child jobs) with a reference model that recomputes every
 * job's state after each step.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { FlowPart } from "../../../../src/mechanisms/assignment/queue/flows.ts";
import {
  CHILD_POLICIES,
  jobName,
  type ChildPolicy,
  type JobRef,
} from "../../../../src/mechanisms/assignment/queue/layout.ts";
import {
  queueSteps,
  type QueueReply,
  type QueueStep,
} from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import { fc } from "../../../support/properties.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { checkInvariants } from "./invariants.ts";

const KEEPS_NOTHING = "q/c/";
const QUEUES = ["q/a/", "q/b/", KEEPS_NOTHING] as const;
const KEEP_MS = 1e9;

const planned = fc.record({
  /** Selects this job's parent among the jobs generated before it. */
  under: fc.nat({ max: 9 }),
  prefix: fc.constantFrom(...QUEUES),
  onFailure: fc.constantFrom<ChildPolicy>("fail-parent", ...CHILD_POLICIES),
});
const action = fc.record({
  do: fc.constantFrom(
    "page",
    "page",
    "page",
    "done",
    "done",
    "failed",
    "failed",
    "expired",
    "retry",
    "retry",
    "cancel",
  ),
  which: fc.nat({ max: 11 }),
});
type Of<A> = A extends fc.Arbitrary<infer T> ? T : never;

interface Node extends Of<typeof planned> {
  readonly parent: Node | undefined;
  readonly children: Node[];
  name: string;
  state: "unsent" | "blocked" | "ready" | "failed" | "gone";
  outcome: "pending" | "good" | "bad";
  /** True once all of the job's descendants have been sent. */
  isComplete: boolean;
}

class Comparison {
  readonly store = new ProcedureStore();
  readonly nodes: Node[] = [];
  readonly #root: Node;
  #unsent: (Node | { readonly ends: Node })[] = [];
  #open: readonly JobRef[] = [];
  #workers = 0;

  constructor(plan: readonly Of<typeof planned>[]) {
    for (const each of plan) {
      const parent = this.nodes[each.under % this.nodes.length];
      const node: Node = {
        ...each,
        parent,
        children: [],
        name: "",
        state: "unsent",
        outcome: "pending",
        isComplete: false,
      };
      parent?.children.push(node);
      this.nodes.push(node);
    }
    const list = (node: Node): void => {
      this.#unsent.push(node);
      node.children.forEach(list);
      if (node.children.length > 0) this.#unsent.push({ ends: node });
    };
    this.#root = this.nodes[0] ?? assert.fail();
    list(this.#root);
  }

  do({ do: what, which }: Of<typeof action>): void {
    const pick = (...states: readonly string[]): Node | undefined => {
      const found = this.nodes.filter(({ state }) => states.includes(state));
      return found[which % found.length];
    };
    if (what === "page") this.#page(which + 1);
    else if (what === "retry") this.#retry(pick("failed"));
    else if (what !== "cancel") this.#work(pick("ready"), what);
    else {
      const node = pick("ready", "blocked", "failed");
      if (node === undefined) return;
      assert.equal(this.#stepOnJob(node, "cancel")?.is, "ok");
      cancel(node);
    }
    this.#compare(10);
  }

  /** Simulates a producer that stops after sending only part of the job tree. */
  abandon(): void {
    if (this.#root.state === "blocked" && !this.#root.isComplete) {
      fail(this.#root);
      this.#root.children.forEach(cancel);
    }
    this.#compare(30_000);
  }

  #page(size: number): void {
    const page = this.#unsent.splice(0, size);
    if (page.length === 0) return;
    const parts = page.map((each): FlowPart => {
      if ("ends" in each) return "end";
      const { prefix, onFailure, children } = each;
      const policy = {
        retry: { attempts: 1 },
        keepFailedMs: prefix === KEEPS_NOTHING ? 0 : KEEP_MS,
        claimMs: 5,
      };
      const job = { policy, isParent: children.length > 0 };
      return { prefix, onFailure, job, delayMs: 0 };
    });
    const { prefix, state } = this.#root;
    const reply = this.#step(
      state === "unsent"
        ? { do: "add", ...(parts[0] as object), parts: parts.slice(1) }
        : { do: "extend", prefix, open: this.#open, parts },
    );
    if (state === "gone") return assert.equal(reply, undefined);
    assert.equal(reply?.is, this.#unsent.length > 0 ? "open" : "added");
    if (reply.is === "open") this.#open = reply.open;
    for (const each of page)
      if ("ends" in each) each.ends.isComplete = true;
      else if ((each.parent?.state ?? "blocked") === "blocked") {
        const earlier = this.nodes.filter(
          (other) => other.prefix === each.prefix && other.name !== "",
        );
        each.name = jobName(earlier.length + 1);
        [each.state, each.isComplete] = ["blocked", each.children.length === 0];
      }
  }

  /** Runs the next job from the queue that contains the job `ready`. */
  #work(ready: Node | undefined, is: string): void {
    if (ready === undefined) return;
    const { prefix } = ready;
    const turn = { do: "turn", prefix, worker: `w${++this.#workers}`, by: "test" };
    const reply = this.#step({ ...turn, turn: 1, want: 1, reports: [] });
    assert.ok(reply?.is === "claimed");
    const { name, claim } = reply.jobs[0] ?? assert.fail("a ready job was not handed out");
    const node = this.nodes.find((each) => each.prefix === prefix && each.name === name);
    assert.ok(node?.state === "ready");
    // Report twice, as a worker does after a lost reply.
    for (const at of is === "expired" ? [] : [2, 3])
      this.#step({ ...turn, turn: at, want: 0, reports: [{ job: name, claim, is }] });
    // A job fails when it has lost its third claim.
    if (is === "expired" && (reply.jobs[0]?.lost ?? 0) < 2) return;
    if (is === "done") [node.state, node.outcome] = ["gone", "good"];
    else fail(node);
  }

  #retry(node: Node | undefined): void {
    if (node === undefined) return;
    const isRefused = hasBad(node, "fail-parent");
    assert.equal(this.#stepOnJob(node, "retry")?.is, isRefused ? "children" : "ok");
    if (!isRefused) [node.state, node.outcome] = ["blocked", "pending"];
  }

  #compare(passedMs: number): void {
    this.store.tick(passedMs);
    // A parent becomes ready immediately, but a failure propagates one level at a time.
    for (;;) {
      const blocked = this.nodes.filter((node) => node.state === "blocked" && node.isComplete);
      for (const node of blocked.filter((each) => !hasBad(each, "fail-parent"))) {
        const waits = node.children.some(({ outcome }) => outcome === "pending");
        if (!waits || hasBad(node, "start-parent")) node.state = "ready";
      }
      const failing = blocked.findLast((each) => hasBad(each, "fail-parent"));
      if (failing === undefined) break;
      fail(failing);
    }
    for (const node of this.nodes.filter(({ state }) => state !== "unsent")) {
      const reply = this.#stepOnJob(node, "look");
      assert.equal(
        reply?.is === "found" ? reply.found.state : "gone",
        node.state,
        node.prefix + node.name,
      );
    }
    for (const prefix of QUEUES) checkInvariants(this.store.kvs.values(), prefix);
  }

  #stepOnJob({ prefix, name }: Node, what: string): QueueReply | undefined {
    return this.#step({ do: what, prefix, name: `#${name}`, reason: "test" });
  }

  /** Runs a step. Returns undefined if the step threw. */
  #step(step: object): QueueReply | undefined {
    const [outcome] = this.store.run(queueSteps, [step as QueueStep]);
    return outcome !== undefined && "result" in outcome ? outcome.result : undefined;
  }
}

function hasBad({ children }: Node, policy: ChildPolicy): boolean {
  return children.some(({ outcome, onFailure }) => outcome === "bad" && onFailure === policy);
}

function fail(node: Node): void {
  [node.state, node.outcome] = [node.prefix !== KEEPS_NOTHING ? "failed" : "gone", "bad"];
}

function cancel(node: Node): void {
  if (node.state === "unsent") return;
  if (node.state !== "gone") [node.state, node.outcome] = ["gone", "bad"];
  node.children.forEach(cancel);
}

test("[QUE-45] random trees of parent and child jobs match the reference model and leave no keys behind", async () => {
  const plans = fc.array(planned, { minLength: 2, maxLength: 10 });
  const actions = fc.array(action, { maxLength: 30, size: "max" });
  await fc.assert(
    fc.property(plans, actions, (plan, steps) => {
      const both = new Comparison(plan);
      for (const each of steps) both.do(each);
      both.abandon();
      while (both.nodes.some(({ state }) => state === "ready")) both.do({ do: "done", which: 0 });
      both.store.tick(2 * KEEP_MS);
      // A deleted parent with unfinished descendants checks its own parent once an hour.
      for (const _ of plan) both.store.tick(3_600_000);
      assert.deepEqual(
        [...both.store.kvs.keys()].filter((key) => !/\/(ns?|P|H..)$/.test(key)),
        [],
      );
    }),
  );
});
