/** Tests what happens around a user's callback, listener or logger when something fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Acquirable } from "../../../src/mechanisms/selection/contention/api.ts";
import { lockApi } from "../../../src/mechanisms/selection/lock/methods.ts";
import { type Held, type Leadership, type Quorate, QuorateError } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { faultyConnection } from "../faulty-connection.ts";

const HANDLES: Readonly<Record<string, (q: Quorate) => Pick<Acquirable, "run" | "tryRun">>> = {
  lock: (q) => q.lock("a"),
  locks: (q) => q.locks(["a", "b"]),
  rwlock: (q) => q.rwlock("a"),
  semaphore: (q) => q.semaphore("a", { permits: 1 }),
};

for (const [kind, handleOf] of Object.entries(HANDLES)) {
  test(`[SEL-27] if a ${kind} is lost during the work, run throws an indefinite error and does not repeat the work`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    let runs = 0;
    const running = handleOf(faulty.q).run(async ({ signal }) => {
      runs++;
      faulty.refuse("UNAVAILABLE");
      await world.clock.sleep(15_000);
      faulty.heal();
      signal.throwIfAborted();
    });
    await assert.rejects(world.clock.runUntil(running), { code: "LOST", outcome: "indefinite" });
    assert.equal(runs, 1);
  });

  for (const method of ["run", "tryRun"] as const)
    test(`[SEL-36] if a ${kind} is lost before the work returns, ${method} throws LOST with the result`, async () => {
      await using world = await virtual();
      const paused = await world.another("paused");
      const running = handleOf(paused.q)[method](async () => {
        await paused.sleep(1_000);
        return "charged";
      });
      const ended = running.catch((error: unknown) => error);
      await world.clock.advance(100);
      paused.pause(14_000);
      const error = await world.clock.runUntil(ended);
      assert.ok(QuorateError.is(error, "LOST"), String(error));
      assert.deepEqual([error.outcome, error.value], ["indefinite", "charged"]);
    });

  test(`[SEL-36] the result of the work is returned although the release of its ${kind} fails`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    const running = handleOf(faulty.q).tryRun(() => {
      faulty.refuse("UNAVAILABLE");
      return "charged";
    });
    const result = await world.clock.runUntil(running);
    assert.equal(result.ok && result.value, "charged");
  });

  test(`[SEL-36] work that has released its ${kind} in time may outlast the session`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    const running = handleOf(faulty.q).run(async (held) => {
      await held.release();
      faulty.refuse("UNAVAILABLE");
      await world.clock.sleep(15_000);
      return "sent";
    });
    assert.equal(await world.clock.runUntil(running), "sent");
  });
}

test("[SEL-36] after its work has run, lead throws only indefinite errors, and logs an error of a former leader's work", async () => {
  await using world = await virtual();
  const lines: string[] = [];
  await using faulty = faultyConnection(world.q, { warn: (line) => lines.push(line) });
  const work = async (): Promise<void> => {
    faulty.refuse("PERMISSION_DENIED");
    await world.clock.sleep(15_000);
    throw new Error("the disk is full");
  };
  const leading = faulty.q.election("a").lead(work, { signal: new AbortController().signal });
  await assert.rejects(world.clock.runUntil(leading), {
    code: "PERMISSION_DENIED",
    outcome: "indefinite",
  });
  assert.match(lines.join(), /^election a: the work failed after .*the disk is full/);
});

test("[OUT-3] a logger that throws stops neither the report of a lost session nor close()", async () => {
  await using world = await virtual();
  const lines: string[] = [];
  const warn = (line: string): never => {
    lines.push(line);
    throw new Error("the log is closed");
  };
  await using faulty = faultyConnection(world.q, { warn });
  let calls = 0;
  faulty.q.commitment.onLost(() => calls++);
  void faulty.q.lock("a").run(() => new Promise(() => {}));
  await world.clock.settle();
  faulty.refuse("UNAVAILABLE");
  await world.clock.advance(15_000);
  assert.equal(calls, 1);
  await world.clock.runUntil(faulty.q.close());
  assert.equal(lines.length, 1);
});

test("[OUT-4] when close() stops waiting, the log names the callbacks that still run", async () => {
  await using world = await virtual();
  const lines: string[] = [];
  const { q } = faultyConnection(world.q, { warn: (line) => lines.push(line) });
  const hang = (): Promise<void> => new Promise(() => {});
  void q.lock("report").run(hang);
  void q.semaphore("quick", { permits: 1 }).tryRun(() => world.clock.sleep(5_000));
  void q.election("poller").lead(hang, { signal: new AbortController().signal });
  await world.clock.settle();
  await world.clock.runUntil(q.close());
  assert.equal(lines.length, 1);
  assert.match(lines.join(), /waited 25 s .* Still running: lock report, election poller\. /);
});

for (const how of ["resign", "handover"] as const)
  test(`[ELE-3] after ${how}, lead does not repeat the work, and rethrows its error`, async () => {
    for (const error of [undefined, new Error("bug")]) {
      await using world = await virtual();
      const election = world.q.election("e");
      const stop = new AbortController();
      let runs = 0;
      const work = async (leadership: Leadership): Promise<void> => {
        if (++runs > 1) return stop.abort();
        const next = election.campaign();
        await world.clock.sleep(1);
        await leadership[how]();
        await (await next).resign();
        if (error !== undefined) throw error;
      };
      const ended = election.lead(work, { signal: stop.signal }).catch((thrown: unknown) => thrown);
      assert.deepEqual([await world.clock.runUntil(ended), runs], [error, 1]);
    }
  });

test("[ELE-3] [SEL-36] work that ends its own hold still throws an unrelated AbortError", async () => {
  await using world = await virtual();
  const error = new DOMException("the work's own timeout", "AbortError");
  const work = async (hold: AsyncDisposable): Promise<void> => {
    await using _ = hold;
    throw error;
  };
  const { signal } = new AbortController();
  await assert.rejects(world.q.election("e").lead(work, { signal }), error);
  await assert.rejects(world.q.lock("l").run(work), error);
  await assert.rejects(world.q.lock("l").tryRun(work), error);
});

for (const how of ["resign", "abort", "close"])
  test(`[ELE-3] lead returns if work that resigns at its end is stopped by ${how}`, async () => {
    await using world = await virtual();
    const { q } = await world.another("leader");
    const stop = new AbortController();
    const work = async (given: Leadership): Promise<void> => {
      await using leadership = given;
      const { signal } = leadership;
      if (how === "resign") await leadership.resign();
      else if (how === "abort") stop.abort();
      else void q.close();
      const cause: unknown = how === "resign" ? signal.reason : undefined;
      throw Object.assign(new Error("stopped", { cause }), { name: "AbortError" });
    };
    await world.clock.runUntil(q.election("e").lead(work, { signal: stop.signal }));
  });

test("[SEL-38] a revocation reaches a holder whose watch was refused for a while", async () => {
  await using world = await virtual();
  const faulty = faultyConnection(world.q);
  const held = await faulty.q.lock("a").acquire({ revocable: true });
  await world.clock.advance(10);
  faulty.endWatches("UNAUTHENTICATED");
  await world.clock.advance(10);
  assert.equal((await world.q.lock("a").revoke({ reason: "deploy" })).ok, true);
  await world.clock.advance(2_000);
  assert.match(String(held.signal.reason), /REVOKED/);
});

test("[SEL-38] the protocol does not call revoke idempotent, because a repeat stops the next holder", () => {
  const { idempotent } = lockApi.methods["revoke"] ?? assert.fail("no such method");
  assert.equal(idempotent, undefined);
});

type Work = (q: Quorate, held: Held, pause: () => Promise<void>) => Promise<unknown>;

/** Each work fails with another error than the reason of its signal. The lock `taken` is held. */
const INDIRECT: Readonly<Record<string, Work>> = {
  "a nested wait": (q, held) => q.lock("taken").acquire({ signal: held.signal, within: held }),
  "a nested run": (q, _, pause) =>
    q.lock("inner").run(async ({ signal }) => {
      await pause();
      signal.throwIfAborted();
    }),
  "assertHeld after a revocation": async (q, held, pause) => {
    const { signal } = held;
    await q.lock("a").revoke({ reason: "deploy" });
    await pause();
    assert.match(String(signal.reason), /REVOKED/);
    held.assertHeld();
  },
};

