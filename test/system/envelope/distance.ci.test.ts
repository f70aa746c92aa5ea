/** At a round trip of 300 ms, two processes share the usual primitives, with default settings. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Quorate } from "quorate";
import { BACKENDS, ETCD, withBackend } from "./backends.ts";
import { Callers, Journal, LOAD_MS, ONCE, QUEUE, takeHolds } from "./load.ts";
import { Relay } from "./relay.ts";

function startSmallCalls(q: Quorate, callers: Callers, journal: Journal): void {
  const limit = q.limit("limit", { rate: "1000/s", onOutage: "closed" });
  const requireOk = (result: { readonly ok: boolean; readonly why?: string }): void =>
    assert.ok(result.ok, result.why ?? "");
  const work = (id: string) => (hold: { readonly signal: AbortSignal }) =>
    journal.hold(id, hold.signal, () => null);
  callers.start("add", (id) => q.queue("jobs", QUEUE).add("", { id }));
  callers.start("once", (id) => q.once("once", ONCE).run(id, work(id)).then(requireOk));
  callers.start("lock", (id) => q.lock(id).run(work(id)));
  callers.start("limit", (id) => limit.allow(id).then(requireOk));
  callers.start("counter", () => q.counter("counter").add(1));
  callers.start("publish", (id) => q.topic("topic").publish(id));
  callers.start("kv", (id) => q.kv.put(id, id).then(() => q.kv.get(id)));
}

async function checkLongRoundTrip(t: TestContext, url: string): Promise<void> {
  const speed = { mbitPerS: 50, roundTripMs: 300 };
  // Each process has its own relay, so that they share no socket.
  using holderRelay = await Relay.start(url, speed);
  using otherRelay = await Relay.start(url, speed);
  const connecting = connect(otherRelay.url);
  await using holder = await connect(holderRelay.url);
  await using other = await connecting;
  const journal = new Journal();
  const holds = await takeHolds(holder, "holder", journal, "");
  const callers = new Callers();
  for (const q of [holder, other]) startSmallCalls(q, callers, journal);
  await sleep(LOAD_MS);
  await Promise.all([callers.stop(), holds.release()]);

  t.diagnostic(callers.summary);
  assert.deepEqual(journal.faults, []);
  for (const outcome of callers.counts.keys()) assert.match(outcome, / ok$/, callers.summary);
}

describe("at a round trip of 300 ms", { concurrency: true }, () => {
  for (const backend of BACKENDS)
    test(
      `[SEND-DISTANCE] on ${backend.name}, small calls succeed and holds are kept`,
      { skip: backend.skip },
      (t) => withBackend(backend, (url) => checkLongRoundTrip(t, url)),
    );

  test("[LIM-19] on etcd, a limit sees no outage between two replies", { skip: ETCD.skip }, () =>
    withBackend(ETCD, async (url) => {
      using relay = await Relay.start(url, { mbitPerS: 50, roundTripMs: 0 });
      await using q = await connect(relay.url);
      relay.speed = { mbitPerS: 50, roundTripMs: 2_000 };
      // The call reads, and then commits.
      const limit = q.limit("limit", { rate: "1/s", onOutage: "closed" });
      assert.partialDeepStrictEqual(await limit.allow("key", { timeoutMs: 3_500 }), { ok: true });
    }),
  );
});
