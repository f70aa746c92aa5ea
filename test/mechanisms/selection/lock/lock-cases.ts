/**
 * Conformance tests for the lock. The same rules apply to every primitive with an exclusive holder.
 */
import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import type { Held } from "../../../../src/mechanisms/kit/holds/session-hold.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { waitForAbort } from "../../../support/shorthands.ts";
import { observed } from "../../../support/observed.ts";
import { until } from "../../../support/until.ts";
import { wrapped } from "../../../support/wrapped.ts";
import {
  definite,
  expectHeld,
  expectRefused,
  REVOKED_TTL_MS,
  revokeSession,
  untilWaiting,
  type Test,
} from "../../fixture.ts";

export function lockCases(test: Test): void {
  test("[HIS-22] a waiter's slowMs is stored with it", async ({ a, b }) => {
    const held = await a.lock("slow").acquire();
    const waiting = b.lock("slow", { slowMs: 1 }).run(() => {});
    await until(
      async () => (await a.lock("slow").explain()).trouble !== undefined,
      () => "trouble",
    );
    await held.release();
    await waiting;
  });

  test("[SEL-10] tryAcquire on a held lock is refused, and the result names the holder", async ({
    a,
    b,
  }) => {
    const held = expectHeld(await a.lock("one/a").tryAcquire());
    const refusal = expectRefused(await b.lock("one/a").tryAcquire());
    assert.equal(refusal.reason, "held");
    assert.match(refusal.holder ?? "", /^ann@/);
    assert.equal(refusal.holderToken, held.token);
    await held.release();
    const next = expectHeld(await b.lock("one/a").tryAcquire());
    assert.ok(next.token > held.token);
    await next.release();
  });

  test("[SEL-10] two acquires in the same session exclude each other", async ({ a }) => {
    const first = expectHeld(await a.lock("two").tryAcquire());
    expectRefused(await a.lock("two").tryAcquire());
    const waiting = a.lock("two").acquire();
    await untilWaiting(a.lock("two"), 1);
    await first.release();
    const second = await waiting;
    assert.ok(second.token > first.token);
    await second.release();
  });

  test("[SEL-1] two locks are independent even if one name is a path prefix of the other", async ({
    a,
    b,
  }) => {
    const outer = expectHeld(await a.lock("orders").tryAcquire());
    const inner = expectHeld(await b.lock("orders/42").tryAcquire());
    const parts = expectHeld(await b.lock(["orders/42", "x"]).tryAcquire());
    const inNamespace = expectHeld(await b.namespace("tenant").lock("orders").tryAcquire());
    for (const each of [outer, inner, parts, inNamespace]) await each.release();
  });

  test("[SEL-11] waiters acquire in arrival order, with increasing tokens", async ({ a, b }) => {
    const first = await a.lock("order").acquire();
    const served: number[] = [];
    const tokens: number[] = [];
    const waiting: Promise<void>[] = [];
    for (let at = 0; at < 8; at++) {
      waiting.push(
        (at % 2 === 0 ? a : b)
          .lock("order")
          .tryAcquire({ waitMs: 30_000 })
          .then(async (result) => {
            const held = expectHeld(result);
            served.push(at);
            tokens.push(held.token);
            await held.release();
          }),
      );
      await untilWaiting(a.lock("order"), at + 1);
    }
    await first.release();
    await Promise.all(waiting);
    assert.deepEqual(served, [0, 1, 2, 3, 4, 5, 6, 7]);
    assert.deepEqual(
      tokens,
      tokens.toSorted((x, y) => x - y),
    );
  });

  test("[SEL-26] 200 concurrent waiters acquire in arrival order", async ({ a, b }) => {
    const first = await a.lock("crowd").acquire();
    const tokens: number[] = [];
    // On etcd and PostgreSQL, 200 concurrent acquires take a long time to commit.
    const longTimeout = { timeoutMs: 150_000 };
    const waiting = Array.from({ length: 200 }, async (_, at) => {
      const held = await (at % 2 === 0 ? a : b).lock("crowd").acquire(longTimeout);
      tokens.push(held.token);
      await held.release();
    });
    await untilWaiting({ explain: () => a.lock("crowd").explain(longTimeout) }, 200);
    const late = expectRefused(await b.lock("crowd").tryAcquire(longTimeout));
    assert.match(late.why, /^held by ann@.*, 200 waiting$/);
    await first.release();
    await Promise.all(waiting);
    assert.equal(tokens.length, 200);
    assert.deepEqual(
      tokens,
      tokens.toSorted((x, y) => x - y),
    );
  });

  test("[SEL-12] after waitMs, tryAcquire returns `timeout` and leaves the queue", async ({
    a,
    b,
  }) => {
    const held = await a.lock("wait").acquire();
    const refusal = expectRefused(await b.lock("wait").tryAcquire({ waitMs: 30 }));
    assert.equal(refusal.reason, "timeout");
    assert.match(refusal.why, /^held by ann@.* \(token \d+\)/);
    assert.equal((await a.lock("wait").explain()).waiters.length, 0);
    await held.release();
  });

  test("[SEL-13] an aborted acquire throws a definite ABORTED error and leaves the queue", async ({
    a,
    b,
  }) => {
    const held = await a.lock("abort").acquire();
    const controller = new AbortController();
    const on = observed(b);
    const waiting = lock(on, "abort").acquire({ signal: controller.signal });
    // The call watches the queue once it knows that it has joined. An earlier abort is indefinite.
    await until(
      () => on.requests.includes("watch"),
      () => "the call does not wait",
    );
    const reason = new Error("enough");
    controller.abort(reason);
    await assert.rejects(waiting, {
      ...definite("ABORTED", "lock abort"),
      name: "AbortError",
      cause: reason,
    });
    await untilWaiting(a.lock("abort"), 0);
    await held.release();
    expectHeld(await b.lock("abort").tryAcquire());
  });

  test("[SEL-14] release is idempotent and aborts the holder's signal", async ({ a, b }) => {
    const held = await a.lock("release").acquire();
    const { signal } = held;
    assert.equal(signal.aborted, false);
    assert.ok(held.remainingMs() > 0);
    held.assertHeld();
    await Promise.all([held.release(), held.release(), held[Symbol.asyncDispose]()]);
    assert.ok(QuorateError.is(signal.reason, "CANCELLED"));
    assert.equal(held.remainingMs(), 0);
    assert.throws(() => held.assertHeld(), { code: "CANCELLED" });
    expectHeld(await b.lock("release").tryAcquire());
  });

  test("[SEL-15] a revoked session loses its locks, and the next call opens a new session", async ({
    b,
    open,
  }) => {
    const c = await open.client("cat", REVOKED_TTL_MS);
    const held = await c.lock("revoked").acquire();
    const { lease } = await c.commitment.session();
    await revokeSession(c);
    const next = expectHeld(await b.lock("revoked").tryAcquire());
    await waitForAbort(held.signal);
    assert.ok(
      QuorateError.is(held.signal.reason, "EXPIRED") || QuorateError.is(held.signal.reason, "LOST"),
    );
    assert.ok(next.token > held.token);
    await held.release();
    expectRefused(await b.lock("revoked").tryAcquire());
    expectHeld(await c.lock("revoked/other").tryAcquire());
    assert.notEqual((await c.commitment.session()).lease, lease);
    await next.release();
  });

  test("[SEL-16] closing a connection releases its locks and aborts their signals with SHUTDOWN", async ({
    b,
    open,
  }) => {
    const c = await open.client("cat");
    const held = await c.lock("closing").acquire();
    const { signal } = held;
    await c.close();
    assert.ok(QuorateError.is(signal.reason, "SHUTDOWN"));
    expectHeld(await b.lock("closing").tryAcquire());
    await assert.rejects(c.lock("closing").tryAcquire(), { code: "CLOSED" });
  });

  test("[SEL-4] any key directly under the lock's prefix counts as a holder or waiter, but a nested key does not", async ({
    a,
  }) => {
    const { keyspace } = a.commitment;
    await keyspace.call({ kind: "put", key: utf8("lock/foreign/x/y"), value: utf8("1") });
    const held = await a.lock("foreign").acquire();
    await held.release();
    await keyspace.call({ kind: "put", key: utf8("lock/foreign/feed"), value: utf8("") });
    const refusal = expectRefused(await a.lock("foreign").tryAcquire());
    assert.match(refusal.holder ?? "", /foreign client \(key lock\/foreign\/feed\)/);
    const waiting = a.lock("foreign").acquire();
    await untilWaiting(a.lock("foreign"), 1);
    await keyspace.call({ kind: "deleteRange", key: utf8("lock/foreign/feed") });
    await (await waiting).release();
  });

  test("[SEL-5] with etcdName, the lock's name is its key prefix", async ({ a }) => {
    const held = await a.lock("shared", { etcdName: true }).acquire();
    const { lease } = await a.commitment.session();
    const { kvs } = await a.commitment.keyspace.call({
      kind: "range",
      key: utf8("shared/"),
      end: utf8("shared0"),
    });
    assert.equal(kvs.length, 1);
    assert.ok(kvs[0]?.key.startsWith(`shared/${lease.toString(16)}`));
    assert.equal(kvs[0]?.lease, lease);
    assert.equal(kvs[0]?.createRevision, held.token);
    await held.release();
  });

  test("[SEL-17] explain lists the holder, and each waiter with its position and reason", async ({
    a,
    b,
  }) => {
    const held = await a.lock("explain", { label: "nightly" }).acquire();
    const waiting = b.lock("explain").acquire();
    await untilWaiting(a.lock("explain"), 1);
    const { holders, waiters } = await b.lock("explain").explain();
    assert.equal(holders.length, 1);
    assert.equal(holders[0]?.service, "ann");
    assert.equal(holders[0]?.label, "nightly");
    assert.equal(holders[0]?.token, held.token);
    assert.equal(waiters[0]?.service, "bob");
    assert.equal(waiters[0]?.position, 1);
    assert.match(waiters[0]?.why ?? "", /^behind ann@/);
    await held.release();
    await (await waiting).release();
  });

  test("[SEL-18] tryRun() is refused while the lock is held, and releases the lock even if the callback throws", async ({
    a,
    b,
  }) => {
    const ran = await a.lock("run").tryRun(async ({ token, signal }) => {
      assert.equal(signal.aborted, false);
      const refusal = await b.lock("run").tryRun(() => assert.fail("both ran"));
      assert.equal(refusal.ok, false);
      return token;
    });
    assert.ok(ran.ok && ran.value === ran.token);
    await assert.rejects(
      a.lock("run").tryRun(() => {
        throw new Error("mine");
      }),
      /^Error: mine$/,
    );
    expectHeld(await b.lock("run").tryAcquire());
  });

  test("[SEL-19] a lock taken with lease() outlives its session and stays held until it expires or is released by id", async ({
    a,
    b,
    open,
  }) => {
    const c = await open.client("cat");
    const lease = await c.lock("lease").lease({ ttlMs: 60_000 });
    assert.ok(lease.ok);
    await c.close();
    assert.match(expectRefused(await b.lock("lease").tryAcquire()).holder ?? "", /^cat@/);
    const extended = await b.lock("lease").extendLease(lease.id, 120_000);
    assert.ok(extended.ok && extended.expiresAt.getTime() > lease.expiresAt.getTime());
    assert.deepEqual((await b.lock("lease").explain()).holders[0]?.expiresAt, extended.expiresAt);
    assert.equal((await b.lock("lease").explain()).holders[0]?.leaseId, lease.id);
    assert.deepEqual(await b.lock("lease").releaseLease(lease.id), { ok: true });
    const again = await b.lock("lease").releaseLease(lease.id);
    assert.equal(again.ok || again.reason, "not-found");
    const short = await a.lock("lease").lease({ ttlMs: 150 });
    assert.ok(short.ok);
    const next = expectHeld(await b.lock("lease").tryAcquire({ waitMs: 20_000 }));
    assert.ok(next.token > short.token);
    for (const { id } of [lease, short]) {
      const ended = await b.lock("lease").extendLease(id, 1_000);
      assert.equal(ended.ok || ended.reason, "not-found");
    }
    await next.release();
  });

  test("[SEL-20] watch yields the current queue, then every change in order", async ({ a, b }) => {
    const held = await a.lock("watched").acquire();
    const stop = new AbortController();
    const seen: string[] = [];
    for await (const event of a.lock("watched").watch({ signal: stop.signal })) {
      if (event.kind === "current") {
        seen.push(`current ${event.contenders.map(({ key }) => key).join()}`);
        await held.release();
        await b.lock("watched").run(() => {});
      } else seen.push(`${event.kind} ${event.contender.service}`);
      if (seen.at(-1) === "left bob") stop.abort();
    }
    assert.deepEqual(seen, [`current ${held.key}`, "left ann", "joined bob", "left bob"]);
    assert.equal((await a.lock("watched").watch({ signal: stop.signal }).next()).done, true);
  });

  test("[SEL-37] waiters take over in turn without reading the queue again", async ({ a }) => {
    const on = observed(a);
    const first = await lock(on, "wake").acquire();
    const waiting: Promise<Held>[] = [];
    for (let at = 0; at < 6; at++) {
      waiting.push(lock(on, "wake").acquire());
      await untilWaiting(a.lock("wake"), at + 1);
    }
    let held: Held = first;
    for (const each of waiting) {
      await held.release();
      held = await each;
    }
    assert.ok(!on.requests.includes("check"), on.requests.join(" "));
    await held.release();
  });

  test("[SEL-25] a failed release is retried until it succeeds", async ({ a, b }) => {
    let failures = 2;
    const failing = wrapped(a, (inner) => ({
      run: (procedure, args, options) =>
        procedure.name.includes("leave") && failures-- > 0
          ? Promise.reject(new Error("cut"))
          : inner.run(procedure, args, options),
    }));
    const held = await lock(failing, "again").acquire();
    await held.release();
    assert.equal(failures, 1);
    await expectHeld(await b.lock("again").tryAcquire({ waitMs: 20_000 })).release();
  });
}
