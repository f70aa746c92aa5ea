/** The cases for tenants and `maxWaiting` that run on every backend. */
import assert from "node:assert/strict";
import { take, upTo } from "../../../support/shorthands.ts";
import { eventually, gate, HOUR_MS, type QueueTest } from "./fixture.ts";

const tenant = (payload: string): string => payload;
/** A name that needs escaping, and that begins with the name of another tenant. */
const ODD = "a/é %";

export function tenantCases(test: QueueTest): void {
  test("[QUE-120] [QUE-122] a tenant at its cap delays no other, and gets a higher cap at once", async (make) => {
    const [queue, { opened, open }] = [make({ tenant, perTenant: { concurrency: 1 } }), gate()];
    await queue.add("a", "a", "a", "b");
    queue.work(() => opened, 8);
    try {
      assert.deepEqual(await queue.waitForStarts(2), ["a", "b"]);
      await queue.jobs.setPolicy({ tenant: true, perTenant: { concurrency: 2 }, claimMs: HOUR_MS });
      await queue.waitForStarts(3);
      assert.deepEqual((await queue.jobs.explain()).tenants, [
        { tenant: "a", waiting: 1, running: 2 },
        { tenant: "b", waiting: 0, running: 1 },
      ]);
    } finally {
      open();
    }
    await queue.waitForStarts(4);
  });

  test("[QUE-124] [QUE-125] an action on one tenant touches no other", async (make) => {
    const queue = make({ tenant, perTenant: { rate: "1000/s" } });
    const { jobs } = queue;
    await queue.add("a", ODD);
    for (const { claimId } of (await jobs.claim({ limit: 2 })).jobs) await jobs.fail(claimId, "no");
    for (const name of ["a", ODD]) await jobs.add(name, { delayMs: HOUR_MS, priority: 3 });
    assert.equal(await jobs.retryAll({ tenant: ODD }), 1);
    assert.equal(await jobs.cancelAll("delayed", { tenant: "a" }), 1);
    const [first] = await take(jobs.list({ tenant: ODD, limit: 1 }));
    const rest = await take(jobs.list({ tenant: ODD, after: first?.cursor }));
    assert.deepEqual(
      [first, ...rest].map((job) => [job?.tenant, job?.state, job?.priority]),
      [
        [ODD, "ready", undefined],
        [ODD, "delayed", 3],
      ],
    );
    await jobs.pause({ tenant: ODD });
    const { pausedTenants, paused, trouble } = await jobs.explain();
    assert.deepEqual([pausedTenants, paused], [[ODD], false]);
    assert.ok(trouble?.includes(`tenant ${ODD} is paused`), trouble);
    await queue.add("a");
    queue.work(undefined, 8);
    assert.deepEqual(await queue.waitForStarts(1), ["a"]);
    await jobs.resume({ tenant: ODD });
    assert.deepEqual(await queue.waitForStarts(2), ["a", ODD]);
  });

  test("[QUE-123] [HIS-7] the largest changes of jobs with tenants fit into a transaction", async (make) => {
    const options = { tenant, key: tenant, maxWaiting: 99, perTenant: { rate: "9/s" } } as const;
    const [queue, others] = [make(options), upTo(8).map(() => make(options))];
    for (const other of others) other.work();
    const children = upTo(12).map((at) => ({ payload: `t${at}`, delayMs: 1 }));
    await queue.jobs.add("root", { children });
    await eventually("ready children", async () => (await queue.jobs.explain()).ready === 12);
    await queue.jobs.cancel("#1");
    await eventually("no children", async () => (await queue.jobs.explain()).ready === 0);
    queue.work(async ({ onSuccess }) => {
      await Promise.all([queue, ...others].map((each) => each.ageCounts()));
      for (const each of others) await onSuccess.add(each.definition, "b");
      return 1;
    });
    assert.deepEqual(await queue.jobs.result((await queue.jobs.add("a")).id), {
      ok: true,
      value: 1,
    });
  });
}
