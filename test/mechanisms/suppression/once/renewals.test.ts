/** Tests in virtual time that `run` keeps its claim from a late start until its outcome is stored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Send } from "../../../../src/backends/send-queue/call.ts";
import { SendQueue } from "../../../../src/backends/send-queue/send-queue.ts";
import { asFailure } from "../../../../src/base/errors.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { once } from "../../../../src/mechanisms/suppression/once/once.ts";
import { JobError } from "../../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
import { leaveWaiting } from "../../../support/shorthands.ts";
import { wrapped } from "../../../support/wrapped.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const WORK_MS = 90_000;

/** Returns a connection whose request number `at`, counted from 1, takes `delayMs(at)`. */
function delayed({ q, clock }: Virtual, delayMs: (at: number) => number): OnCommitment {
  let count = 0;
  return wrapped(q, (inner) => ({
    run: (...all) => clock.sleep(delayMs(++count)).then(() => inner.run(...all)),
  }));
}

/** Returns a connection whose requests leave its send queue one after the other, at `bytesPerMs`. */
function narrow({ q, clock }: Virtual, bytesPerMs: number): OnCommitment {
  return wrapped(q, (inner) => {
    const queue = new SendQueue({ clock: q.commitment.clock, label: inner.label, merges: true });
    let freeAt = 0;
    const send: Send = (outgoing) => {
      const { request, done } = outgoing;
      const bytes = request.kind === "run" ? request.args.length : 0;
      outgoing.sent = true;
      freeAt = Math.max(freeAt, clock.elapsedMs) + Math.ceil(bytes / bytesPerMs);
      clock
        .sleep(freeAt - clock.elapsedMs + 50)
        .then(() => inner.call(request))
        .then(
          (response) => done({ ok: true, response }),
          (error: unknown) => done({ ok: false, failure: asFailure(error, inner.label) }),
        );
      return () => {};
    };
    return { run: (procedure, args, options) => queue.run(procedure, args, options, send) };
  });
}

/** Begins long work, and resolves with its signal. */
function holdKey(on: OnCommitment, { clock }: Virtual): Promise<AbortSignal> {
  const { promise, resolve } = Promise.withResolvers<AbortSignal>();
  leaveWaiting(
    once(on, "o", ONCE).run("k", ({ signal }) => {
      resolve(signal);
      return clock.sleep(WORK_MS);
    }),
  );
  return clock.runUntil(promise);
}

test("[ONC-21] work keeps its claim at a round trip of 300 ms", async () => {
  await using world = await virtual();
  const on = delayed(world, () => 300);
  const signal = await holdKey(on, world);
  await world.clock.advance(WORK_MS / 2);
  assert.equal(signal.aborted, false);
});

for (const end of ["returns", "forgets"] as const)
  test(`[ONC-21] work that ${end} keeps its key while its outcome waits behind large results`, async () => {
    await using world = await virtual();
    const { clock } = world;
    // The results together take longer than a claim or a timeout lasts.
    const keys = once(narrow(world, 1_000), "o", ONCE);
    const result = "x".repeat(1 << 20);
    const large = Array.from({ length: 20 }, (_, at) => keys.run(`${at}`, () => result));
    const last = keys.run("last", async ({ forget }) => {
      await clock.sleep(100);
      if (end === "forgets") forget();
      return "first";
    });
    await clock.advance(1_000);
    const duplicate = world.q.once("o", ONCE).run("last", ({ attempt }) => `attempt ${attempt}`);
    const results = await clock.runUntil(Promise.all([...large, last]), { withinMs: 30_000 });
    assert.ok(results.every((each) => each.ok && !each.duplicate));
    const answer = await clock.runUntil(duplicate);
    assert.equal(answer.ok && answer.value, end === "returns" ? "first" : "attempt 1");
  });

test("[ONC-22] work does not begin on the last moments of its claim", async () => {
  await using world = await virtual();
  const on = delayed(world, (at) => (at === 1 ? 8_900 : 300));
  const signal = await holdKey(on, world);
  await world.clock.advance(WORK_MS / 2);
  assert.equal(signal.aborted, false);
});

test("[ONC-22] short work runs as its first attempt if every reply takes most of claimMs", async () => {
  await using world = await virtual();
  const on = delayed(world, () => 700);
  const keys = once(on, "o", { ...ONCE, claimMs: 1_000 });
  const result = await world.clock.runUntil(keys.run("k", ({ attempt }) => attempt));
  assert.deepEqual(result, { ok: true, value: 1, duplicate: false });
});

test("[ONC-7] a job that delays its retry by claimMs outlasts the claim of a dead process", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const other = await world.another("other");
  await holdKey(other.q, world);
  other.kill();
  const jobs = q.queue("q", { retry: { attempts: 2 }, keepResultMs: 600_000 });
  jobs.work(
    async () => {
      const result = await q.once("o", { ...ONCE, inFlight: "reject" }).run("k", () => 1);
      if (!result.ok) throw new JobError(result.why, { retry: { delayMs: 10_000 } });
    },
    { onError: () => {} },
  );
  await jobs.add(1, { id: "a" });
  assert.equal((await clock.runUntil(jobs.result("a"))).ok, true);
});
