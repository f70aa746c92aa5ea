/** A backend that gives no answers for a while, and calls that wait meanwhile. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pending } from "../../../src/contract/pending.ts";
import { fail, QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { barrier } from "../../../src/mechanisms/selection/barrier/barrier.ts";
import { doubleBarrier } from "../../../src/mechanisms/selection/double-barrier/double-barrier.ts";
import { lock } from "../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../src/mechanisms/selection/locks/locks.ts";
import type { OwnedLayer } from "../../../src/sdk/layer.ts";
import { commitmentLayer } from "../../../src/sdk/layer.ts";
import type { CommitmentLayer } from "../../../src/contract/layer.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { Simulated } from "./simulated.ts";

const REFUSED = fail("UNAVAILABLE", {
  object: "server here:1",
  what: "cannot be reached: connection refused",
  remedy: "Check that a Quorate server listens there.",
});

/** A connection to `keyspace` that can be cut: calls and watches then wait until it is mended. */
class Cuttable {
  readonly layer: OwnedLayer;
  #mended: Promise<void> = Promise.resolve();
  #isCut = false;
  mend: () => void = () => {};

  constructor({ clock }: Simulated, keyspace: Keyspace) {
    const trouble = (): QuorateError | undefined => (this.#isCut ? REFUSED : undefined);
    const cuttable: Keyspace = {
      ...keyspace,
      trouble,
      call: (request, options) =>
        pending(
          clock,
          "test",
          request,
          options,
          (_, done) =>
            void this.#mended
              .then(() => keyspace.call(request))
              .then(
                (response) => done({ ok: true, response }),
                (error: QuorateError) => done({ ok: false, failure: error.failure }),
              ),
          trouble,
        ),
      run: async (procedure, args, options) => {
        const over = new AbortController();
        const late = sleep(clock, options?.timeoutMs ?? Infinity, over.signal);
        const answer = this.#mended.then(() => keyspace.run(procedure, args, options));
        const first = await Promise.race([answer, late]).finally(() => over.abort());
        if (first !== undefined) return first;
        throw fail("TIMEOUT", { object: "run", what: "had no answer", remedy: "Try again." });
      },
    };
    const identity = { service: "test", host: "here", pid: 1 };
    const given = { identity, sessionTtlMs: 10_000, clock, entropy: prng(1) };
    this.layer = commitmentLayer(cuttable, given);
  }

  cut(): void {
    this.#isCut = true;
    this.#mended = new Promise((resolve) => {
      this.mend = () => {
        this.#isCut = false;
        resolve();
      };
    });
  }
}

test("[SEL-35] a call that waits outlasts its session: it queues again in the next one (lock and locks)", async () => {
  const simulated = new Simulated();
  const { keyspace } = await simulated.start();
  const held = await simulated.until(lock(simulated.client(keyspace, "owner"), "a").acquire());
  const connection = new Cuttable(simulated, keyspace);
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
  connection.mend();
  await simulated.until(held.release());
  const next = await simulated.until(Promise.race(waiting));
  assert.ok(next.token > held.token);
  await simulated.until(next.release());
  for (const each of await simulated.until(Promise.all(waiting))) assert.ok(each.ok);
});

for (const primitive of ["barrier", "doubleBarrier"] as const)
  test(`[SEL-35] a ${primitive} that waits outlasts its session, and no party counts twice (3 parties, connection cut)`, async () => {
    const simulated = new Simulated();
    const { keyspace } = await simulated.start();
    const connection = new Cuttable(simulated, keyspace);
    const meet = (commitment: CommitmentLayer): Promise<{ readonly ok: boolean }> =>
      primitive === "barrier"
        ? barrier({ commitment }, "all", { parties: 3 }).arrive()
        : doubleBarrier({ commitment }, "all", { parties: 3 }).enter();
    const waiting = meet(connection.layer);
    await simulated.pass(1_000);
    const first = await connection.layer.session();
    connection.cut();
    // Its own time is over a while before that of its lease.
    await simulated.pass(8_200);
    assert.ok(first.signal.aborted);
    connection.mend();
    await simulated.pass(200);
    const second = meet(simulated.client(keyspace, "second").commitment);
    let isComplete = false;
    void second.then(() => (isComplete = true));
    await simulated.pass(2_000);
    assert.ok(!isComplete, "two parties are not three");
    const third = meet(simulated.client(keyspace, "third").commitment);
    for (const each of await simulated.until(Promise.all([waiting, second, third])))
      assert.ok(each.ok);
  });

test("[SEL-35] the end of its own time ends the wait (no backend)", async () => {
  const simulated = new Simulated();
  const { keyspace } = await simulated.start();
  const connection = new Cuttable(simulated, keyspace);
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

test("[SEL-32] the first call of a connection may take its timeoutMs too, above the default (slow backend)", async () => {
  const simulated = new Simulated();
  const { keyspace } = await simulated.start();
  const connection = new Cuttable(simulated, keyspace);
  connection.cut();
  const first = lock({ commitment: connection.layer }, "a").tryAcquire({ timeoutMs: 20_000 });
  await simulated.pass(15_000);
  connection.mend();
  assert.ok((await simulated.until(first)).ok);
});

test("[SEL-25] a finished result and close() wait for a release at most a second (server away)", async () => {
  const simulated = new Simulated();
  const { keyspace } = await simulated.start();
  const connection = new Cuttable(simulated, keyspace);
  const { layer: commitment } = connection;
  const took = async (ended: Promise<unknown>): Promise<number> => {
    const beganAt = simulated.clock.monotonicMs();
    await simulated.until(ended);
    return simulated.clock.monotonicMs() - beganAt;
  };
  const ranMs = await took(lock({ commitment }, "a").run(() => connection.cut()));
  assert.ok(ranMs < 1_100, `${ranMs} ms`);
  connection.mend();
  const other = simulated.client(keyspace, "other");
  const next = await simulated.until(lock(other, "a").acquire());
  assert.ok(simulated.clock.monotonicMs() < 5_000, "released in the background");
  await simulated.until(next.release());
  connection.cut();
  assert.ok((await took(connection.layer.close(undefined))) < 1_100);
  const fresh = new Cuttable(simulated, keyspace);
  fresh.cut();
  lock({ commitment: fresh.layer }, "a")
    .acquire()
    .catch(() => {});
  await simulated.pass(100);
  assert.ok((await took(fresh.layer.close(undefined))) < 1_100, "while a session is being opened");
});

test("[SEL-32] each call ends within its timeoutMs, also if its session is lost meanwhile (server killed)", async () => {
  const simulated = new Simulated();
  const { keyspace } = await simulated.start();
  const connection = new Cuttable(simulated, keyspace);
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

test("[SES-3] a loss says what kept the renewals from the backend (connection refused)", async () => {
  const simulated = new Simulated();
  const { keyspace } = await simulated.start();
  const connection = new Cuttable(simulated, keyspace);
  const held = await simulated.until(lock({ commitment: connection.layer }, "a").acquire());
  connection.cut();
  await simulated.pass(10_000);
  const reason: unknown = held.signal.reason;
  assert.ok(QuorateError.is(reason, "LOST"));
  assert.match(reason.failure.what, /; server here:1 cannot be reached: connection refused/);
  assert.equal(reason.help, REFUSED.help);
});
