/** Conformance tests for priorities, revocation and handover. */
import assert from "node:assert/strict";
import { cancelHandOver } from "../../../../src/mechanisms/selection/contention/grant-procedures.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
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
  onVariant("priorities and handover", variant, (test) => {
    test("[GNT-1] [GNT-2] waiters acquire by priority, then in arrival order, with increasing tokens", async ({
      a,
      b,
    }) => {
      const first = await a.lock("rank").acquire();
      const served: number[] = [];
      const tokens: number[] = [first.token];
      const waiting: Promise<void>[] = [];
      for (const [at, priority] of [0, 0, 5, 1, 5].entries()) {
        const q = at % 2 === 0 ? a : b;
        const acquiring =
          priority === 0 ? q.lock("rank").acquire() : q.lock("rank").acquire({ priority });
        waiting.push(
          acquiring.then(async (held) => {
            served.push(at);
            tokens.push(held.token);
            await held.release();
          }),
        );
        await untilWaiting(a.lock("rank"), at + 1);
      }
      const { holders, waiters } = await b.lock("rank").explain();
      assert.equal(
        holders[0]?.token,
        first.token,
        "the holder keeps its token when priorities come into use",
      );
      assert.deepEqual(
        waiters.map(({ position }) => position),
        [1, 2, 3, 4, 5],
      );
      assert.match(waiters[0]?.why ?? "", /^behind ann@/);
      const refusal = expectRefused(await b.lock("rank").tryAcquire());
      assert.equal(refusal.holderToken, first.token);
      await first.release();
      await Promise.all(waiting);
      assert.deepEqual(served, [2, 4, 3, 0, 1]);
      assert.deepEqual(
        tokens,
        [...new Set(tokens)].toSorted((x, y) => x - y),
      );
      assert.deepEqual(await keysOf(a, "lock/rank/"), []);
      const plain = await b.lock("rank").acquire();
      assert.ok(plain.token > (tokens.at(-1) ?? 0));
      await plain.release();
    });

    test("[GNT-3] when the holder dies, the lock skips a high-priority waiter that has timed out", async ({
      a,
      b,
      open,
    }) => {
      const c = await open.client("cat");
      await c.lock("dies").acquire({ priority: 1 });
      const low = a.lock("dies").acquire();
      await untilWaiting(a.lock("dies"), 1);
      const high = b.lock("dies").tryAcquire({ waitMs: 50, priority: 9 });
      const refusal = expectRefused(await high);
      assert.match(refusal.holder ?? "", /^cat@/);
      await revokeSession(c);
      await (await low).release();
      assert.deepEqual(await keysOf(a, "lock/dies/"), []);
      await c.close();
    });

    test("[GNT-6] revoke aborts the signal of a revocable holder, which keeps the lock until it releases", async ({
      a,
      b,
    }) => {
      const free = await b.lock("asked").revoke({ reason: "x" });
      assert.deepEqual([free.ok, !free.ok && free.reason], [false, "free"]);
      const irrevocable = await a.lock("asked").acquire();
      const refusal = await b.lock("asked").revoke({ reason: "x" });
      assert.ok(!refusal.ok);
      assert.equal(refusal.reason, "not-revocable");
      assert.match(refusal.why, /^ann@.* did not acquire it as revocable$/);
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

    test("[GNT-7] handover passes the lock directly to a named waiter, or else to the next waiter", async ({
      a,
      b,
      open,
    }) => {
      const c = await open.client("cat");
      let held = await a.lock("hand").acquire();
      const nobody = await held.handover({ waitMs: 20 });
      assert.deepEqual([nobody.ok, !nobody.ok && nobody.reason], [false, "nobody"]);
      const second = b.lock("hand").acquire();
      await untilWaiting(a.lock("hand"), 1);
      const third = b.lock("hand", { label: "backup" }).acquire();
      await untilWaiting(a.lock("hand"), 2);
      const fourth = c.lock("hand").acquire();
      await untilWaiting(a.lock("hand"), 3);
      const unknown = await held.handover({ to: "dora" });
      assert.equal(unknown.ok, false);
      assert.equal(held.signal.aborted, false);
      const { signal } = held;
      const given = await held.handover({ to: `cat@${c.commitment.identity.host}` });
      assert.match(given.ok ? given.to : "", /^cat@/);
      assert.ok(QuorateError.is(signal.reason, "CANCELLED"));
      assert.throws(() => held.assertHeld(), { code: "CANCELLED" });
      const tokens = [held.token];
      held = await fourth;
      tokens.push(held.token);
      assert.equal((await held.handover({ to: "backup" })).ok, true);
      held = await third;
      tokens.push(held.token);
      assert.equal((await held.handover()).ok, true);
      held = await second;
      tokens.push(held.token);
      await held.release();
      assert.deepEqual(
        tokens,
        [...new Set(tokens)].toSorted((x, y) => x - y),
      );
      assert.deepEqual(await keysOf(a, "lock/hand/"), []);
      await c.close();
    });

    test("[GNT-7] cancelling a handover that got no reply tells whether the lock is still held", async ({
      a,
    }) => {
      const { keyspace } = a.commitment;
      const held = await a.lock("in-doubt").acquire();
      const { kvs } = await keyspace.call({ kind: "range", key: utf8(held.key) });
      const args = { key: held.key, created: kvs[0]?.createRevision ?? 0, number: 1 };
      assert.equal((await keyspace.run(cancelHandOver, args)).result.owns, true);
      await held.release();
      assert.equal((await keyspace.run(cancelHandOver, args)).result.owns, false);
    });

    test("[GNT-7] a revoked holder waits for a successor without polling, then hands over", async ({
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

    test("[GNT-7] aborting a pending handover throws ABORTED, and the holder keeps the lock", async ({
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

    test("[GNT-6] if a revoked lock is then lost, assertHeld reports the loss with the name and token", async ({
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

    test("[SEL-27] if the callback stops because of revoke(), tryRun() returns `lost` and run() throws REVOKED", async ({
      a,
      b,
    }) => {
      const work = async ({ signal }: { readonly signal: AbortSignal }): Promise<never> => {
        await b.lock("work").revoke({ reason: "deploy" });
        throw await waitForAbort(signal);
      };
      const ran = await a.lock("work").tryRun(work, { revocable: true });
      assert.ok(!ran.ok && ran.reason === "lost", JSON.stringify(ran));
      assert.match(ran.why, /^REVOKED .*lock work/);
      await assert.rejects(a.lock("work").run(work, { revocable: true }), { code: "REVOKED" });
      await expectHeld(await b.lock("work").tryAcquire()).release();
    });

    test("[SEL-28] [SEL-30] invalid fields in a third-party record are preserved and do not break revoke() or priorities", async ({
      a,
      b,
    }) => {
      const put = (key: string, value: unknown) => a.kv.put(key, JSON.stringify(value));
      const odd = { layout: 1, service: "x", priority: "9", weight: -5, revoked: 1 };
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
      const waiting = b.lock("odd").acquire({ priority: 1 });
      await untilWaiting(a.lock("odd"), 1);
      await a.kv.delete("lock/odd/feed");
      await (await waiting).release();
      // The `grant` key names the lock's holder. If the key's value is malformed or in a newer
      // format, the client must throw.
      for (const grant of [{ layout: 2 }, { layout: 1, key: 7 }, "x"]) {
        await put("lock/newer/policy/grant", grant);
        await assert.rejects(a.lock("newer").tryAcquire(), definite("LAYOUT", "lock newer"));
      }
      await put("semaphore/newer/policy/permits", { layout: 2, shares: 5 });
      const semaphore = a.semaphore("newer", { permits: 3 });
      await assert.rejects(semaphore.tryAcquire(), { code: "LAYOUT" });
    });

    test("[GNT-8] an election picks the candidate with the highest priority, and the leader can hand over", async ({
      a,
      b,
      open,
    }) => {
      const c = await open.client("cat");
      const first = await a.election("ranked").campaign({ value: "1" });
      const low = b.election("ranked").campaign({ value: "2" });
      await untilWaiting(a.election("ranked"), 1);
      const high = c.election("ranked").campaign({ value: "3", priority: 2 });
      await untilWaiting(a.election("ranked"), 2);
      assert.equal((await b.election("ranked").leader())?.token, first.token);
      await first.resign();
      const second = await high;
      assert.equal((await b.election("ranked").leader())?.token, second.token);
      await second.proclaim("4");
      assert.equal((await b.election("ranked").leader())?.value, "4");
      assert.equal((await second.handover()).ok, true);
      assert.ok(QuorateError.is(await waitForAbort(second.signal), "CANCELLED"));
      const third = await low;
      assert.ok(first.token < second.token && second.token < third.token);
      await third.resign();
      await c.close();
    });

    test("[GNT-9] priority and handover cannot be combined with etcdName or with q.locks", async ({
      a,
      b,
    }) => {
      const shared = a.lock("raw", { etcdName: true });
      for (const claim of [{ priority: 1 }, { revocable: true }])
        await assert.rejects(shared.tryAcquire(claim), { code: "INVALID" });
      const held = await shared.acquire();
      await assert.rejects(held.handover(), { code: "INVALID" });
      await held.release();
      const ranked = await a.lock("many/1").acquire({ priority: 1 });
      await assert.rejects(b.locks(["many/1", "many/2"]).tryAcquire(), { code: "INVALID" });
      await ranked.release();
      const single = await a.lock("many/1").acquire();
      const both = b.locks(["many/1", "many/2"]).acquire();
      await untilWaiting(a.lock("many/1"), 1);
      await assert.rejects(a.lock("many/1").acquire({ priority: 1 }), { code: "INVALID" });
      await assert.rejects(single.handover(), { code: "INVALID" });
      await single.release();
      await (await both).release();
    });

    test("[GNT-10] each of 100 waiters on a lock with priorities acquires it exactly once", async ({
      a,
      b,
    }) => {
      const first = await a.lock("crowd").acquire({ priority: 1 });
      const tokens: number[] = [];
      const waiting = Array.from({ length: 100 }, async (_, at) => {
        const held = await (at % 2 === 0 ? a : b).lock("crowd").acquire();
        tokens.push(held.token);
        await held.release();
      });
      await untilWaiting(a.lock("crowd"), 100);
      await first.release();
      await Promise.all(waiting);
      assert.equal(new Set(tokens).size, 100);
      assert.deepEqual(
        tokens,
        tokens.toSorted((x, y) => x - y),
      );
      assert.deepEqual(await keysOf(a, "lock/crowd/"), []);
    });

    test("[DLK-1] a deadlock that involves a lock with priorities is detected", async ({ a }) => {
      const x = await a.lock("gc/x").acquire({ priority: 1 });
      const y = await a.lock("gc/y").acquire();
      const waiting = a.lock("gc/x").acquire({ within: y, priority: 2 });
      await untilWaiting(a.lock("gc/x"), 1);
      await assert.rejects(a.lock("gc/y").acquire({ within: x }), { code: "DEADLOCK" });
      await x.release();
      await (await waiting).release();
      await y.release();
    });
  });
}
