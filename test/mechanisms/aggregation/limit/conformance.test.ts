/**
 * Conformance tests for rate limits. They use the real clock, with rates so low that no quota
 * refills during a test.
 */
import assert from "node:assert/strict";
import { beforeEach } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type {
  CostOptions,
  LimitHandle,
  LimitOptions,
  NotAdmitted,
  Quorate,
} from "../../../../src/sdk/index.ts";
import { keysOf } from "../../../support/shorthands.ts";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

const ALGORITHMS = ["token-bucket", "sliding-log", "sliding-counter", "fixed-window"] as const;
const daily = { rate: "5/d", onOutage: "closed" } as const satisfies LimitOptions;

/**
 * Returns a limit whose calls have a long timeout, so that a slow machine is not treated as an
 * outage.
 */
function limitOf(q: Quorate, name: string, options: LimitOptions): LimitHandle {
  const handle = q.limit(name, options);
  const get = (_handle: LimitHandle, method: "allow") => (key: string, call?: CostOptions) =>
    handle[method](key, { timeoutMs: 60_000, ...call });
  return new Proxy(handle, { get: get as () => unknown });
}

function expectLimited(result: { readonly ok: true } | NotAdmitted): NotAdmitted {
  assert.ok(!result.ok, "expected a refusal, but the call was admitted");
  assert.equal(result.reason, "limited");
  return result;
}

/** Windows of an hour or a day end at a full hour. A test must not see its window end. */
async function avoidFullHour(): Promise<void> {
  const leftMs = 3_600_000 - (Date.now() % 3_600_000);
  if (leftMs < 15_000) await sleep(leftMs + 1_000);
}

