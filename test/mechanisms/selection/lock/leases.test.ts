/** Tests leases on a slow or failing connection, under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import { sleep } from "../../../../src/base/ports/clock.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { reasonOf } from "../../../support/shorthands.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const LONG = { ttlMs: 600_000 };

/**
 * Delays each run of `verb` by `ms`, and its reply too. Like a request on the network, the run
 * reaches `backend` even after an abort or `close()`.
 */
function delaying(q: OnCommitment, verb: string, ms: number, backend = q): OnCommitment {
  const { clock } = q.commitment;
  return wrapped(q, (inner) => ({
    run: async (procedure, args, options) => {
      if (!procedure.name.includes(`/${verb}@`)) return await inner.run(procedure, args, options);
      const { signal, timeoutMs = 10_000, prefix } = options ?? {};
      const reply = sleep(clock, ms).then(() =>
        backend.commitment.keyspace.run(procedure, args, { prefix }),
      );
      reply.catch(() => {});
      await sleep(clock, Math.min(2 * ms, timeoutMs), signal);
      if (signal?.aborted !== true && timeoutMs >= 2 * ms) return await reply;
      const given = { object: "network", what: "got no reply", remedy: "" };
      throw fail(signal?.aborted ? "ABORTED" : "TIMEOUT", { ...given, outcome: "indefinite" });
    },
  }));
}

for (const verb of ["enter", "detach"])
  for (const how of ["closes", "aborts and closes"])
    test(`[LEA-4] no lease remains if its caller ${how} while ${verb} is in flight`, async () => {
      await using world = await virtual();
      const { clock } = world;
      const { q } = await world.another("leaving");
      const held = verb === "detach" ? await world.q.lock("x").acquire() : undefined;
      const stop = new AbortController();
      const options = { ...LONG, waitMs: 60_000, signal: stop.signal };
      const call = lock(delaying(q, verb, 800, world.q), "x").lease(options);
      const rejected = assert.rejects(call, { code: /ABORTED|CLOSED/, outcome: "indefinite" });
      rejected.catch(() => {});
      await clock.advance(10);
      await held?.release();
      await clock.advance(how === "closes" ? 900 : 700);
      if (how !== "closes") stop.abort();
      await clock.runUntil(q.close(), { withinMs: 2_000 });
      await clock.advance(2_000);
      assert.equal((await world.q.lock("x").explain()).summary, "free");
      await rejected;
    });

test("[LEA-4] an abort ends a lease call at once, and a hung backend delays close() by seconds", async () => {
  await using world = await virtual();
  const faulty = faultyConnection(world.q);
  faulty.hang();
  const stop = new AbortController();
  const call = faulty.q.lock("x").lease({ ...LONG, waitMs: Infinity, signal: stop.signal });
  await world.clock.advance(10);
  stop.abort();
  await assert.rejects(world.clock.runUntil(call, { withinMs: 1 }), { code: "ABORTED" });
  await world.clock.runUntil(faulty.q.close(), { withinMs: 6_001 });
});

for (const then of ["stays open", "closes"])
  test(`[LEA-7] a lease that is disposed of in an outage is released if the connection ${then}`, async () => {
    await using world = await virtual();
    const faulty = faultyConnection(world.q);
    const lease = await faulty.q.lock("x").lease({ ttlMs: 1_000 });
    assert.ok(lease.ok);
    await faulty.q.lock("x").extendLease(lease.id, LONG.ttlMs);
    faulty.refuse("UNAVAILABLE");
    await world.clock.runUntil(lease[Symbol.asyncDispose](), { withinMs: 1_001 });
    await world.clock.advance(12_000);
    faulty.heal();
    await (then === "closes" ? world.clock.runUntil(faulty.q.close()) : world.clock.advance(2_001));
    assert.equal((await world.q.lock("x").explain()).summary, "free");
  });

test("[SEL-12] if waitMs equals timeoutMs, lease returns a refusal although the clock moves", async () => {
  await using world = await virtual();
  await world.q.lock("x").acquire();
  const { commitment } = world.q;
  const { clock } = commitment;
  let reads = 0;
  const moving: typeof clock = {
    monotonicMs: () => clock.monotonicMs() + ++reads / 1_024,
    wallMs: () => clock.wallMs(),
    after: (...all) => clock.after(...all),
    soon: (fire) => clock.soon(fire),
  };
  const on = { commitment: { ...commitment, clock: moving } };
  const call = lock(on, "x").lease({ ...LONG, waitMs: 100, timeoutMs: 100 });
  assert.equal(reasonOf(await world.clock.runUntil(call)), "timeout");
});

test("[SEL-12] if waitMs equals timeoutMs, a waiter returns a refusal although the backend is slow", async () => {
  await using world = await virtual();
  await world.q.lock("x").acquire();
  const slow = lock(delaying(world.q, "check", 5), "x");
  const call = slow.tryAcquire({ waitMs: 100, timeoutMs: 100 });
  assert.equal(reasonOf(await world.clock.runUntil(call)), "timeout");
});

test("[SEL-12] if waitMs equals timeoutMs, handover returns a refusal although the backend is slow", async () => {
  await using world = await virtual();
  const held = await lock(delaying(world.q, "list", 5), "x").acquire();
  const call = held.handover({ waitMs: 100, timeoutMs: 100 });
  assert.equal(reasonOf(await world.clock.runUntil(call)), "nobody");
  const shorter = held.handover({ waitMs: 200, timeoutMs: 100 });
  await assert.rejects(world.clock.runUntil(shorter), { code: "TIMEOUT", outcome: "definite" });
});

for (const delayMs of [1, 2_000])
  test(`[LEA-4] a handler that close() waits for gets a lease whose reply takes ${2 * delayMs} ms`, async () => {
    await using world = await virtual();
    const { q } = await world.another("leaving");
    let outcome: unknown;
    q.queue("jobs").work(async () => {
      await world.clock.sleep(500);
      const call = lock(delaying(q, "enter", delayMs), "x").lease(LONG);
      outcome = await call.then(({ ok }) => ok, String);
    });
    await q.queue("jobs").add(1);
    await world.clock.advance(100);
    await world.clock.runUntil(q.close());
    assert.equal(outcome, true);
    assert.equal(reasonOf(await world.q.lock("x").tryAcquire()), "held");
    await assert.rejects(q.lock("y").lease(LONG), { code: "CLOSED" });
  });

test("[LEA-4] a lease call is refused once close() no longer waits for handlers", async () => {
  await using world = await virtual();
  const { q } = await world.another("leaving");
  const closed = q.close();
  const refused = assert.rejects(q.lock("x").lease(LONG), { code: "CLOSED", outcome: "definite" });
  await world.clock.runUntil(Promise.all([refused, closed]));
  await world.clock.advance(1_000);
  assert.equal((await world.q.lock("x").explain()).summary, "free");
});
