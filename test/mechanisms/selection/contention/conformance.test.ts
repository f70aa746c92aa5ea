/** Conformance tests for revocation, handover and batches. */
import assert from "node:assert/strict";
import { QuorateError } from "../../../../src/base/errors.ts";
import { stamp } from "../../../../src/mechanisms/selection/contention/procedures.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { keysOf, waitForAbort } from "../../../support/shorthands.ts";
import { observed } from "../../../support/observed.ts";
import { variants } from "../../../conformance/variants.ts";
import {
  definite,
  expectHeld,
  expectRefused,
  onVariant,
  REVOKED_TTL_MS,
  revokeSession,
  untilWaiting,
} from "../../fixture.ts";

for (const variant of variants) {
  onVariant("revocation and handover", variant, (test) => {
    test("[SEL-38] revoke aborts the signal of a revocable holder, which keeps the lock until it releases", async ({
      a,
      b,
    }) => {
      const free = await b.lock("asked").revoke({ reason: "x" });
      assert.deepEqual([free.ok, !free.ok && free.reason], [false, "free"]);
      const irrevocable = await a.lock("asked").acquire();
      const refusal = await b.lock("asked").revoke({ reason: "x" });
      assert.ok(!refusal.ok);
      assert.equal(refusal.reason, "not-revocable");
      assert.match(refusal.why, /^ann@.* did not acquire it as revocable: restart that process/);
      for (const [ifToken, reason] of [
        [0, "changed"],
        [irrevocable.token, "not-revocable"],
      ] as const) {
        const reply = await b.lock("asked").revoke({ reason: "x", ifToken });
        assert.equal(reply.ok || reply.reason, reason);
      }
      assert.equal(irrevocable.signal.aborted, false);
      await irrevocable.release();
      const held = await a.lock("asked").acquire({ revocable: true });
      const asked = await b.lock("asked").revoke({ reason: "deploy" });
      assert.match(asked.ok ? asked.holder : "", /^ann@/);
      const reason = await waitForAbort(held.signal);
      assert.ok(QuorateError.is(reason, "REVOKED"));
      assert.match(reason.message, /bob@.*deploy/);
      held.assertHeld();
      expectRefused(await b.lock("asked").tryAcquire());
      await held.release();
      assert.throws(() => held.assertHeld());
      await expectHeld(await b.lock("asked").tryAcquire()).release();
    });

    test("[SEL-39] handover keeps a lock that has no waiter, and else releases it to the oldest waiter", async ({
      a,
      b,
    }) => {
      const first = await a.lock("hand").acquire();
      const nobody = await first.handover({ waitMs: 20 });
      assert.deepEqual([nobody.ok, !nobody.ok && nobody.reason], [false, "nobody"]);
      assert.equal(first.signal.aborted, false);
      const older = b.lock("hand").acquire();
      await untilWaiting(a.lock("hand"), 1);
      const younger = a.lock("hand").acquire();
      await untilWaiting(a.lock("hand"), 2);
      const given = await first.handover();
      assert.match(given.ok ? given.to : "", /^bob@/);
      assert.ok(QuorateError.is(first.signal.reason, "CANCELLED"));
      await assert.rejects(first.handover(), { code: "CANCELLED" });
      const second = await older;
      assert.equal((await second.handover()).ok, true);
      const third = await younger;
      assert.ok(first.token < second.token && second.token < third.token);
      await third.release();
      assert.deepEqual(await keysOf(a, "lock/hand/"), []);
    });

    test("[SEL-39] handover throws LOST if the holder's key was deleted", async ({ a }) => {
      await using held = await a.lock("deleted").acquire();
      await a.kv.delete(held.key);
      await assert.rejects(held.handover(), definite("LOST", "lock deleted"));
      assert.equal(held.remainingMs(), 0);
      assert.ok(QuorateError.is(held.signal.reason, "LOST"));
    });

    test("[SEL-39] a revoked holder waits for a successor without polling, then hands over", async ({
      a,
      b,
    }) => {
      const on = observed(a);
      const held = await lock(on, "give").acquire({ revocable: true });
      const reason = waitForAbort(held.signal);
      await b.lock("give").revoke({ reason: "deploy" });
      assert.ok(QuorateError.is(await reason, "REVOKED"));
      held.assertHeld();
      on.requests.length = 0;
      const nobody = await held.handover({ waitMs: 200 });
      assert.equal(nobody.ok, false);
      const sent = on.requests.filter((each) => each !== "watch");
      assert.ok(sent.length <= 3, sent.join(" "));
      const handing = held.handover({ waitMs: 20_000 });
      const next = await b.lock("give").acquire();
      assert.equal((await handing).ok, true);
      assert.throws(() => held.assertHeld(), { code: "CANCELLED" });
      assert.ok(next.token > held.token);
      await next.release();
    });

    test("[SEL-39] aborting a pending handover throws ABORTED, and the holder keeps the lock", async ({
      a,
    }) => {
      const held = await a.lock("stays").acquire();
      const stop = new AbortController();
      const handing = held.handover({ waitMs: Infinity, signal: stop.signal });
      setImmediate(() => stop.abort());
      await assert.rejects(handing, { code: "ABORTED" });
      held.assertHeld();
      await assert.rejects(held.handover({ waitMs: Number.NaN }), { code: "INVALID" });
      await held.release();
    });

    test("[SEL-38] if a revoked lock is then lost, assertHeld reports the loss with the name and token", async ({
      a,
      open,
    }) => {
      const c = await open.client("cat", REVOKED_TTL_MS);
      const held = await c.lock("both").acquire({ revocable: true });
      await a.lock("both").revoke({ reason: "deploy" });
      assert.ok(QuorateError.is(await waitForAbort(held.signal), "REVOKED"));
      const { signal } = await c.commitment.session();
      await revokeSession(c);
      await waitForAbort(signal);
      assert.throws(
        () => held.assertHeld(),
        (error: unknown) => {
          assert.ok(QuorateError.is(error, "LOST") || QuorateError.is(error, "EXPIRED"));
          assert.equal(error.object, "lock both");
          assert.match(error.message, new RegExp(`its token was ${held.token}`));
          return true;
        },
      );
      await c.close();
    });

    test("[SEL-27] if the callback stops because of revoke(), tryRun() and run() throw REVOKED", async ({
      a,
      b,
    }) => {
      const work = async ({ signal }: { readonly signal: AbortSignal }): Promise<never> => {
        await b.lock("work").revoke({ reason: "deploy" });
        throw await waitForAbort(signal);
      };
      const revoked = { code: "REVOKED", outcome: "indefinite", object: "lock work" };
      await assert.rejects(a.lock("work").tryRun(work, { revocable: true }), revoked);
      await assert.rejects(a.lock("work").run(work, { revocable: true }), { code: "REVOKED" });
      await expectHeld(await b.lock("work").tryAcquire()).release();
    });

    test("[SEL-28] [SEL-29] [SEL-30] invalid fields in a third-party record are preserved and do not break revoke()", async ({
      a,
      b,
    }) => {
      const put = (key: string, value: unknown) => a.kv.put(key, JSON.stringify(value));
      const odd = { layout: 1, service: "x", since: "9", weight: -5, revoked: 1 };
      await put("lock/odd/feed", { ...odd, with: [7, ""], revocable: true, colour: "red" });
      assert.equal((await b.lock("odd").revoke({ reason: "deploy" })).ok, true);
      const by = `bob@${b.commitment.identity.host}`;
      assert.deepEqual(JSON.parse((await a.kv.get("lock/odd/feed"))?.value ?? "null"), {
        ...odd,
        with: [7, ""],
        revocable: true,
        colour: "red",
        revoked: { reason: "deploy", by },
      });
      const waiting = b.lock("odd").acquire();
      await untilWaiting(a.lock("odd"), 1);
      await a.kv.delete("lock/odd/feed");
      await (await waiting).release();
      await put("semaphore/newer/policy/permits", { layout: 2, shares: 5 });
      const semaphore = a.semaphore("newer", { permits: 3 });
      await assert.rejects(semaphore.tryAcquire(), { code: "LAYOUT" });
    });

    test("[SEL-45] recording the start of a hold keeps its token and its session", async ({
      a,
      open,
    }) => {
      const c = await open.client("cat");
      const { key, token } = await c.lock("stamped").acquire();
      const created = (await a.kv.get(key))?.revision ?? 0;
      const { keyspace, prefix } = c.commitment;
      await keyspace.run(stamp, { key, created, heldMs: 3_600_000 }, { prefix });
      await keyspace.run(stamp, { key, created: created + 1, heldMs: 0 }, { prefix });
      const [holder] = (await a.lock("stamped").explain()).holders;
      assert.deepEqual([holder?.token, (holder?.sinceMs ?? 0) > 3_000_000], [token, true]);
      await c.close();
      assert.deepEqual(await keysOf(a, "lock/stamped/"), []);
    });

    test("[SEL-46] 150 locks are taken and released at once, beside one that is held", async ({
      a,
      b,
    }) => {
      const taken = await b.lock("many-7").acquire();
      const names = Array.from({ length: 151 }, (_, at) => `many-${at}`);
      const results = await Promise.all(names.map((name) => a.lock(name).tryAcquire()));
      assert.deepEqual(
        results.flatMap(({ ok }, at) => (ok ? [] : at)),
        [7],
      );
      const holds = results.filter((each) => each.ok);
      await Promise.all([taken, ...holds].map((held) => held.release()));
      const tokens = await Promise.all(names.map((name) => b.lock(name).run(({ token }) => token)));
      assert.ok(holds.every(({ token }) => token < Math.min(...tokens)));
    });

    test("[SEL-39] a leader hands over to a candidate that joins later", async ({ a, b }) => {
      const first = await a.election("handed").campaign({ value: "1" });
      const handing = first.handover({ waitMs: 20_000 });
      await using second = await b.election("handed").campaign({ value: "2" });
      assert.equal((await handing).ok, true);
      assert.ok(QuorateError.is(first.signal.reason, "CANCELLED"));
      assert.ok(first.token < second.token);
      assert.equal((await a.election("handed").leader())?.value, "2");
    });

    test("[SEL-38] [SEL-40] a lock with etcdName can be handed over, but is not revocable", async ({
      a,
    }) => {
      const shared = a.lock("raw", { etcdName: true });
      await assert.rejects(shared.tryAcquire({ revocable: true }), { code: "INVALID" });
      const held = await shared.acquire();
      const next = shared.acquire();
      assert.equal((await held.handover({ waitMs: 20_000 })).ok, true);
      await (await next).release();
    });

    test("[SEL-40] a lock can be handed over to a q.locks call", async ({ a, b }) => {
      const single = await a.lock("many/1").acquire();
      const both = b.locks(["many/1", "many/2"]).acquire();
      assert.equal((await single.handover({ waitMs: 20_000 })).ok, true);
      await (await both).release();
    });

    test("[SEL-40] q.locks takes a name whose holder died after a handover and a revocation", async ({
      a,
      b,
      open,
    }) => {
      const c = await open.client("cat");
      const first = await a.lock("dies").acquire();
      const next = c.lock("dies").acquire({ revocable: true });
      assert.equal((await first.handover({ waitMs: 20_000 })).ok, true);
      const { token } = await next;
      assert.equal((await a.lock("dies").revoke({ reason: "deploy" })).ok, true);
      await revokeSession(c);
      const both = expectHeld(await b.locks(["dies", "other"]).tryAcquire());
      assert.ok(both.token > token);
      await both.release();
      assert.deepEqual(await keysOf(a, "lock/dies/"), []);
      await c.close();
    });

    test("[SEL-40] no option overrides arrival order", async ({ a }) => {
      await using held = await a.lock("order").acquire();
      const urgent = { priority: 1, signal: held.signal };
      const refusal = { code: "INVALID", message: /priority/ };
      await assert.rejects(a.lock("order").tryAcquire(urgent), refusal);
      await assert.rejects(a.election("order").campaign(urgent), refusal);
      await assert.rejects(
        a.election("order").lead(() => {}, urgent),
        refusal,
      );
      const named = { to: "bob", waitMs: 0 };
      await assert.rejects(held.handover(named), { code: "INVALID" });
    });
  });
}
