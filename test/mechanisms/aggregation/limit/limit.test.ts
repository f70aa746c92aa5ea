/** Tests rate limits in virtual time. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import {
  httpOf,
  type Admitted,
  type LimitHandle,
  type NotAdmitted,
} from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

const ALGORITHMS = ["token-bucket", "sliding-log", "sliding-counter", "fixed-window"] as const;

function refused(result: Admitted | NotAdmitted): NotAdmitted {
  assert.ok(!result.ok, "the call was admitted");
  return result;
}

/** Calls `allow` until it refuses. Returns the number of admitted calls and the refusal. */
async function exhaust(api: LimitHandle, key: string): Promise<readonly [number, NotAdmitted]> {
  for (let count = 0; ; count++) {
    const result = await api.allow(key);
    if (!result.ok) return [count, result];
  }
}

describe("limit in virtual time", { timeout: 60_000 }, () => {
  for (const algorithm of ALGORITHMS)
    test(`[LIM-4] after a change to a much lower rate, a key is not refused for many periods: ${algorithm}`, async () => {
      await using made = await virtual();
      const { q, clock } = made;
      const pro = q.limit("api", { rate: "1000/h", onOutage: "closed", algorithm });
      const free = q.limit("api", { rate: "10/h", onOutage: "closed", algorithm });
      assert.ok((await pro.allow("ann", { cost: 900 })).ok);
      const { retryAfterMs } = refused(await free.allow("ann"));
      // One period, and the time for one token.
      assert.ok(retryAfterMs <= 3_600_000 + 360_000, `${retryAfterMs} ms`);
      await clock.advance(retryAfterMs);
      assert.ok((await free.allow("ann")).ok);
    });

  for (const algorithm of ALGORITHMS)
    test(`[LIM-4] a lower rate counts usage that the earlier rate would have forgiven: ${algorithm}`, async () => {
      await using made = await virtual();
      const { q, clock } = made;
      const pro = q.limit("api", { rate: "1000/h", onOutage: "closed", algorithm });
      const free = q.limit("api", { rate: "10/h", onOutage: "closed", algorithm });
      assert.ok((await pro.allow("ann", { cost: 20 })).ok);
      await clock.advance(120_000);
      assert.equal((await free.allow("ann")).ok, false);
    });

  for (const algorithm of ALGORITHMS)
    for (const leftMs of [9_400, 300])
      test(`[LIM-10] a caller that waits for Retry-After is admitted: ${algorithm}, ${leftMs} ms before a minute ends`, async () => {
        await using made = await virtual();
        const { q, clock } = made;
        const api = q.limit("api", { rate: "7/min", onOutage: "closed", algorithm });
        const intoMinute = clock.now().getTime() % 60_000;
        await clock.advance(60_000 - intoMinute + 60_000 - leftMs);
        const [count, first] = await exhaust(api, "ann");
        assert.equal(count, 7);
        const { status, headers } = httpOf(first);
        assert.equal(status, 429);
        assert.match(headers["Retry-After"] ?? "", /^[1-9]\d*$/);
        const seconds = Number(headers["Retry-After"]);
        assert.ok(seconds * 1_000 >= first.retryAfterMs && seconds <= 64);
        assert.equal(headers["RateLimit-Policy"], '"api";q=7;w=60');
        assert.equal(headers["RateLimit"], `"api";r=0;t=${seconds};a=0;w=${seconds}`);
        await clock.advance(first.retryAfterMs - 1);
        const again = refused(await api.allow("ann"));
        assert.equal(again.retryAfterMs, 1);
        assert.equal(again.headers["Retry-After"], "1");
        await clock.advance(seconds * 1_000 - first.retryAfterMs + 1);
        assert.ok((await api.allow("ann")).ok);
      });

  for (const algorithm of ALGORITHMS)
    test(`[LIM-8] calls at the end of a window do not block later calls, and an idle limit leaves no key: ${algorithm}`, async () => {
      await using made = await virtual();
      const { q, clock } = made;
      const on = algorithm === "fixed-window" ? q.namespace("tenant") : q;
      const api = on.limit("api", { rate: "5/s", onOutage: "closed", algorithm });
      const users = Array.from({ length: 150 }, (_, at) => `user ${at}`);
      await clock.advance(1_000 - (clock.now().getTime() % 1_000) - 3);
      for (let ms = 0; ms < 6; ms++) {
        await Promise.all(users.flatMap((user) => [api.allow(user), api.allow(user)]));
        await clock.advance(1);
      }
      await clock.advance(2_000);
      const later = await Promise.all(users.map((user) => api.allow(user)));
      assert.ok(later.every(({ ok }) => ok));
      await clock.advance(10_000);
      const all = { kind: "range", key: utf8("a"), end: utf8("z") } as const;
      const { kvs } = await q.commitment.keyspace.call(all);
      assert.deepEqual(kvs, [], "no entry or deadline should remain");
    });

  test("[LIM-6] waiters in 3 processes are admitted in arrival order, at the configured rate", async () => {
    await using made = await virtual();
    const { clock } = made;
    const others = await Promise.all(["b", "c"].map((name) => made.another(name)));
    const handles = [made.q, ...others.map(({ q }) => q)].map((q) =>
      q.limit("turns", { rate: "60/min", burst: 1, onOutage: "closed" }),
    );
    const ended: string[] = [];
    for (let at = 0; at < 6; at++) {
      const waiting = handles[at % 3]?.wait("ann");
      void waiting?.then(() => ended.push(`${at} after ${Math.round(clock.elapsedMs / 1_000)} s`));
      await clock.settle();
    }
    await clock.advance(6_000);
    assert.deepEqual(
      ended,
      [0, 1, 2, 3, 4, 5].map((at) => `${at} after ${at} s`),
    );
  });

  test("[LIM-10] the headers have one entry per policy and escape the limit's name", async () => {
    await using made = await virtual();
    const name = 'café "x"\n';
    const within = { rate: "100/h" } as const;
    const api = made.q.limit(name, { rate: "5/s", onOutage: "open", within });
    const result = await api.allow(["acme", "ann"]);
    assert.deepEqual(httpOf(result), {
      status: 200,
      headers: {
        "RateLimit-Policy":
          '"caf%C3%A9 %22x%22%0A";q=5;w=1, "caf%C3%A9 %22x%22%0A/all";q=100;w=3600',
        RateLimit:
          '"caf%C3%A9 %22x%22%0A";r=4;t=1;a=4;w=1, "caf%C3%A9 %22x%22%0A/all";r=99;t=36;a=99;w=36',
      },
    });
    assert.equal(new Headers(result.headers).get("RateLimit"), result.headers["RateLimit"]);
  });

  test("[LIM-11] follow() ends without an error if it is aborted during a request", async () => {
    await using made = await virtual();
    const stop = new AbortController();
    const api = made.q.limit("api", { rate: "7/min", onOutage: "closed" });
    const next = api.follow("ann", { signal: stop.signal }).next();
    stop.abort();
    assert.equal((await next).done, true);
  });

  test("[LIM-11] follow() yields the remaining capacity at most once a second", async () => {
    await using made = await virtual();
    const api = made.q.limit("api", { rate: "10/h", onOutage: "open" });
    const seen: number[] = [];
    const stop = new AbortController();
    const watching = (async (): Promise<void> => {
      for await (const { remaining } of api.follow("ann", { signal: stop.signal }))
        seen.push(remaining);
    })();
    await made.clock.settle();
    for (let at = 0; at < 4; at++) await api.allow("ann");
    await made.clock.advance(3_000);
    stop.abort();
    await made.clock.runUntil(watching);
    assert.deepEqual(seen, [10, 6]);
  });
});

test("[LIM-20] an invalid key is refused with a message that names it", async () => {
  await using world = await virtual();
  const api = world.q.limit("api", { rate: "1/s", onOutage: "open" });
  for (const [key, what] of [
    [undefined, "the key is undefined"],
    ["", 'the key is ""'],
    [["user", undefined], "part 2 of the key is undefined"],
  ] as const)
    for (const call of [api.allow(key as never), api.get(key as never)])
      await assert.rejects(call, { code: "INVALID", message: new RegExp(`limit api: ${what}`) });
});
