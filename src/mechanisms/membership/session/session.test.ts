/** Tests the session against an embedded backend with a manual clock. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { fail, QuorateError } from "../../../base/errors.ts";
import { prng } from "../../../base/prng.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import { procedureSet } from "../../../contract/procedure.ts";
import { openDriver } from "../../../store/driver/driver.ts";
import { embeddedKeyspace, MEMORY_GUARANTEE } from "../../../backends/embedded/embedded.ts";
import { hostEntropy } from "../../../host/entropy.ts";
import { type Cancel, type Clock, sleep } from "../../../base/ports/clock.ts";
import { openSession } from "./session.ts";

const OPTIONS = { ttlMs: 3_000, entropy: prng(1) };

/** A clock that only the test advances. */
class ManualClock implements Clock {
  #now = 1_000;
  readonly #timers = new Set<{ readonly at: number; readonly fire: () => void }>();

  monotonicMs(): number {
    return this.#now;
  }
  wallMs(): number {
    return 1_700_000_000_000 + this.#now;
  }
  after(delayMs: number, fire: () => void): Cancel {
    const timer = { at: this.#now + Math.max(0, delayMs), fire };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  }
  soon(fire: () => void): void {
    setImmediate(fire);
  }

  /** Advances the clock. Fires each timer at its due time and lets the resulting work settle. */
  async run(ms: number): Promise<void> {
    const until = this.#now + ms;
    for (;;) {
      await settle();
      const next = [...this.#timers]
        .filter(({ at }) => at <= until)
        .toSorted((a, b) => a.at - b.at)[0];
      if (next === undefined) break;
      this.#now = Math.max(this.#now, next.at);
      this.#timers.delete(next);
      next.fire();
    }
    this.#now = until;
    await settle();
  }

  /** Simulates a paused process: time passes, but no timer fires. */
  pauseFor(ms: number): void {
    this.#now += ms;
  }
}

async function settle(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
}

async function setUp(): Promise<{ readonly clock: ManualClock; readonly keyspace: Keyspace }> {
  const clock = new ManualClock();
  const procedures = procedureSet([]);
  const driver = await openDriver({
    disk: undefined,
    clock,
    entropy: hostEntropy,
    procedures,
    label: "memory:",
  });
  return { clock, keyspace: embeddedKeyspace({ driver, clock, guarantee: MEMORY_GUARANTEE }) };
}

async function countLeases(keyspace: Keyspace): Promise<number> {
  return (await keyspace.call({ kind: "leases" })).ids.length;
}

describe("session", { timeout: 120_000 }, () => {
  test("[SES-1] renewals keep a session alive far beyond its TTL", async () => {
    const { clock, keyspace } = await setUp();
    const session = await openSession(keyspace, clock, OPTIONS);
    await clock.run(60_000);
    assert.equal(session.signal.aborted, false);
    assert.ok(session.remainingMs() > 0 && session.remainingMs() <= 2_700);
    assert.equal(await countLeases(keyspace), 1);
    await session.end();
    await keyspace.close();
  });

  test("[SES-1] a session whose lease was granted slowly renews it in time", async () => {
    const { clock, keyspace } = await setUp();
    const slow: Keyspace = {
      ...keyspace,
      call: (request, options) => {
        if (request.kind === "leaseGrant") clock.pauseFor(2_000);
        return keyspace.call(request, options);
      },
    };
    const session = await openSession(slow, clock, OPTIONS);
    await clock.run(6_000);
    assert.equal(session.signal.aborted, false);
    await session.end();
    await keyspace.close();
  });

  test("[SES-1] a slow reply does not postpone the next renewal", async () => {
    const { clock, keyspace } = await setUp();
    // A slow reply, then a timeout, then another slow reply.
    const delaysMs = [800, 1_000, 400];
    const slow: Keyspace = {
      ...keyspace,
      call: async (request, options) => {
        const delayMs = request.kind === "leaseKeepAlive" ? delaysMs.shift() : undefined;
        if (delayMs !== undefined) await sleep(clock, delayMs);
        if (delayMs !== 1_000) return keyspace.call(request, options);
        throw fail("TIMEOUT", { object: "leaseKeepAlive", what: "got no reply", remedy: "" });
      },
    };
    const session = await openSession(slow, clock, OPTIONS);
    await clock.run(6_000);
    assert.equal(session.signal.aborted, false);
    await session.end();
    await keyspace.close();
  });

  test("[SES-1] a renewal that fails is retried after a short pause", async () => {
    const { clock, keyspace } = await setUp();
    const renewalTimes: number[] = [];
    const failing: Keyspace = {
      ...keyspace,
      call: async (request, options) => {
        if (request.kind !== "leaseKeepAlive") return keyspace.call(request, options);
        renewalTimes.push(clock.monotonicMs());
        if (renewalTimes.length > 1) return keyspace.call(request, options);
        throw fail("UNAVAILABLE", { object: "the backend", what: "is down", remedy: "" });
      },
    };
    const session = await openSession(failing, clock, OPTIONS);
    await clock.run(6_000);
    assert.equal(session.signal.aborted, false);
    const [first = 0, second = 0, third = 0] = renewalTimes;
    const pauseMs = second - first;
    assert.ok(pauseMs > 0 && pauseMs <= OPTIONS.ttlMs / 15, `paused for ${pauseMs} ms`);
    assert.deepEqual([first, third - second], [2_000, 1_000]);
    await session.end();
    await keyspace.close();
  });

  test("[SES-1] a renewal without a reply is repeated in time", async () => {
    const { clock, keyspace } = await setUp();
    const renewalTimes: number[] = [];
    const silent: Keyspace = {
      ...keyspace,
      call: async (request, options) => {
        if (request.kind !== "leaseKeepAlive" || renewalTimes.push(clock.monotonicMs()) > 1)
          return keyspace.call(request, options);
        await sleep(clock, options?.timeoutMs ?? 0);
        throw fail("TIMEOUT", { object: "leaseKeepAlive", what: "got no reply", remedy: "" });
      },
    };
    const session = await openSession(silent, clock, OPTIONS);
    await clock.run(3_500);
    assert.deepEqual(renewalTimes, [2_000, 3_000, 4_000]);
    assert.equal(session.signal.aborted, false);
    await session.end();
    await keyspace.close();
  });

  test("[SES-1] a session with the default TTL lasts at a round trip of 300 ms", async () => {
    const { clock, keyspace } = await setUp();
    const distant: Keyspace = {
      ...keyspace,
      // A call can take several round trips, where the client runs the transaction.
      call: (request, options) => sleep(clock, 3 * 300).then(() => keyspace.call(request, options)),
    };
    const opening = openSession(distant, clock, { ...OPTIONS, ttlMs: 10_000 });
    await clock.run(30_000);
    assert.equal((await opening).signal.aborted, false);
    await keyspace.close();
  });

  test("[SES-2] a session measures its TTL from sending the lease request, not from receiving the reply", async () => {
    const { clock, keyspace } = await setUp();
    const slow: Keyspace = {
      ...keyspace,
      call: async (request, options) => {
        const response = await keyspace.call(request, options);
        if (request.kind === "leaseGrant") clock.pauseFor(500);
        return response;
      },
    };
    const session = await openSession(slow, clock, OPTIONS);
    assert.equal(session.remainingMs(), 2_700 - 500);
    await session.end();
    await keyspace.close();
  });

  test("[SES-3] a partitioned session aborts with LOST before the backend expires its lease", async () => {
    const { clock, keyspace } = await setUp();
    let isPartitioned = false;
    const partitionable: Keyspace = {
      ...keyspace,
      call: (request, options) =>
        isPartitioned && request.kind === "leaseKeepAlive"
          ? new Promise<never>(() => {})
          : keyspace.call(request, options),
    };
    const session = await openSession(partitionable, clock, OPTIONS);
    isPartitioned = true;
    await clock.run(2_699);
    assert.equal(session.signal.aborted, false);
    await clock.run(2);
    assert.ok(QuorateError.is(session.signal.reason, "LOST"));
    assert.equal(session.signal.reason.outcome, "definite");
    assert.match(session.signal.reason.help, /sessionTtlMs \(3000\)/);
    assert.equal(session.remainingMs(), 0);
    assert.equal(await countLeases(keyspace), 1);
    await clock.run(2_000);
    assert.equal(await countLeases(keyspace), 0);
    await keyspace.close();
  });

  test("[SES-4] a process paused beyond the TTL sees its session as lost before any timer fires", async () => {
    const { clock, keyspace } = await setUp();
    const session = await openSession(keyspace, clock, OPTIONS);
    await clock.run(1_500);
    clock.pauseFor(11_200);
    assert.equal(session.remainingMs(), 0);
    assert.ok(QuorateError.is(session.signal.reason, "LOST"));
    assert.match(
      session.signal.reason.message,
      /renewal stopped for 11\.7 s, the lease was 3\.0 s/,
    );
    await keyspace.close();
  });

  test("[SES-5] a session whose lease was revoked aborts with EXPIRED at the next renewal", async () => {
    const { clock, keyspace } = await setUp();
    const session = await openSession(keyspace, clock, OPTIONS);
    await keyspace.call({ kind: "leaseRevoke", id: session.lease });
    await clock.run(1_001);
    assert.ok(session.signal.aborted);
    assert.equal((session.signal.reason as QuorateError).code, "EXPIRED");
    await keyspace.close();
  });

  test("[SES-7] a lost session stays lost, although the backend still has its lease", async () => {
    const { clock, keyspace } = await setUp();
    const session = await openSession(keyspace, clock, OPTIONS);
    clock.pauseFor(2_800);
    assert.deepEqual([session.remainingMs(), await countLeases(keyspace)], [0, 1]);
    await clock.run(100);
    assert.equal(session.remainingMs(), 0);
    await clock.run(1_000);
    assert.deepEqual([session.remainingMs(), await countLeases(keyspace)], [0, 0]);
    await keyspace.close();
  });

  test("[SES-9] a session aborts with LOST as soon as its backend stops", async () => {
    const { clock, keyspace } = await setUp();
    const session = await openSession(keyspace, clock, OPTIONS);
    await keyspace.close();
    assert.ok(QuorateError.is(session.signal.reason, "LOST"));
  });

  test("[SES-6] ending a session revokes its lease and aborts its signal with SHUTDOWN", async () => {
    const { clock, keyspace } = await setUp();
    const session = await openSession(keyspace, clock, OPTIONS);
    const ending = session.end();
    await settle();
    await ending;
    assert.ok(QuorateError.is(session.signal.reason, "SHUTDOWN"));
    assert.equal(await countLeases(keyspace), 0);
    await keyspace.close();
  });
});