for (const variant of variants) {
  onVariant("limit", variant, (test) => {
    beforeEach(avoidFullHour);

    test("[HIS-65] a process without the options sees the rates, and who is at the limit", async ({
      a,
      b,
    }) => {
      for (const algorithm of ALGORITHMS) {
        const name = `seen-${algorithm}`;
        const api = limitOf(a, name, { ...daily, algorithm });
        await Promise.all([api.allow("ä/b", { cost: 5 }), api.allow("bob", { cost: 4 })]);
        const [seen] = await b.explain(name, { kind: "limit" });
        assert.equal(seen?.summary, "5/d, 2 keys in use, 1 at the limit");
        assert.deepEqual(seen.rates, [{ rate: "5/d", algorithm, isGroup: false }]);
        assert.deepEqual([seen.limited[0]?.key, seen.isComplete], [["ä/b"], true]);
      }
      const options = { ...daily, burst: 2, blockMs: 1e9, within: { rate: "2/36h" } } as const;
      const logins = limitOf(a, "seen", options);
      await logins.allow(["acme", "ann"]);
      expectLimited(await logins.allow(["acme", "ann"], { cost: 2 }));
      await logins.allow(["acme", "bob"]);
      const { limited } = await b.limit("seen", daily).explain();
      assert.deepEqual(
        limited.map(({ key, rate, burst, isGroup }) => [key.join(), rate, burst, isGroup]),
        [
          ["acme,ann", "5/d", 2, false],
          ["acme", "2/36h", undefined, true],
        ],
      );
    });

    for (const algorithm of ALGORITHMS)
      test(`[LIM-1] concurrent calls from two sessions share one quota: ${algorithm}`, async ({
        a,
        b,
      }) => {
        const calls = Array.from({ length: 30 }, (_, at) =>
          limitOf(at % 2 === 0 ? a : b, algorithm, { ...daily, algorithm }).allow("ann"),
        );
        const results = await Promise.all(calls);
        assert.equal(results.filter(({ ok }) => ok).length, 5);
        const left = results.filter(({ ok }) => ok).map(({ remaining }) => remaining);
        assert.deepEqual(
          left.toSorted((x, y) => x - y),
          [0, 1, 2, 3, 4],
        );
        assert.ok((await limitOf(b, algorithm, { ...daily, algorithm }).allow("bob")).ok);
      });

    test("[LIM-2] a call whose cost exceeds the remaining quota consumes nothing", async ({
      a,
    }) => {
      const api = limitOf(a, "cost", daily);
      assert.equal((await api.allow("ann", { cost: 3 })).remaining, 2);
      const { remaining, why } = expectLimited(await api.allow("ann", { cost: 3 }));
      assert.equal(remaining, 2);
      assert.match(why, /^ann has used its 5\/d; try again in \d+ ms$/);
      assert.ok((await api.allow("ann", { cost: 2 })).ok);
      await assert.rejects(api.allow("ann", { cost: 6 }), { code: "INVALID" });
    });

    test("[LIM-3] with nested rate limits, a call counts against both limits or against neither", async ({
      a,
      b,
    }) => {
      const options = { ...daily, within: { rate: "8/d" } } as const;
      const [one, two] = [limitOf(a, "tenants", options), limitOf(b, "tenants", options)];
      for (let at = 0; at < 5; at++) assert.ok((await one.allow(["acme", "ann"])).ok);
      expectLimited(await two.allow(["acme", "ann"]));
      assert.equal(
        (await two.get(["acme", "bob"])).remaining,
        3,
        "a refused call consumes no quota",
      );
      for (let at = 0; at < 3; at++) assert.ok((await two.allow(["acme", "bob"])).ok);
      assert.match(expectLimited(await one.allow(["acme", "bob"])).why, /the group of .* 8\/d/);
      // The call that the outer limit refused did not count against the inner limit.
      const alone = limitOf(a, "tenants", daily);
      assert.equal((await alone.get(["acme", "bob"])).remaining, 2);
      assert.ok((await one.allow(["other", "ann"])).ok);
      // A slash does not split a string key, so "acme/ann" is a different key from ["acme", "ann"].
      assert.equal((await alone.get("acme/ann")).remaining, 5);
    });

    test("[LIM-4] a new rate applies immediately, and earlier calls count against it", async ({
      a,
      b,
    }) => {
      for (const algorithm of ALGORITHMS) {
        const name = `rates ${algorithm}`;
        const old = limitOf(a, name, { ...daily, algorithm });
        for (let at = 0; at < 5; at++) assert.ok((await old.allow("ann")).ok);
        expectLimited(await old.allow("ann"));
        const raised = limitOf(b, name, { ...daily, algorithm, rate: "7/d" });
        assert.equal((await raised.allow("ann")).remaining, 1);
        assert.ok((await raised.allow("ann")).ok);
        expectLimited(await raised.allow("ann"));
      }
      const quick = limitOf(b, "rates token-bucket", { ...daily, rate: "1000/d" });
      assert.ok((await quick.allow("ann")).ok);
    });

    test("[LIM-5] cancelling a reservation returns its quota exactly once", async ({ a, b }) => {
      for (const algorithm of ALGORITHMS) {
        const options = { ...daily, algorithm };
        const [one, two] = [a, b].map((q) => limitOf(q, `cancel ${algorithm}`, options));
        assert.ok(one !== undefined && two !== undefined);
        const reservation = await one.reserve("ann", { cost: 3 });
        assert.ok(reservation.ok);
        assert.equal(reservation.delayMs, 0);
        assert.ok((await two.allow("ann", { cost: 2 })).ok);
        expectLimited(await two.allow("ann"));
        await Promise.all([reservation.cancel(), reservation.cancel()]);
        assert.equal((await two.get("ann")).remaining, 3, algorithm);
      }
    });

    test("[LIM-6] reservations queue in order, and a wait that would exceed waitMs is refused", async ({
      a,
      b,
    }) => {
      for (const algorithm of ALGORITHMS) {
        const options = { rate: "1/h", onOutage: "closed", algorithm } as const;
        const [one, two] = [a, b].map((q) => limitOf(q, `turns ${algorithm}`, options));
        assert.ok(one !== undefined && two !== undefined);
        const delays: number[] = [];
        for (const each of [one, two, one, two]) {
          const reservation = await each.reserve("ann", { waitMs: Infinity });
          assert.ok(reservation.ok);
          delays.push(reservation.delayMs / 3_600_000);
        }
        const [first, second = 0, third = 0, fourth = 0] = delays;
        assert.equal(first, 0);
        for (const hours of [second, third - second, fourth - third])
          assert.ok(hours > 0 && hours < 1.07, `${algorithm}: ${delays.join()}`);
        const none = await two.wait("ann", { waitMs: 1_000 });
        assert.ok(expectLimited(none as NotAdmitted).retryAfterMs > 2 * 3_600_000);
      }
    });

    test("[LIM-7] an aborted wait throws a definite error and cancels its reservation", async ({
      a,
    }) => {
      const api = limitOf(a, "abort", { ...daily, rate: "1/d" });
      assert.ok((await api.allow("ann")).ok);
      const before = await api.get("ann");
      const stop = new AbortController();
      const waiting = api.wait("ann", { signal: stop.signal });
      const isBooked = async (): Promise<boolean> =>
        (await api.get("ann")).resetMs > before.resetMs + 1_000;
      await until(isBooked, () => "no reservation was made");
      const reason = new Error("enough");
      stop.abort(reason);
      await assert.rejects(waiting, { code: "ABORTED", outcome: "definite", cause: reason });
      await until(
        async () => !(await isBooked()),
        () => "the reservation was not cancelled",
      );
    });

    test("[LIM-8] the keys of an idle limit are deleted", async ({ a }) => {
      // Open a session. If the backend cannot expire keys, it relies on a client with a session to
      // delete them.
      await a.commitment.session();
      const api = limitOf(a, "idle", { rate: "100/s", onOutage: "closed" });
      await Promise.all(Array.from({ length: 100 }, (_, user) => api.allow(`user ${user}`)));
      await until(
        async () => (await keysOf(a, "l/idle/")).length === 0,
        () => "keys are left",
      );
    });

    test("[LIM-9] invalid input throws INVALID and stores nothing", async ({ a }) => {
      await assert.rejects(a.limit("bad", daily).wait("ann", { waitMs: -1 }), { code: "INVALID" });
      const wrong = [
        { ...daily, rate: "5/week" },
        { ...daily, rate: "-1/s" },
        { ...daily, rate: "1.5/s" },
        { ...daily, burst: 0 },
        { ...daily, burst: 9, algorithm: "fixed-window" },
        { ...daily, share: true, algorithm: "fixed-window" },
        { ...daily, algorithm: "leaky" },
        { ...daily, rate: "5000/d", algorithm: "sliding-log" },
        { ...daily, within: { rate: "x" } },
        { ...daily, within: null },
        { rate: "5/d" },
        undefined,
      ] as unknown as LimitOptions[];
      for (const options of wrong)
        assert.throws(() => a.limit("bad", options), { code: "INVALID" }, JSON.stringify(options));
      for (const key of [undefined, "", [], ["a", null]] as never[])
        await assert.rejects(a.limit("bad", daily).allow(key), { code: "INVALID" });
      await assert.rejects(a.limit("bad", daily).allow("ann", null as never), { code: "INVALID" });
      assert.deepEqual(await keysOf(a, "l/bad/"), []);
    });
  });
}
