/** Tests calls that wait while the backend is unreachable. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { awaitReply } from "../../../src/backends/await-reply.ts";
import { fail, QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { barrier } from "../../../src/mechanisms/selection/barrier/barrier.ts";
import { doubleBarrier } from "../../../src/mechanisms/selection/double-barrier/double-barrier.ts";
import { lock } from "../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../src/mechanisms/selection/locks/locks.ts";
import { commitmentLayer, type OwnedLayer } from "../../../src/sdk/layer.ts";
import type { CommitmentLayer } from "../../../src/contract/layer.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { SimMachine } from "./sim-machine.ts";

const REFUSED = fail("UNAVAILABLE", {
  object: "server here:1",
  what: "cannot be reached: connection refused",
  remedy: "Check that a Quorate server listens there.",
});

/**
 * A connection to `keyspace` that the test can cut. Calls then block until the test restores the
 * connection.
 */
class CuttableConnection {
  readonly layer: OwnedLayer;
  #restored: Promise<void> = Promise.resolve();
  #isCut = false;
  restore: () => void = () => {};

  constructor({ clock }: SimMachine, keyspace: Keyspace) {
    const connectionError = (): QuorateError | undefined => (this.#isCut ? REFUSED : undefined);
    const cuttable: Keyspace = {
      ...keyspace,
      status: () => ({ error: connectionError(), epoch: 0 }),
      call: (request, options) =>
        awaitReply(
          clock,
          "test",
          request,
          options,
          (_, done) =>
            void this.#restored
              .then(() => keyspace.call(request))
              .then(
                (response) => done({ ok: true, response }),
                (error: QuorateError) => done({ ok: false, failure: error.failure }),
              ),
          connectionError,
        ),
      run: async (procedure, args, options) => {
        const over = new AbortController();
        const late = sleep(clock, options?.timeoutMs ?? Infinity, over.signal);
        const reply = this.#restored.then(() => keyspace.run(procedure, args, options));
        const first = await Promise.race([reply, late]).finally(() => over.abort());
        if (first !== undefined) return first;
        throw fail("TIMEOUT", { object: "run", what: "got no reply", remedy: "Try again." });
      },
    };
    const identity = { service: "test", host: "here", pid: 1 };
    const given = { identity, sessionTtlMs: 10_000, clock, entropy: prng(1) };
    this.layer = commitmentLayer(cuttable, given);
  }

  cut(): void {
    this.#isCut = true;
    this.#restored = new Promise((resolve) => {
      this.restore = () => {
        this.#isCut = false;
        resolve();
      };
    });
  }
}

test("[SEL-35] a lock waiter that loses its session queues again with a new session", async () => {
  const simulated = new SimMachine();
  const { keyspace } = await simulated.start();
  const held = await simulated.until(lock(simulated.client(keyspace, "owner"), "a").acquire());
  const connection = new CuttableConnection(simulated, keyspace);
  const commitment = connection.layer;
  const waiting = [
    lock({ commitment }, "a").acquire(),
    locks({ commitment }, ["a", "b"]).acquire(),
  ];
  await simulated.pass(1_000);
  const first = await commitment.session();
  connection.cut();
  await simulated.pass(30_000);
  assert.ok(QuorateError.is(first.signal.reason, "LOST"));
  connection.restore();
  await simulated.until(held.release());
  const next = await simulated.until(Promise.race(waiting));
  assert.ok(next.token > held.token);
  await simulated.until(next.release());
  for (const each of await simulated.until(Promise.all(waiting))) assert.ok(each.ok);
});

for (const primitive of ["barrier", "doubleBarrier"] as const)
  test(`[SEL-35] a party at a ${primitive} keeps waiting after it loses its session, and is counted once`, async () => {
    const simulated = new SimMachine();
    const { keyspace } = await simulated.start();
    const connection = new CuttableConnection(simulated, keyspace);
    const meet = (commitment: CommitmentLayer): Promise<{ readonly ok: boolean }> =>
      primitive === "barrier"
        ? barrier({ commitment }, "all", { parties: 3 }).arrive()
        : doubleBarrier({ commitment }, "all", { parties: 3 }).enter();
    const waiting = meet(connection.layer);
    await simulated.pass(1_000);
    const first = await connection.layer.session();
    connection.cut();
    // The client considers the session lost some time before its lease expires on the server.
    await simulated.pass(8_200);
    assert.ok(first.signal.aborted);
    connection.restore();
    await simulated.pass(200);
    const second = meet(simulated.client(keyspace, "second").commitment);
    let isComplete = false;
    void second.then(() => (isComplete = true));
    await simulated.pass(2_000);
    assert.ok(!isComplete, "the barrier opened with two of three parties");
    const third = meet(simulated.client(keyspace, "third").commitment);
    for (const each of await simulated.until(Promise.all([waiting, second, third])))
      assert.ok(each.ok);
  });

