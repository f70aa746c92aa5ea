/** Tests `once` in virtual time, with killed processes, paused processes and expiring records. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";
import type { Keyspace } from "../../../../src/contract/keyspace.ts";
import {
  once,
  type OnceOptions,
  type OnceResult,
  type OnceAttempt,
} from "../../../../src/mechanisms/suppression/once/once.ts";
import { virtual } from "../../../../src/testing/index.ts";

const DAY_MS = 86_400_000;
const options: OnceOptions = { keepMs: DAY_MS, onUnknown: "rerun", claimMs: 10_000 };
const never = new Promise<never>(() => {});

describe("once in virtual time", () => {
  test("[ONC-17] a claim that has failed cannot be extended or forgotten", async () => {
    await using world = await virtual();
    const pay = world.q.once("pay", { ...options, onUnknown: "hold" });
    const begun = await pay.begin("k");
    assert.ok(begun.ok && !begun.duplicate);
    await pay.fail(begun.claimId, "timeout");
    assert.equal((await pay.extend(begun.claimId)).ok, false);
    assert.equal((await pay.forget(begun.claimId)).ok, false);
    assert.equal((await pay.get("k"))?.state, "unknown");
  });

  test("[ONC-17] extend does not shorten a claim", async () => {
    await using world = await virtual();
    const begun = await world.q.once("pay", { ...options, claimMs: 600_000 }).begin("k");
    assert.ok(begun.ok && !begun.duplicate);
    const extended = await world.q.once("pay", options).extend(begun.claimId);
    assert.deepEqual(extended, { ok: true, expiresAt: begun.expiresAt });
  });

  test("[ONC-1] a key with half a character is refused, because it would equal other keys", async () => {
    await using world = await virtual();
    await assert.rejects(world.q.once("pay", options).begin("a\ud83d"), { code: "INVALID" });
    const receiving = world.transaction((tx) =>
      world.q.inbox("in").receive("a\ud83d", () => {}, { tx }),
    );
    await assert.rejects(receiving, { code: "INVALID" });
  });

  test("[ONC-7] the key of a killed process is free when its claim expires, without waiting for keepMs", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const dying = await world.another("dying");
    let first = "";
    dying.q
      .once("pay", options)
      .run("k", ({ effectKey }) => {
        first = effectKey;
        return never;
      })
      .catch(() => {});
    await clock.advance(60_000);
    assert.notEqual(first, "", "the work should have started");
    const next = q.once("pay", options).run("k", ({ effectKey, attempt }) => [effectKey, attempt]);
    await clock.advance(1);
    const diedAt = clock.elapsedMs;
    dying.kill();
    assert.deepEqual(await clock.runUntil(next), {
      ok: true,
      value: [first, 2],
      duplicate: false,
    });
    const tookMs = clock.elapsedMs - diedAt;
    assert.ok(tookMs > 5_000 && tookMs < 12_000, `${tookMs} ms`);
  });

  test("[ONC-3] a waiting call takes the key as soon as the work throws", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const first = (await world.another("first")).q.once("pay", options).run("k", async () => {
      await clock.sleep(100);
      throw new Error("declined");
    });
    first.catch(() => {});
    await clock.advance(10);
    const second = await clock.runUntil(q.once("pay", options).run("k", ({ attempt }) => attempt));
    assert.deepEqual(second, { ok: true, value: 2, duplicate: false });
    assert.ok(clock.elapsedMs < 1_000, `${clock.elapsedMs} ms`);
  });

  test("[ONC-8] a process paused until its claim expires sees its signal aborted, and its result is discarded", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const paused = await world.another("paused");
    let signal: AbortSignal | undefined;
    const late = paused.q.once("pay", options).run("k", async (work) => {
      ({ signal } = work);
      await clock.sleep(30_000);
      return "late";
    });
    await clock.advance(1_000);
    paused.pause(60_000);
    const second = await clock.runUntil(q.once("pay", options).run("k", () => "second"));
    assert.deepEqual(second, { ok: true, value: "second", duplicate: false });
    assert.deepEqual(await clock.runUntil(late), { ok: true, value: "second", duplicate: true });
    assert.equal(signal?.aborted, true);
  });

  test("[ONC-2] a payload may contain a BigInt, but a circular payload is INVALID", async () => {
    await using world = await virtual();
    const handle = world.q.once("pay", options);
    const pay = (payload: unknown): Promise<OnceResult<number>> =>
      world.clock.runUntil(handle.run("k", () => 1, { payload }));
    assert.equal((await pay({ account: 175928847299117063n })).ok, true);
    assert.equal((await pay({ account: 175928847299117064n })).ok, false);
    const form = { name: "ann", fields: {} };
    form.fields = { form };
    await assert.rejects(pay(form), /INVALID.*attachFieldsToBody/);
  });

  test("[ONC-11] forget() keeps the effectKey if an earlier attempt has an unknown outcome", async () => {
    await using world = await virtual({ strict: true });
    for (const onUnknown of ["rerun", "hold"] as const) {
      const pay = world.q.once(onUnknown, { ...options, onUnknown });
      const seen: string[] = [];
      const work = ({ effectKey, attempt, forget }: OnceAttempt): number => {
        seen.push(effectKey);
        if (attempt === 1) throw new Error("timeout at the card processor");
        if (attempt === 2) forget();
        return attempt;
      };
      await assert.rejects(pay.run("k", work), /timeout/);
      if (onUnknown === "hold") await pay.resolve("k", "rerun");
      assert.ok((await pay.run("k", work)).ok);
      assert.deepEqual(await pay.run("k", work), { ok: true, value: 3, duplicate: false });
      assert.equal(new Set(seen).size, 1);
    }
  });

  test("[ONC-12] if the reply to claiming a key is lost, the work's outcome is not recorded as unknown", async () => {
    await using world = await virtual();
    let losses = 1;
    const lossy = wrapped(
      world.q,
      losingReplies(() => losses-- > 0),
    );
    const pay = once(lossy, "pay", { ...options, onUnknown: "hold" });
    await assert.rejects(
      pay.run("k", () => "never"),
      { outcome: "indefinite" },
    );
    assert.deepEqual(await pay.run("k", ({ attempt }) => attempt), {
      ok: true,
      value: 1,
      duplicate: false,
    });
  });

  test("[ONC-9] records are deleted after keepMs, unless they are waiting for a call to resolve()", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const keys = async (): Promise<number> => {
      const { keyspace } = q.commitment;
      return (await keyspace.call({ kind: "status" })).keys;
    };
    const before = await keys();
    const brief = { keepMs: 60_000 } as const;
    const many = Array.from({ length: 300 }, (_, at) =>
      q.once("brief", { ...brief, onUnknown: "rerun" }).run(`k${at}`, () => at),
    );
    await Promise.all(many);
    const held = q.once("held", { ...brief, onUnknown: "hold" });
    const failed = held.run("k", () => Promise.reject(new Error("who knows")));
    await assert.rejects(failed, /who knows/);
    await clock.advance(50_000);
    assert.ok((await keys()) >= before + 300);
    await clock.advance(30_000);
    assert.equal((await held.get("k"))?.state, "unknown");
    await held.resolve("k", { result: "charged" });
    await clock.advance(50_000);
    assert.equal((await held.get("k"))?.result, "charged");
    await clock.advance(30_000);
    assert.equal(await keys(), before + 1, "only the salt remains");
  });

  test("[ONC-13] if the backend hangs, the work's signal aborts before another process can claim the key", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const { keyspace } = q.commitment;
    let isSilent = false;
    const run: Keyspace["run"] = (...given) => (isSilent ? never : keyspace.run(...given));
    const silent = { commitment: { ...q.commitment, keyspace: { ...keyspace, run } } };
    let isStopped = false;
    const began = new Promise<AbortSignal>((resolve) => {
      const work = ({ signal }: OnceAttempt): Promise<never> => {
        resolve(signal);
        return never;
      };
      once(silent, "pay", options)
        .run("k", work)
        .catch(() => {});
    });
    await clock.advance(1);
    (await began).addEventListener("abort", () => (isStopped = true));
    await clock.advance(3_000);
    isSilent = true;
    const next = q.once("pay", options).run("k", () => isStopped);
    assert.deepEqual(await clock.runUntil(next), { ok: true, value: true, duplicate: false });
  });

  test("[ONC-14] close() lets the work finish, and stores its result", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const other = await world.another("other");
    const running = other.q.once("pay", options).run("k", async ({ signal }) => {
      await clock.sleep(20_000);
      signal.throwIfAborted();
      return "charged";
    });
    await clock.advance(1);
    const closed = other.q.close();
    assert.deepEqual(await clock.runUntil(running), {
      ok: true,
      value: "charged",
      duplicate: false,
    });
    await clock.runUntil(closed);
    const again = await q.once("pay", options).run("k", () => "again");
    assert.deepEqual(again, { ok: true, value: "charged", duplicate: true });
  });

  test("[ONC-14] work that reads its aborted signal in a copy, and then returns, is not done", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const other = await world.another("other");
    const running = other.q.once("pay", options).run("k", async (attempt) => {
      await clock.sleep(1_000);
      return { ...attempt }.signal.aborted;
    });
    await clock.advance(1);
    const stopped = assert.rejects(running, { code: "SHUTDOWN", outcome: "indefinite" });
    await clock.runUntil(Promise.all([stopped, other.q.close({ drainMs: 0 })]));
    assert.equal((await q.once("pay", options).get("k"))?.state, "unknown");
  });

  test("[ONC-9] a key causes no writes while it waits for a call to resolve()", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const brief = { keepMs: 1_000, onUnknown: "hold" } as const;
    await assert.rejects(q.once("held", brief).run("k", () => Promise.reject(new Error("late"))));
    const revision = async (): Promise<number> =>
      (await q.commitment.keyspace.call({ kind: "status" })).revision;
    await clock.advance(10_000);
    const before = await revision();
    await clock.advance(600_000);
    assert.equal(await revision(), before);
  });
});

test("[ONC-17] an expired claim is an unknown outcome, and its late result still counts", async () => {
  await using world = await virtual({ strict: true });
  const keys = world.q.once("late", { keepMs: 60_000, onUnknown: "hold", claimMs: 1_000 });
  const begun = await keys.begin("k");
  assert.ok(begun.ok && !begun.duplicate);
  await world.clock.advance(100_000);
  assert.deepEqual((await keys.explain()).unknownKeys, ["k"]);
  assert.equal((await keys.finish(`forged:k`, 0)).ok, false);
  await assert.rejects(keys.finish(":k", 0), { code: "INVALID" });
  assert.deepEqual(await keys.finish(begun.claimId, 1), { ok: true, duplicate: false });
  const { deleteAt, claimExpiresAt } = (await keys.get("k")) ?? {};
  assert.ok(Math.abs(Number(deleteAt) - Number(begun.expiresAt) - 159_000) < 500);
  assert.equal(claimExpiresAt, undefined);
  await world.clock.advance(300_000);
  assert.deepEqual(await world.q.explain("late"), []);
});

test("[ONC-4] a key that `hold` has refused waits for resolve, although it began under `rerun`", async () => {
  await using world = await virtual({ strict: true });
  await assert.rejects(world.q.once("pay", options).run("k", () => assert.fail()));
  const pay = world.q.once("pay", { ...options, onUnknown: "hold" });
  for (const _ of [1, 2]) {
    const result = await pay.run("k", () => 1);
    assert.deepEqual([result.ok || result.reason, (await pay.explain()).unknown], ["unknown", 1]);
    await world.clock.advance(2 * DAY_MS);
  }
  await pay.resolve("k", { result: 1 });
  await world.clock.advance(2 * DAY_MS);
  assert.equal((await pay.explain()).keys, 0);
});
