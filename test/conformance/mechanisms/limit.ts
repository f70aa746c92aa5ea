/** What limits promise, over any backend. Time is real here: rates are such that nothing flows back during a test. */
import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import type {
  CostOptions,
  LimitHandle,
  LimitOptions,
  NotAdmitted,
} from "../../../src/sdk/aggregation.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import type { Variant } from "../variants.ts";
import { onVariant } from "./fixture.ts";

const ALGORITHMS = ["token-bucket", "sliding-log", "sliding-counter", "fixed-window"] as const;
const daily = { rate: "5/d", onOutage: "closed" } as const satisfies LimitOptions;

/** The limit, with time to answer: a slow machine is not an outage. */
function limitOf(q: Quorate, name: string, options: LimitOptions): LimitHandle {
  const handle = q.limit(name, options);
  const get = (_handle: LimitHandle, method: "allow") => (key: string, call?: CostOptions) =>
    handle[method](key, { timeoutMs: 60_000, ...call });
  return new Proxy(handle, { get: get as () => unknown });
}

function limited(result: { readonly ok: true } | NotAdmitted): NotAdmitted {
  assert.ok(!result.ok, "it was admitted");
  assert.equal(result.reason, "limited");
  return result;
}

const keysOf = async (q: Quorate, name: string): Promise<number> => {
  const [key, end] = [utf8(`l/${name}/`), utf8(`l/${name}0`)];
  return (await q.commitment.keyspace.call({ kind: "range", key, end, countOnly: true })).count;
};

