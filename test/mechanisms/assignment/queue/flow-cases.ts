/** Conformance tests for flows, in which a parent job waits for its child jobs. */
import assert from "node:assert/strict";
import { CHILD_POLICIES } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import type { ChildJob, Handler } from "../../../../src/sdk/index.ts";
import { upTo, take, waitForAbort } from "../../../support/shorthands.ts";
import { HOUR_MS, type QueueTest } from "./fixture.ts";

const ENDS = {
  done: "done",
  failed: "failed",
  removed: "failed",
  expired: "failed",
  cancelled: "cancelled",
} as const;

const states: Handler<unknown> = async (job) => (await job.children()).map(({ state }) => state);
const sum: Handler<number> = async ({ payload, children }) =>
  (await children()).reduce((total, { result }) => total + Number(result), payload);

export function flowCases(test: QueueTest): void {
  policyCases(test);
  treeCases(test);
}

function policyCases(test: QueueTest): void {
  for (const [end, state] of Object.entries(ENDS))
    test(`[QUE-41] each onFailure policy is applied when the last child is ${end}`, async (make) => {
      const check = async (onFailure: ChildJob["onFailure"]): Promise<void> => {
        const [parents, last] = [make(), make({ keepFailedMs: end === "removed" ? 0 : HOUR_MS })];
        parents.work(states);
        await parents.jobs.add("parent", { children: [{}, { queue: last.definition, onFailure }] });
        await parents.jobs.result("#2");
        assert.equal((await parents.jobs.get("#1"))?.state, "blocked");
        if (end === "cancelled") await last.jobs.cancel("#1");
        else if (end === "expired")
          for (let lost = 0; lost < 3; lost++) await last.claimAndGoSilent();
        else last.work(() => assert.equal(end, "done"));
        const result = await parents.jobs.result("#1");
        const value = state !== "done" && onFailure === "remove" ? ["done"] : ["done", state];
        if (state === "done" || onFailure !== "fail-parent")
          assert.deepEqual(result, { ok: true, value });
        else
          assert.match(
            result.ok ? "" : result.why,
            new RegExp(`#1 of ${last.jobs.name} .*${state}`),
          );
      };
      await Promise.all(CHILD_POLICIES.map(check));
    });

  test("[QUE-41] `start-parent` is the only onFailure policy that starts a parent job while a child is pending", async (make) => {
    const [parents, idle] = [make(), make()];
    const queue = idle.definition;
    for (const onFailure of ["ignore", "remove", "start-parent"] as const)
      await parents.jobs.add(onFailure, { children: [{ queue, onFailure }, { queue }] });
    for (const id of ["#1", "#3", "#5"]) await idle.jobs.cancel(id);
    parents.work(states);
    assert.deepEqual(await parents.jobs.result("#3"), {
      ok: true,
      value: ["cancelled", "pending"],
    });
    assert.equal((await parents.jobs.explain()).blocked, 2);
  });

  test("[QUE-42] a child that fails and then succeeds on retry counts as one finished child", async (make) => {
    const queue = make();
    await queue.jobs.add("parent", { children: [{ onFailure: "ignore" }, { delayMs: HOUR_MS }] });
    queue.work(() => assert.ok(queue.started.length > 1));
    await queue.waitForState("#2", "failed");
    await queue.jobs.retry("#2");
    await queue.waitForState("#2", "done");
    assert.equal((await queue.jobs.get("#1"))?.state, "blocked");
    assert.deepEqual(
      (await take(queue.jobs.children("#1"))).map(({ state }) => state),
      ["done", "pending"],
    );
  });

  test("[QUE-42] a child job's failure propagates to the top-level job, and retryAll() does not repeat finished jobs", async (make) => {
    const queue = make<number>();
    const children = [{ payload: 2 }, { payload: 4, children: [{ payload: 8 }] }];
    await queue.jobs.add(1, { children });
    let isDown = true;
    queue.work((job) => (isDown && job.payload === 8 ? assert.fail("disk full") : sum(job)));
    assert.match((await queue.waitForState("#1", "failed"))?.error ?? "", /#3.*#4.*disk full/);
    const early = await queue.jobs.retry("#1");
    assert.equal(early.ok || early.reason, "children");
    isDown = false;
    assert.equal(await queue.jobs.retryAll(), 3);
    assert.deepEqual(await queue.jobs.result("#1"), { ok: true, value: 15 });
    assert.deepEqual(queue.started, [2, 8, 8, 4, 1]);
  });
}

function treeCases(test: QueueTest): void {
  test("[QUE-40] a parent reads the results of nested children from another queue, in order", async (make) => {
    const [parents, parts] = [make(), make<number>({ keepResultMs: 0 })];
    const children = upTo(40).map((payload) => ({
      queue: parts.definition,
      payload,
      children: payload % 10 === 0 ? [{ payload: 100 }] : [],
    }));
    parents.work(async (job) => (await job.children()).map(({ result }) => result));
    await parents.jobs.add("report", { id: "it", children });
    assert.equal((await parents.remote.add("again", { id: "it", children })).duplicate, true);
    parts.work(sum, 8);
    const value = upTo(40).map((at) => (at % 10 === 0 ? at + 100 : at));
    assert.deepEqual(await parents.jobs.result("it"), { ok: true, value });
    assert.equal(parts.started.length, 44);
  });

  test("[QUE-40] a delayed parent job does not block a child with the same key, and keeps its delay", async (make) => {
    const queue = make({ key: () => "one", concurrency: 1 });
    await queue.jobs.add("parent", { delayMs: HOUR_MS, children: [{ payload: "child" }] });
    queue.work();
    await queue.waitForState("#1", "delayed");
    assert.deepEqual((await queue.jobs.get("#2"))?.parent, {
      queue: queue.jobs.name,
      number: "#1",
    });
  });

  test("[QUE-43] after cancel has returned, no child of a large flow is claimed", async (make) => {
    const { jobs } = make();
    await jobs.add("root", { children: upTo(24).map(() => ({})) });
    await jobs.cancel("#1");
    assert.deepEqual((await jobs.claim({ limit: 24, waitMs: 0 })).jobs, []);
  });

  test("[QUE-43] cancelling a parent cancels its descendants, including a running job", async (make) => {
    const [parents, parts] = [make(), make()];
    const later = upTo(4).map(() => ({ delayMs: HOUR_MS }));
    await parents.jobs.add("root", {
      children: [{ queue: parts.definition, children: [...later, {}] }],
    });
    parts.work(async ({ signal }) => assert.fail(String(await waitForAbort(signal))));
    await parts.waitForStarts(1);
    await parents.jobs.cancel("#1");
    await parts.waitForState("#6", "gone");
    assert.deepEqual(await take(parts.jobs.list()), []);
  });
}
