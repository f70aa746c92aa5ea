/** Tests publishing to a topic in a user's transaction, on a real PostgreSQL server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { upTo } from "../../../support/shorthands.ts";
import { connect, define } from "../../../../src/sdk/index.ts";
import { eventsOf } from "../../../mechanisms/ordering/topic/topics.ts";
import { until } from "../../../support/until.ts";
import { postgresMissing } from "../postgres-process.ts";
import { openFixture } from "./fixture.ts";

const limits = { skip: postgresMissing, timeout: 120_000 };

test(
  "[TOP-3] [TOP-6] events are appended in order if and only if their transaction commits",
  limits,
  async (t) => {
    const fixture = await openFixture();
    t.after(() => fixture.close());
    await using q = await connect(fixture.url);
    const orders = q.topic(
      define.topic<number>("orders", { partitions: 4, key: (n) => String(n % 7) }),
    );
    for (const end of ["rollback", "commit"]) {
      await using tx = await fixture.begin();
      assert.deepEqual(await orders.publish(0, { tx }), { ok: true });
      await orders.publishMany(
        upTo(299).map((n) => ({ payload: n + 1 })),
        { tx },
      );
      assert.equal((await orders.explain()).published, 0);
      await tx.query(end);
    }
    await until(
      async () => (await orders.explain()).published >= 300,
      () => "events are missing",
    );
    const { partition } = await orders.publish(301);
    const events = await eventsOf(orders);
    assert.equal(events.length, 301);
    const ofKey = events.filter(({ key }) => key === "0");
    assert.deepEqual(
      ofKey.map(({ payload }) => payload),
      upTo(44).map((n) => 7 * n),
    );
    assert.ok(ofKey.every((event) => event.partition === partition));

    // What the topic would refuse after the commit is refused while the caller can still roll back.
    await q.topic("prices", { retention: { latestPerKey: true } }).publish(1, { key: "a" });
    await using tx = await fixture.begin();
    for (const [call, message] of [
      [() => q.topic("orders", { partitions: 2 }).publish(1, { tx }), /created with 4/],
      [() => q.topic("orders").publish(1, { tx, partition: 4 }), /has no partition 4/],
      [() => q.topic("prices").publishMany([{ payload: 1 }], { tx }), /without a key/],
    ] as const)
      await assert.rejects(call, { code: "INVALID", outcome: "definite", message });
  },
);