export function limitConformance(variant: Variant): void {
  onVariant("limit", variant, (test) => {
    for (const algorithm of ALGORITHMS)
      test(`[LIM-1] all processes together get the rate, whoever asks at once: ${algorithm} (2 sessions, 30 calls)`, async ({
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

    test("[LIM-2] a cost that does not fit takes nothing, a smaller one still fits (one session)", async ({
      a,
    }) => {
      const api = limitOf(a, "cost", daily);
      assert.equal((await api.allow("ann", { cost: 3 })).remaining, 2);
      const { remaining, why } = limited(await api.allow("ann", { cost: 3 }));
      assert.equal(remaining, 2);
      assert.match(why, /^ann has used its 5\/d; try again in \d+ ms$/);
      assert.ok((await api.allow("ann", { cost: 2 })).ok);
      await assert.rejects(api.allow("ann", { cost: 6 }), { code: "INVALID" });
    });

    test("[LIM-3] a call counts in its own limit and in the one around it, or in neither (2 sessions)", async ({
      a,
      b,
    }) => {
      const options = { ...daily, within: { rate: "8/d" } } as const;
      const [one, two] = [limitOf(a, "tenants", options), limitOf(b, "tenants", options)];
      for (let at = 0; at < 5; at++) assert.ok((await one.allow(["acme", "ann"])).ok);
      limited(await two.allow(["acme", "ann"]));
      assert.equal((await two.explain(["acme", "bob"])).remaining, 3, "a refusal counts nowhere");
      for (let at = 0; at < 3; at++) assert.ok((await two.allow(["acme", "bob"])).ok);
      assert.match(limited(await one.allow(["acme", "bob"])).why, /together with .* 8\/d/);
      // Its own limit was not used by the call that the other one refused.
      const alone = limitOf(a, "tenants", daily);
      assert.equal((await alone.explain(["acme", "bob"])).remaining, 2);
      assert.ok((await one.allow(["other", "ann"])).ok);
      // A text is one part, whatever it contains.
      assert.equal((await alone.explain("acme/ann")).remaining, 5);
    });

    test("[LIM-4] the latest rate applies, also to what was taken before (2 sessions)", async ({
      a,
      b,
    }) => {
      for (const algorithm of ALGORITHMS) {
        const name = `rates ${algorithm}`;
        const old = limitOf(a, name, { ...daily, algorithm });
        for (let at = 0; at < 5; at++) assert.ok((await old.allow("ann")).ok);
        limited(await old.allow("ann"));
        const raised = limitOf(b, name, { ...daily, algorithm, rate: "7/d" });
        assert.equal((await raised.allow("ann")).remaining, 1);
        assert.ok((await raised.allow("ann")).ok);
        limited(await raised.allow("ann"));
      }
      const quick = limitOf(b, "rates token-bucket", { ...daily, rate: "1000/s" });
      assert.ok((await quick.allow("ann")).ok);
    });

    test("[LIM-5] what is reserved and cancelled can be used by others, once (2 sessions)", async ({
      a,
      b,
    }) => {
      for (const algorithm of ALGORITHMS) {
        const options = { ...daily, algorithm };
        const [one, two] = [a, b].map((q) => limitOf(q, `cancel ${algorithm}`, options));
        assert.ok(one !== undefined && two !== undefined);
        const place = await one.reserve("ann", { cost: 3 });
        assert.ok(place.ok);
        assert.equal(place.delayMs, 0);
        assert.ok((await two.allow("ann", { cost: 2 })).ok);
        limited(await two.allow("ann"));
        await Promise.all([place.cancel(), place.cancel()]);
        assert.equal((await two.explain("ann")).remaining, 3, algorithm);
      }
    });

    test("[LIM-6] each who asks gets the place behind the last one, or is told at once that there is none in time (2 sessions)", async ({
      a,
      b,
    }) => {
      for (const algorithm of ALGORITHMS) {
        const options = { rate: "1/h", onOutage: "closed", algorithm } as const;
        const [one, two] = [a, b].map((q) => limitOf(q, `turns ${algorithm}`, options));
        assert.ok(one !== undefined && two !== undefined);
        const delays: number[] = [];
        for (const each of [one, two, one, two]) {
          const place = await each.reserve("ann", { waitMs: Infinity });
          assert.ok(place.ok);
          delays.push(place.delayMs / 3_600_000);
        }
        const [first, second = 0, third = 0, fourth = 0] = delays;
        assert.equal(first, 0);
        for (const hours of [second, third - second, fourth - third])
          assert.ok(hours > 0 && hours < 1.07, `${algorithm}: ${delays.join()}`);
        const none = await two.wait("ann", { waitMs: 1_000 });
        assert.ok(limited(none as NotAdmitted).retryAfterMs > 2 * 3_600_000);
      }
    });

    test("[LIM-7] aborting a wait is definite and gives the place back (one session)", async ({
      a,
    }) => {
      const api = limitOf(a, "abort", { ...daily, rate: "1/d" });
      assert.ok((await api.allow("ann")).ok);
      const before = await api.explain("ann");
      const stop = new AbortController();
      const waiting = api.wait("ann", { signal: stop.signal });
      const isBooked = async (): Promise<boolean> =>
        (await api.explain("ann")).resetMs > before.resetMs + 1_000;
      await until(isBooked, () => "no place was taken");
      const reason = new Error("enough");
      stop.abort(reason);
      await assert.rejects(waiting, { code: "ABORTED", outcome: "definite", cause: reason });
      await until(
        async () => !(await isBooked()),
        () => "the place was not given back",
      );
    });

    test("[LIM-8] an idle limit leaves no key (one session, 100 users)", async ({ a }) => {
      // Where the backend cannot act on deadlines, a session does.
      await a.commitment.session();
      const api = limitOf(a, "idle", { rate: "100/s", onOutage: "closed" });
      await Promise.all(Array.from({ length: 100 }, (_, user) => api.allow(`user ${user}`)));
      await until(
        async () => (await keysOf(a, "idle")) === 0,
        () => "keys are left",
      );
    });

    test("[LIM-9] invalid input is refused before anything is sent (one session)", async ({
      a,
    }) => {
      await assert.rejects(a.limit("bad", daily).wait("ann", { waitMs: -1 }), { code: "INVALID" });
      const wrong = [
        { ...daily, rate: "5/week" },
        { ...daily, rate: "0/s" },
        { ...daily, rate: "1.5/s" },
        { ...daily, burst: 0 },
        { ...daily, burst: 9, algorithm: "fixed-window" },
        { ...daily, share: true, algorithm: "fixed-window" },
        { ...daily, algorithm: "leaky" },
        { ...daily, rate: "5000/d", algorithm: "sliding-log" },
        { ...daily, within: { rate: "x" } },
        { rate: "5/d" },
        undefined,
      ] as unknown as LimitOptions[];
      for (const options of wrong)
        assert.throws(() => a.limit("bad", options), { code: "INVALID" }, JSON.stringify(options));
      for (const key of [undefined, "", [], ["a", null]] as never[])
        await assert.rejects(a.limit("bad", daily).allow(key), { code: "INVALID" });
      await assert.rejects(a.limit("bad", daily).allow("ann", null as never), { code: "INVALID" });
      assert.equal(await keysOf(a, "bad"), 0);
    });
  });
}
