/** Conformance tests for `q.election`. It uses the procedures of the lock, whose suite runs them. */
import assert from "node:assert/strict";
import { waitForAbort } from "../../../support/shorthands.ts";
import { REVOKED_TTL_MS, revokeSession, type Test, untilWaiting } from "../../fixture.ts";

export function electionCases(test: Test): void {
  test("[ELE-1] [ELE-2] observers see successive leaders with increasing tokens, and proclaim sets the value", async ({
    a,
    b,
  }) => {
    const stop = new AbortController();
    const seen: [string | undefined, string | undefined, number | undefined][] = [];
    const first = await a.election("chief").campaign({ value: "1" });
    const observing = (async (): Promise<void> => {
      for await (const leader of b.election("chief").observe({ signal: stop.signal })) {
        seen.push([leader?.service, leader?.value, leader?.token]);
        if (leader?.service === "bob") stop.abort();
      }
    })();
    while (seen.length === 0) await new Promise((resolve) => setImmediate(resolve));
    await first.proclaim("2");
    const second = b.election("chief").campaign({ value: "3" });
    await untilWaiting(a.election("chief"), 1);
    assert.equal((await b.election("chief").leader())?.value, "2");
    await first.resign();
    const led = await second;
    await observing;
    assert.deepEqual(seen.at(0), ["ann", "1", first.token]);
    assert.deepEqual(seen.at(-1), ["bob", "3", led.token]);
    assert.ok(led.token > first.token);
    await assert.rejects(first.proclaim("4"), { code: "CANCELLED" });
    await led.resign();
    assert.equal(await a.election("chief").leader(), undefined);
  });

  test("[ELE-3] lead() campaigns again after losing leadership, and returns when aborted", async ({
    a,
    open,
  }) => {
    const c = await open.client("cat", REVOKED_TTL_MS);
    const stop = new AbortController();
    const epochs: number[] = [];
    const leading = c.election("led").lead(
      async ({ token, signal }) => {
        epochs.push(token);
        if (epochs.length === 2) stop.abort();
        else await revokeSession(c);
        await waitForAbort(signal);
      },
      { signal: stop.signal },
    );
    await leading;
    assert.equal(epochs.length, 2);
    assert.ok((epochs[1] as number) > (epochs[0] as number));
    assert.equal(await a.election("led").leader(), undefined);
  });

  test("[ELE-3] lead() campaigns again if proclaim finds that its key was deleted", async ({
    a,
  }) => {
    const reasons: unknown[] = [];
    await a.election("deposed").lead(
      async (leadership) => {
        if (reasons.length > 0) return;
        await a.kv.delete(leadership.key);
        await leadership.proclaim("2").finally(() => reasons.push(leadership.signal.reason?.code));
      },
      { signal: new AbortController().signal },
    );
    assert.deepEqual(reasons, ["LOST"]);
  });

  test("[ELE-2] [SEL-5] with etcdName, observers see the leader's value", async ({ a }) => {
    const shared = a.election("bare", { etcdName: true });
    await using leadership = await shared.campaign({ value: "größe" });
    const seen: unknown[] = [];
    for await (const leader of shared.observe()) {
      if (seen.push(leader?.value) === 2 || leader?.value === undefined) break;
      await leadership.proclaim("2");
    }
    for await (const event of shared.watch()) {
      seen.push(event.kind === "current" && event.contenders[0]?.value);
      break;
    }
    assert.deepEqual(seen, ["größe", "2", "2"]);
  });

  test("[ELE-2] observe yields nothing if its signal is already aborted", async ({ a }) => {
    for await (const _ of a.election("none").observe({ signal: AbortSignal.abort() }))
      assert.fail("observe yielded a value");
  });
}
