/** Conformance tests for `q.rwlock`. It uses the procedures of the lock, whose suite runs them. */
import assert from "node:assert/strict";
import { expectHeld, expectRefused, type Test, untilWaiting } from "../../fixture.ts";

export function rwlockCases(test: Test): void {
  test("[RWL-1] [RWL-2] readers share the lock, a writer is exclusive, and both acquire in arrival order", async ({
    a,
    b,
  }) => {
    const one = a.rwlock("doc");
    const two = b.rwlock("doc");
    const r1 = expectHeld(await one.tryAcquire({ mode: "read" }));
    const r2 = expectHeld(await two.tryAcquire({ mode: "read" }));
    expectRefused(await one.tryAcquire());
    const order: string[] = [];
    const writer = two
      .tryAcquire({ waitMs: 30_000 })
      .then((held) => (order.push("w"), expectHeld(held)));
    await untilWaiting(one, 1);
    expectRefused(await one.tryAcquire({ mode: "read" }));
    const late = [one, two].map((each) =>
      each.acquire({ mode: "read" }).then((held) => (order.push("r"), held)),
    );
    await untilWaiting(one, 3);
    await r1.release();
    assert.deepEqual(order, []);
    await r2.release();
    const w = await writer;
    assert.deepEqual(order, ["w"]);
    await w.release();
    for (const reader of await Promise.all(late)) await reader.release();
  });
}