test("[SEL-35] a call fails with a definite TIMEOUT after waitMs if the backend is unreachable", async () => {
  const simulated = new SimMachine();
  const { keyspace } = await simulated.start();
  const connection = new CuttableConnection(simulated, keyspace);
  connection.cut();
  const before = simulated.clock.monotonicMs();
  const waiting = lock({ commitment: connection.layer }, "a").tryAcquire({ waitMs: 30_000 });
  await assert.rejects(simulated.until(waiting), (error: QuorateError) => {
    assert.equal(error.code, "TIMEOUT");
    assert.equal(error.outcome, "definite");
    assert.match(error.failure.what, /within 30000 ms; server here:1 cannot be reached/);
    return error.cause === REFUSED;
  });
  assert.equal(simulated.clock.monotonicMs() - before, 30_000);
});

test("[SEL-32] the first call on a connection honours a timeoutMs above the default", async () => {
  const simulated = new SimMachine();
  const { keyspace } = await simulated.start();
  const connection = new CuttableConnection(simulated, keyspace);
  connection.cut();
  const first = lock({ commitment: connection.layer }, "a").tryAcquire({ timeoutMs: 20_000 });
  await simulated.pass(15_000);
  connection.restore();
  assert.ok((await simulated.until(first)).ok);
});

test("[SEL-25] run() and close() wait at most a second for a release if the server is unreachable", async () => {
  const simulated = new SimMachine();
  const { keyspace } = await simulated.start();
  const connection = new CuttableConnection(simulated, keyspace);
  const { layer: commitment } = connection;
  const took = async (ended: Promise<unknown>): Promise<number> => {
    const beganAt = simulated.clock.monotonicMs();
    await simulated.until(ended);
    return simulated.clock.monotonicMs() - beganAt;
  };
  const ranMs = await took(lock({ commitment }, "a").run(() => connection.cut()));
  assert.ok(ranMs < 1_100, `${ranMs} ms`);
  connection.restore();
  const other = simulated.client(keyspace, "other");
  const next = await simulated.until(lock(other, "a").acquire());
  assert.ok(simulated.clock.monotonicMs() < 5_000, "released in the background");
  await simulated.until(next.release());
  connection.cut();
  assert.ok((await took(connection.layer.close(undefined))) < 1_100);
  const fresh = new CuttableConnection(simulated, keyspace);
  fresh.cut();
  lock({ commitment: fresh.layer }, "a")
    .acquire()
    .catch(() => {});
  await simulated.pass(100);
  assert.ok((await took(fresh.layer.close(undefined))) < 1_100, "while a session is being opened");
});

test("[SEL-32] a call ends within its timeoutMs, even if its session is lost meanwhile", async () => {
  const simulated = new SimMachine();
  const { keyspace } = await simulated.start();
  const connection = new CuttableConnection(simulated, keyspace);
  const { layer: commitment } = connection;
  await simulated.until(lock({ commitment }, "a").run(() => {}));
  connection.cut();
  for (let call = 1; call <= 3; call++) {
    const beganAt = simulated.clock.monotonicMs();
    const ran = lock({ commitment }, "a").run(() => {}, { timeoutMs: 5_000 });
    await assert.rejects(simulated.until(ran), { code: "TIMEOUT" });
    const tookMs = simulated.clock.monotonicMs() - beganAt;
    assert.ok(tookMs < 5_100, `call ${call} took ${tookMs} ms`);
  }
});

test("[SES-3] a LOST error says why the renewals did not reach the backend", async () => {
  const simulated = new SimMachine();
  const { keyspace } = await simulated.start();
  const connection = new CuttableConnection(simulated, keyspace);
  const held = await simulated.until(lock({ commitment: connection.layer }, "a").acquire());
  connection.cut();
  await simulated.pass(10_000);
  const reason: unknown = held.signal.reason;
  assert.ok(QuorateError.is(reason, "LOST"));
  assert.match(reason.failure.what, /; server here:1 cannot be reached: connection refused/);
  assert.equal(reason.help, REFUSED.help);
});
