/** Conformance cases for leases: holds with an id and a deadline. */
import assert from "node:assert/strict";
import { fail } from "../../../../src/base/errors.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import type { LockLease, NotHeld } from "../../../../src/sdk/index.ts";
import { keysOf, reasonOf } from "../../../support/shorthands.ts";
import {
  intercept,
  REVOKED_TTL_MS,
  revokeSession,
  type Test,
  untilWaiting,
} from "../../fixture.ts";

const LONG = { ttlMs: 60_000 };
const PATIENT = { ...LONG, waitMs: 60_000 };

function expectLease(result: LockLease | NotHeld): LockLease {
  return result.ok ? result : assert.fail(result.why);
}

export function leaseCases(test: Test): void {
  test("[LEA-1] leases and sessions are served in one queue, in arrival order", async ({
    a,
    b,
  }) => {
    const [ann, bob] = [a.lock("fair"), b.lock("fair")];
    const first = await ann.acquire();
    const second = bob.lease(PATIENT);
    await untilWaiting(ann, 1);
    const third = ann.acquire();
    await untilWaiting(ann, 2);
    const fourth = bob.lease(PATIENT);
    await untilWaiting(ann, 3);
    const refused = await ann.lease(LONG);
    assert.ok(!refused.ok && refused.holder?.startsWith("ann@"));
    assert.deepEqual([refused.reason, refused.holderToken], ["held", first.token]);
    assert.equal(reasonOf(await ann.lease({ ...LONG, waitMs: 20 })), "timeout");
    await first.release();
    const lease = expectLease(await second);
    const { holders, waiting } = await ann.explain();
    assert.deepEqual([holders[0]?.leaseId, holders[0]?.token, waiting], [lease.id, lease.token, 2]);
    assert.deepEqual(await ann.releaseLease(lease.id), { ok: true });
    const held = await third;
    await held.release();
    await using last = expectLease(await fourth);
    assert.ok(first.token < lease.token && lease.token < held.token && held.token < last.token);
  });

  test("[LEA-1] a lease that gets a lock by hand-over keeps its place and its token", async ({
    a,
    b,
  }) => {
    const held = await a.lock("handed").acquire();
    const waiting = b.lock("handed").lease(PATIENT);
    await untilWaiting(a.lock("handed"), 1);
    const younger = a.lock("handed").acquire();
    await untilWaiting(a.lock("handed"), 2);
    assert.ok((await held.handover()).ok);
    const lease = expectLease(await waiting);
    assert.equal((await a.lock("handed").explain()).holders[0]?.token, lease.token);
    await a.lock("handed").releaseLease(lease.id);
    await using next = await younger;
    assert.ok(next.token > lease.token);
  });

  test("[LEA-2] the time of a lease begins when it is granted, and it then outlives the session", async ({
    a,
    open,
  }) => {
    const c = await open.client("cat");
    const first = expectLease(await a.lock("late").lease(LONG));
    const waiting = c.lock("late").lease(PATIENT);
    await untilWaiting(a.lock("late"), 1);
    const end = await a.lock("late").extendLease(first.id, 50);
    assert.ok(end.ok);
    const lease = expectLease(await waiting);
    assert.ok(lease.expiresAt.getTime() >= end.expiresAt.getTime() + LONG.ttlMs);
    await c.close();
    assert.equal((await a.lock("late").explain()).holders[0]?.leaseId, lease.id);
    assert.ok((await a.lock("late").extendLease(lease.id, 1)).ok);
    await (await a.lock("late").acquire()).release();
  });

  test("[LEA-3] a waiting lease leaves the queue when it aborts, and when its session ends", async ({
    a,
    b,
    open,
  }) => {
    const held = await a.lock("gone-lease").acquire();
    const abort = new AbortController();
    const aborted = b.lock("gone-lease").lease({ ...PATIENT, signal: abort.signal });
    await untilWaiting(a.lock("gone-lease"), 1);
    abort.abort();
    await assert.rejects(aborted, { code: "ABORTED" });
    await untilWaiting(a.lock("gone-lease"), 0);

    const c = await open.client("cat", REVOKED_TTL_MS);
    const orphan = assert.rejects(c.lock("gone-lease").lease(PATIENT));
    await untilWaiting(a.lock("gone-lease"), 1);
    const next = b.lock("gone-lease").lease(PATIENT);
    await untilWaiting(a.lock("gone-lease"), 2);
    await revokeSession(c);
    await held.release();
    await using _ = expectLease(await next);
    await Promise.all([orphan, c.close()]);
  });

  for (const verb of ["enter", "detach"]) {
    const lose = (): never => {
      throw fail("ABORTED", {
        object: "test",
        what: "lost the reply",
        remedy: "",
        outcome: "indefinite",
      });
    };
    for (const [how, interrupt] of [
      ["leaves", (abort: AbortController) => abort.abort()],
      ["loses the reply", lose],
    ] as const)
      test(`[LEA-4] a lease is released if its caller ${how} just after ${verb} granted it`, async ({
        a,
        b,
      }) => {
        const name = `left/${verb}/${how}`;
        const held = verb === "detach" ? await a.lock(name).acquire() : undefined;
        const abort = new AbortController();
        const leaving = lock(
          intercept(b, verb, () => interrupt(abort)),
          name,
        );
        const rejected = assert.rejects(leaving.lease({ ...PATIENT, signal: abort.signal }), {
          code: "ABORTED",
        });
        if (held !== undefined) await untilWaiting(a.lock(name), 1);
        await held?.release();
        await rejected;
        await using next = await a.lock(name).tryAcquire({ waitMs: 20_000 });
        assert.ok(next.ok);
      });
  }

  test("[LEA-5] read leases share a read/write lock, and a write lease waits for them", async ({
    a,
    b,
  }) => {
    const [ann, bob] = [a.rwlock("pages"), b.rwlock("pages")];
    const read = { ...LONG, mode: "read" } as const;
    const readers = [expectLease(await ann.lease(read)), expectLease(await bob.lease(read))];
    const writer = bob.lease(PATIENT);
    await untilWaiting(ann, 1);
    assert.equal(reasonOf(await ann.lease(read)), "held");
    assert.match(
      (await ann.explain()).summary,
      /^read by ann@.* and 1 other for \d+ s; 1 waiting$/,
    );
    for (const { id } of readers) await ann.releaseLease(id);
    await using _ = expectLease(await writer);
    assert.equal((await ann.explain()).holders[0]?.mode, "write");
  });

  test("[LEA-5] leases take permits by weight, and the last one to end leaves no key", async ({
    a,
    b,
  }) => {
    const three = a.semaphore("pool", { permits: 3 });
    const heavy = expectLease(await three.lease({ ...LONG, weight: 2 }));
    assert.equal(reasonOf(await three.lease({ ...LONG, weight: 2 })), "held");
    const more = expectLease(
      await b.semaphore("pool", { permits: 4 }).lease({ ...LONG, weight: 2 }),
    );
    assert.match((await three.explain()).summary, /\(4 of 4 permits\)$/);
    await three.releaseLease(heavy.id);
    await three.releaseLease(more.id);
    assert.deepEqual(await keysOf(a, "semaphore/pool/"), []);
    expectLease(await three.lease({ ttlMs: 1 }));
    while ((await three.explain()).holding > 0) await new Promise(setImmediate);
    assert.deepEqual(await keysOf(a, "semaphore/pool/"), []);
  });

  test("[LEA-5] a leased leader publishes its value, and a candidate follows it", async ({
    a,
    b,
  }) => {
    const [ann, bob] = [a.election("chair"), b.election("chair")];
    const first = expectLease(await ann.lease({ ...LONG, value: "10.0.0.1" }));
    const next = bob.lease({ ...PATIENT, value: "10.0.0.2" });
    await untilWaiting(ann, 1);
    assert.equal((await bob.leader())?.value, "10.0.0.1");
    await ann.releaseLease(first.id);
    await using second = expectLease(await next);
    const leader = await ann.leader();
    assert.deepEqual([leader?.value, leader?.token], ["10.0.0.2", second.token]);
    await assert.rejects(a.election("chair", { etcdName: true }).lease(LONG), { code: "INVALID" });
  });
}