for (const [how, fails] of Object.entries(INDIRECT))
  test(`[SEL-27] run and tryRun recognise a lost session that ${how} reports`, async () => {
    for (const method of ["run", "tryRun"] as const) {
      await using world = await virtual();
      const paused = await world.another("paused");
      await world.q.lock("taken").acquire();
      const work = (held: Held): Promise<unknown> =>
        fails(paused.q, held, () => paused.sleep(1_000));
      const [handle, options] = [paused.q.lock("a"), { revocable: true }];
      const call: Promise<unknown> =
        method === "run" ? handle.run(work, options) : handle.tryRun(work, options);
      const ended = call.then((result) => JSON.stringify(result), String);
      await world.clock.advance(100);
      paused.pause(15_000);
      const outcome = await world.clock.runUntil(ended);
      assert.match(outcome, /^QuorateError: (LOST|EXPIRED) \(indefinite\) lock a: /);
    }
  });

test("[ELE-3] lead returns if close() stops a run that is nested in its work", async () => {
  await using world = await virtual();
  const { q } = await world.another("leader");
  const work = (): Promise<void> =>
    q.lock("inner").run(async ({ signal }) => {
      await world.clock.sleep(1_000);
      signal.throwIfAborted();
    });
  const leading = q.election("e").lead(work, { signal: new AbortController().signal });
  await world.clock.advance(100);
  await world.clock.runUntil(Promise.all([leading, q.close()]));
});

test("[SEL-39] close() ends a handover that waits", async () => {
  await using world = await virtual();
  const { q } = await world.another("leaving");
  const ended = q.lock("a").run((held) => held.handover({ waitMs: Infinity }).catch(String));
  await world.clock.advance(100);
  await world.clock.runUntil(q.close(), { withinMs: 2_000 });
  assert.match(JSON.stringify(await ended), /CLOSED \(definite\)/);
});
