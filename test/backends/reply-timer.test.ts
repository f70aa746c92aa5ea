/** Tests in virtual time how long a request to PostgreSQL or Redis waits for its reply. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReplyTimer } from "../../src/backends/commands/reply-timer.ts";
import type { Clock } from "../../src/base/ports/clock.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";

const NEVER = new Promise<never>(() => {});

function start({ q, clock }: Virtual) {
  const timer = new ReplyTimer(q.commitment.clock);
  /** Resolves with the seconds after which an unanswered request fails. */
  const giveUp = async ({ sentBytes = 100, limitMs = 0, arrivesMs = 0 } = {}): Promise<number> => {
    const sentAt = clock.elapsedMs;
    const socket = { bytesRead: () => Math.min(clock.elapsedMs - sentAt, arrivesMs) };
    await assert.rejects(timer.wait(NEVER, { socket, sentBytes, limitMs }), /no reply within/);
    return Math.round((clock.elapsedMs - sentAt) / 1_000);
  };
  return { timer, giveUp };
}

for (const [what, request, seconds] of [
  ["a small request", {}, 3],
  ["an upload of 4 MiB", { sentBytes: 4 << 20 }, 7],
  ["a download that stops after 20 s", { arrivesMs: 20_000 }, 22],
  ["a request with a limit of its own", { limitMs: 60_000 }, 60],
] as const)
  test(`[PG-32] ${what} fails after ${seconds} s`, async () => {
    await using world = await virtual();
    assert.equal(await world.clock.runUntil(start(world).giveUp(request)), seconds);
  });

test("[RED-41] a request waits for the upload ahead of it", async () => {
  await using world = await virtual();
  const { giveUp } = start(world);
  const both = Promise.all([giveUp({ sentBytes: 4 << 20 }), giveUp()]);
  assert.deepEqual(await world.clock.runUntil(both), [7, 7]);
});

test("[RED-41] an upload that has ended quickly extends no later request", async () => {
  await using world = await virtual();
  const { timer, giveUp } = start(world);
  await timer.wait(Promise.resolve(), { socket: {}, sentBytes: 1 << 20, limitMs: 0 });
  assert.equal(await world.clock.runUntil(giveUp()), 3);
});

test("[PG-32] a pause between a timer and its check does not drop a waiting reply", async () => {
  let nowMs = 0;
  const due: (() => void)[] = [];
  const clock: Clock = {
    monotonicMs: () => nowMs,
    wallMs: () => nowMs,
    after: (_, fire) => (due.push(fire), () => {}),
    soon: (fire) => void due.push(fire),
  };
  const transfer = { socket: {}, sentBytes: 100, limitMs: 0 };
  const waiting = new ReplyTimer(clock).wait(Promise.resolve("reply"), transfer);
  for (nowMs of [1_000, 5_000]) due.shift()?.();
  assert.equal(await waiting, "reply");
});
