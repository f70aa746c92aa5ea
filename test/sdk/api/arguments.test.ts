/** Tests that wrong arguments and failed first reads are reported, in the caller's terms. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { pollChanges } from "../../../src/mechanisms/kit/object/follow.ts";
import { objectOf } from "../../../src/mechanisms/kit/object/object.ts";
import { connect, define } from "../../../src/sdk/index.ts";
import { simulate, virtual } from "../../../src/testing/index.ts";

async function assertInvalid(calls: readonly (() => unknown)[]): Promise<void> {
  const accepted: string[] = [];
  for (const call of calls)
    await assert
      .rejects(async () => await call(), { code: "INVALID" })
      .catch(() => accepted.push(String(call)));
  assert.deepEqual(accepted, []);
}

test("[API-13] a numeric option rejects a numeric string", async () => {
  await using q = await connect("memory:");
  await using made = await virtual();
  const text = "1000" as never;
  await assertInvalid([
    () => q.lock("a").lease({ ttlMs: text }),
    () => q.lock("a").extendLease("1", text),
    () => q.lock("b").tryAcquire({ waitMs: text }),
    () => q.once("a", { keepMs: text, onUnknown: "hold" }),
    () => q.once("a", { keepMs: 1, claimMs: text, onUnknown: "hold" }),
    () => q.inbox("a", { keepMs: text }),
    () => q.sagaGuard("a", { keepMs: text }),
    () => q.dispatch("a", { keepMs: text }),
    () => q.counter("a", { max: text }),
    () => q.waitingRoom("a", { admit: "1/s", inside: 1, stayMs: text }),
    () => made.clock.advance(text),
    () => q.kv.range("a", { limit: text }),
    () =>
      q.kv
        .watch("a", { fromRevision: text, signal: AbortSignal.timeout(1_000) })
        [Symbol.asyncIterator]()
        .next(),
    ...["faultsMs", "calmMs", "clients"].map((name) => () => simulate({ [name]: text }, () => {})),
  ]);
});

test("[API-13] a distant `at`, an option of a guard and a misspelled `atLeast` are INVALID", async () => {
  await using q = await connect("memory:");
  const at = new Date("5000-01-01");
  await q.queue("a").add(1, { at: new Date(at.getTime() - 1) });
  await assertInvalid([
    () => q.queue("a").add(1, { at }),
    () => q.schedule("a", { at: new Date(8.64e15) }),
    () => q.guard("a", { zz: 1 } as never),
    () => connect("memory:", { atLeast: { durable: "disk" } as never }),
    () => connect("memory:", { atLeast: { durability: "disc" as never } }),
  ]);
});

test("[API-13] messages name a misplaced handle or definition, and an outbox's message", async () => {
  await using q = await connect("memory:");
  const schedule = q.schedule("s", { everyMs: 1_000 });
  await assert.rejects(schedule.addTo(q.queue("a") as never, 1), /given the handle of "a"/);
  assert.throws(() => q.queue(define.outbox("z") as never), /given the definition of outbox "z"/);
  assert.match(JSON.stringify(await q.outbox("o").cancel("no")), /message no/);
  assert.match(JSON.stringify(await q.outbox("o").retry("no")), /message no/);
  assert.match(JSON.stringify(await q.queue("o").cancel("no")), /job no/);
});

test("a polling watch throws a retryable error only from its first read", async () => {
  await using made = await virtual();
  const on = objectOf(made.q, { name: "test", requires: {} }, "a");
  const error = fail("TIMEOUT", { object: "test", what: "timed out", remedy: "Retry." });
  let reads = 0;
  const read = (): Promise<number> =>
    ++reads % 2 === 1 ? Promise.reject(error) : Promise.resolve(reads);
  await assert.rejects(made.clock.runUntil(pollChanges(on, undefined, read, String).next()), error);
  const changes = pollChanges(on, undefined, read, String);
  assert.equal((await changes.next()).value, 2);
  assert.equal((await made.clock.runUntil(changes.next())).value, 4);
});
