/** Conformance tests for the results and errors of the selection primitives' methods. */
import assert from "node:assert/strict";
import type { Held } from "../../../../src/mechanisms/kit/holds/session-hold.ts";
import { fail } from "../../../../src/base/errors.ts";
import { election } from "../../../../src/mechanisms/selection/election/election.ts";
import { wrapped } from "../../../support/wrapped.ts";
import type { Variant } from "../../../../src/conformance/variant.ts";
import {
  definite,
  expectHeld,
  expectRefused,
  onVariant,
  REVOKED_TTL_MS,
  revokeSession,
  untilWaiting,
} from "../../fixture.ts";

/**
 * Rejects when `signal` aborts. As in Node's APIs, the error is an AbortError whose cause is the
 * abort reason.
 */
function untilAborted(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const onAbort = (): void =>
      reject(new DOMException("stopped", { name: "AbortError", cause: signal.reason } as never));
    if (signal.aborted) onAbort();
    else signal.addEventListener("abort", onAbort, { once: true });
  });
}

export function lockMethodConformance(variant: Variant): void {
  onVariant("lock methods", variant, (test) => {
    test("[SEL-18] run() waits for the lock, returns the callback's value and releases the lock", async ({
      a,
      b,
    }) => {
      const held = await a.lock("run").acquire();
      const running = b.lock("run").run(({ token }) => token);
      await untilWaiting(a.lock("run"), 1);
      await held.release();
      assert.ok((await running) > held.token);
      const own = new TypeError("mine");
      await assert.rejects(
        a.lock("run").run(() => Promise.reject(own)),
        (error: unknown) => error === own,
      );
      await expectHeld(await b.lock("run").tryAcquire()).release();
    });

    test("[SEL-27] if the callback stops because the lock was lost, tryRun() and run() throw", async ({
      open,
    }) => {
      const c = await open.client("cat", REVOKED_TTL_MS);
      const work = async ({ signal }: { readonly signal: AbortSignal }): Promise<never> => {
        await revokeSession(c);
        return await untilAborted(signal);
      };
      const lost = {
        code: /^(LOST|EXPIRED)$/,
        outcome: "indefinite",
        message: /lock lost: .*; its token was \d+\./,
      };
      await assert.rejects(c.lock("lost").tryRun(work), lost);
      await assert.rejects(c.lock("lost").run(work), lost);
      // An unrelated error from the callback is rethrown, even after the lock was lost.
      await assert.rejects(
        c.lock("lost").tryRun(async ({ signal }) => {
          await revokeSession(c);
          await untilAborted(signal).catch(() => {});
          throw new RangeError("mine");
        }),
        /^RangeError: mine$/,
      );
    });

    test("[SES-7] [SES-8] a call that finds the lease revoked throws EXPIRED, and the next call opens a new session", async ({
      open,
    }) => {
      // With the default TTL, no heartbeat is due during this test.
      const c = await open.client("cat");
      await revokeSession(c);
      await assert.rejects(c.lock("gone").tryAcquire(), definite("EXPIRED", "lock gone"));
      await expectHeld(await c.lock("gone").tryAcquire()).release();
      await revokeSession(c);
      // A barrier does not throw. It retries the arrival in a new session.
      const inside = await c.doubleBarrier("gone", { parties: 1 }).enter();
      assert.ok(inside.ok && (await inside.leave()).ok);
      await c.commitment.session();
      await revokeSession(c);
      const stop = new AbortController();
      const leading = c.election("gone").lead(() => stop.abort(), { signal: stop.signal });
      await leading;
      assert.equal(stop.signal.aborted, true);
    });

    test("[SEL-18] run(), tryRun() and lead() pass the token, key and signal to their callback", async ({
      a,
    }) => {
      const guard = a.guard("ran");
      const work = async ({ token, key, signal }: Held): Promise<string> => {
        await guard.admit({ token, holder: key });
        return signal.aborted ? "aborted" : "held";
      };
      const all = [
        a.lock("ran"),
        a.locks(["ran/1", "ran/2"]),
        a.semaphore("ran", { permits: 2 }),
        a.rwlock("ran"),
      ];
      for (const each of all) {
        assert.equal(await each.run(work), "held");
        const ran = await each.tryRun(work);
        assert.equal(ran.ok && ran.value, "held");
        const wrong = undefined as unknown as typeof work;
        await assert.rejects(each.run(wrong), /INVALID .*Give a function/);
        await using held = await each.tryAcquire();
        assert.ok(held.ok, "run and tryRun released the claim");
      }
      await a.election("ran").lead(async ({ token, key }) => guard.admit({ token, holder: key }), {
        signal: new AbortController().signal,
      });
    });

    test("[SEL-33] the error for an invalid timeoutMs names the object that was called", async ({
      a,
    }) => {
      const bad = { timeoutMs: 0 };
      const calls: readonly (readonly [string, () => Promise<unknown>])[] = [
        ["lock x", () => a.lock("x").acquire(bad)],
        ["locks x, y", () => a.locks(["x", "y"]).acquire(bad)],
        ["rwlock x", () => a.rwlock("x").acquire(bad)],
        ["semaphore x", () => a.semaphore("x", { permits: 1 }).acquire(bad)],
        ["election x", () => a.election("x").campaign(bad)],
        ["latch x", () => a.latch("x", { count: 1 }).countDown(bad)],
        ["latch x", () => a.latch("x", { count: 1 }).wait(bad)],
        ["barrier x", () => a.barrier("x", { parties: 2 }).arrive(bad)],
        ["double-barrier x", () => a.doubleBarrier("x", { parties: 2 }).enter(bad)],
        ["guard x", () => a.guard("x").admit({ token: 1, holder: "h" }, bad)],
        ["guard x", () => a.guard("x").last(bad)],
        ["guard x", () => a.guard("x").delete(bad)],
      ];
      for (const session of ["without a session", "with a session"]) {
        if (session === "with a session") await a.commitment.session();
        for (const [object, call] of calls)
          await assert.rejects(call, definite("INVALID", object), `${object} ${session}`);
      }
    });

    test("[SEL-28] invalid fields in a record written by a third-party client are ignored", async ({
      a,
    }) => {
      const three = a.semaphore("odd", { permits: 3 });
      await expectHeld(await three.tryAcquire()).release();
      const odd = { layout: 1, service: {}, since: "x", pid: [], label: 7, mode: "king" };
      await a.kv.put("semaphore/odd/feed", JSON.stringify({ ...odd, weight: -100 }));
      assert.ok(expectHeld(await three.tryAcquire({ weight: 2 })));
      const refusal = expectRefused(await three.tryAcquire());
      assert.match(
        refusal.why,
        /^held by a foreign client \(key semaphore\/odd\/feed\) \(token \d+\)/,
      );
      const [foreign] = (await three.explain()).holders;
      assert.deepEqual(
        [foreign?.service, foreign?.sinceMs, foreign?.label, foreign?.mode, foreign?.weight],
        [undefined, undefined, undefined, undefined, undefined],
      );
    });

    test("[SEL-29] if a holder's record has a newer format, a semaphore throws LAYOUT, while a lock counts as held", async ({
      a,
    }) => {
      await a.kv.put("semaphore/later/feed", JSON.stringify({ layout: 2, shares: 5 }));
      const semaphore = a.semaphore("later", { permits: 9 });
      await assert.rejects(semaphore.tryAcquire(), definite("LAYOUT", "semaphore later"));
      await a.kv.put("lock/later/feed", JSON.stringify({ layout: 2 }));
      expectRefused(await a.lock("later").tryAcquire());
    });

    test("[SEL-30] rewriting a record preserves its unknown fields", async ({ a, b }) => {
      const lease = await a.lock("kept").lease({ ttlMs: 60_000 });
      assert.ok(lease.ok);
      const key = `lock/kept/${lease.id}`;
      const read = async (): Promise<Record<string, unknown>> =>
        JSON.parse((await a.kv.get(key))?.value ?? "{}") as Record<string, unknown>;
      await a.kv.put(key, JSON.stringify({ ...(await read()), colour: "red" }));
      const extended = await b.lock("kept").extendLease(lease.id, 120_000);
      assert.ok(extended.ok);
      const expiresAt = extended.expiresAt.getTime();
      const record = await read();
      assert.deepEqual([record["colour"], record["expiresAt"]], ["red", expiresAt]);
      assert.deepEqual(await b.lock("kept").releaseLease(lease.id), { ok: true });
    });

    test("[SEL-31] invalid durations and names throw INVALID and store nothing", async ({ a }) => {
      for (const ms of [Number.NaN, -1, 0, Infinity, 1e300])
        await assert.rejects(
          a.lock("t").lease({ ttlMs: ms }),
          definite("INVALID", "lock t"),
          `${ms}`,
        );
      await assert.rejects(
        a.lock("t").extendLease("feed", Number.NaN),
        definite("INVALID", "lock t"),
      );
      for (const ms of [Number.NaN, -1])
        await assert.rejects(
          a.lock("t").tryAcquire({ waitMs: ms }),
          definite("INVALID", "lock t"),
          `${ms}`,
        );
      const parts = [undefined, null, "", {}, true, Number.NaN, "half \ud800"];
      for (const name of [
        "",
        [],
        "half \ud800",
        undefined,
        NaN,
        ...parts.map((each) => ["a", each]),
      ])
        assert.throws(
          () => a.lock(name as string),
          definite("INVALID", "lock"),
          JSON.stringify(name),
        );
      assert.deepEqual((await a.lock("t").explain()).holders, []);
      assert.equal(a.lock(["orders", 42]).name, "orders/42");
    });

    test("[ELE-2] watch yields new candidates, proclamations and resignations in order", async ({
      a,
      b,
    }) => {
      const stop = new AbortController();
      const seen: string[] = [];
      const events = a.election("w").watch({ signal: stop.signal });
      assert.equal((await events.next()).value?.kind, "current");
      const following = (async (): Promise<void> => {
        for await (const event of events) {
          assert.ok(event.kind !== "current");
          seen.push(`${event.kind} ${event.contender.service} ${event.contender.value}`);
          if (seen.at(-1) === "left bob 2") stop.abort();
        }
      })();
      const leadership = await b.election("w").campaign({ value: "1" });
      leadership.assertHeld();
      assert.ok(leadership.remainingMs() > 0);
      await leadership.proclaim("2");
      await leadership.resign();
      assert.throws(() => leadership.assertHeld(), definite("CANCELLED", "election w"));
      await following;
      assert.deepEqual(seen, ["joined bob 1", "changed bob 2", "left bob 2"]);
    });

    test("[ELE-3] lead() retries while the backend is unavailable, and returns when the connection closes", async ({
      open,
    }) => {
      const c = await open.client("cat");
      const away = { object: "server", what: "is unavailable", remedy: "Wait." };
      let failures = 2;
      const on = wrapped(c, (inner) => ({
        run: (procedure, args, options) =>
          procedure.name.includes("enter") && failures-- > 0
            ? Promise.reject(fail("UNAVAILABLE", { ...away, outcome: "definite" }))
            : inner.run(procedure, args, options),
      }));
      const never = new AbortController().signal;
      let led = 0;
      await election(on, "away").lead(
        async ({ signal }) => {
          led++;
          void c.close();
          await untilAborted(signal);
        },
        { signal: never },
      );
      assert.equal(led, 1);
      await assert.rejects(
        c.election("away").lead(() => {}, { signal: never }),
        { code: "CLOSED" },
      );
    });

    test("[SEL-17] q.explain finds every primitive with the given name, in its own namespace only", async ({
      a,
      b,
    }) => {
      const held = await a.lock("job").acquire();
      const permit = await a.semaphore("job", { permits: 2 }).acquire();
      const waiting = b.lock("job").acquire();
      await untilWaiting(a.lock("job"), 1);
      const found = await b.explain("job");
      assert.deepEqual(
        found.map((each) => [
          `${each.kind} ${each.name}`,
          each.holders.length,
          each.waiters.length,
        ]),
        [
          ["lock job", 1, 1],
          ["semaphore job", 1, 0],
        ],
      );
      assert.ok(found[1] !== undefined && "permits" in found[1] && found[1].permits === 2);
      assert.deepEqual(
        (await b.explain("job", { kind: "semaphore" })).map(({ kind, name }) => [kind, name]),
        [["semaphore", "job"]],
      );
      assert.deepEqual(await b.namespace("elsewhere").explain("job"), []);
      await assert.rejects(
        b.explain("job", { kind: "mutex" as never }),
        definite("INVALID", "explain job"),
      );
      for (const each of [held, permit]) await each.release();
      await (await waiting).release();
    });
  });
}
