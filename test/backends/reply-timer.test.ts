/** Tests in virtual time how long a request to PostgreSQL or Redis waits for its reply. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReplyTimer, type TimerOptions } from "../../src/backends/commands/reply-timer.ts";
import type { Clock } from "../../src/base/ports/clock.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";

const NEVER = new Promise<never>(() => {});

function start({ q, clock }: Virtual, sessionTtlMs = 50_000, mayBlock?: TimerOptions["mayBlock"]) {
  const timer = new ReplyTimer(q.commitment.clock, {
    sessionTtlMs,
    mayBlock: mayBlock ?? (() => false),
  });
  /** Resolves with the seconds after which an unanswered request fails. */
  const giveUp = async ({
    sentBytes = 100,
    limitMs = 0,
    arrivesMs = 0,
    holdsLock = false,
  } = {}): Promise<number> => {
    const sentAt = clock.elapsedMs;
    const socket = { bytesRead: () => Math.min(clock.elapsedMs - sentAt, arrivesMs) };
    await assert.rejects(
      timer.wait(NEVER, { socket, sentBytes, limitMs, holdsLock }),
      /no reply within/,
    );
    return Math.round((clock.elapsedMs - sentAt) / 1_000);
  };
  return { timer, giveUp };
}

for (const [what, request, seconds] of [
  ["a small request", {}, 3],
  ["an upload of 128 KiB", { sentBytes: 128 << 10 }, 7],
  ["an upload of 4 MiB", { sentBytes: 4 << 20 }, 15],
  ["a download that stops after 6 s", { arrivesMs: 6_000 }, 8],
  ["an endless download", { arrivesMs: Infinity }, 15],
  ["a request with a limit of its own", { limitMs: 60_000 }, 60],
] as const)
  test(`[PG-32] with a TTL of 50 s, ${what} fails after ${seconds} s`, async () => {
    await using world = await virtual();
    assert.equal(await world.clock.runUntil(start(world).giveUp(request)), seconds);
  });

test("[PG-32] the limit doubles after each timeout, and returns to 3 s after a quick reply", async () => {
  await using world = await virtual();
  const [{ clock }, { timer, giveUp }] = [world, start(world)];
  for (const seconds of [3, 6, 12, 15]) assert.equal(await clock.runUntil(giveUp()), seconds);
  await timer.wait(Promise.resolve(), { socket: {}, sentBytes: 100, limitMs: 0 });
  assert.equal(await clock.runUntil(giveUp()), 3);
});

test("[RED-41] a request waits for the upload ahead of it", async () => {
  await using world = await virtual();
  const { giveUp } = start(world);
  const both = Promise.all([giveUp({ sentBytes: 128 << 10 }), giveUp()]);
  assert.deepEqual(await world.clock.runUntil(both), [7, 7]);
});

test("[RED-41] an upload that has ended quickly extends no later request", async () => {
  await using world = await virtual();
  const { timer, giveUp } = start(world);
  await timer.wait(Promise.resolve(), { socket: {}, sentBytes: 1 << 20, limitMs: 0 });
  assert.equal(await world.clock.runUntil(giveUp()), 3);
});

test("[PG-32] with the default TTL, a connection that dies in an upload is left after 3 s", async () => {
  await using world = await virtual();
  assert.equal(await world.clock.runUntil(start(world, 10_000).giveUp({ sentBytes: 1 << 20 })), 3);
});

test("[PG-32] an upload that keeps being cut off gets half of the TTL, until one is quick", async () => {
  await using world = await virtual();
  const [{ clock }, { timer, giveUp }] = [world, start(world, 10_000)];
  const quick = (sentBytes: number) =>
    timer.wait(Promise.resolve(), { socket: {}, sentBytes, limitMs: 0 });
  for (const seconds of [3, 5, 5]) {
    assert.equal(await clock.runUntil(giveUp({ sentBytes: 1 << 20 })), seconds);
    await quick(64 << 10);
    assert.equal(await clock.runUntil(giveUp()), 3);
  }
  await quick(1 << 20);
  assert.equal(await clock.runUntil(giveUp({ sentBytes: 1 << 20 })), 3);
});

for (const [what, mayBlockMs, holdsLock, seconds] of [
  ["as long as the slowest link needs", Infinity, false, 37],
  ["until renewals no longer pass it", 12_500, false, 10],
  ["half of the TTL under the commit lock", Infinity, true, 5],
] as const)
  test(`[PG-32] the second attempt of a slow upload may take ${what}`, async () => {
    await using world = await virtual();
    const { clock } = world;
    const { giveUp } = start(world, 10_000, () => clock.elapsedMs < mayBlockMs);
    const upload = { sentBytes: 1 << 20, holdsLock };
    assert.equal(await clock.runUntil(giveUp(upload)), 3);
    assert.equal(await clock.runUntil(giveUp(upload)), seconds);
  });

test("[PG-32] a large reply may take as long as it keeps arriving, if renewals pass it", async () => {
  await using world = await virtual();
  const { clock } = world;
  const { timer } = start(world, 10_000, () => true);
  const socket = { bytesRead: () => 40 * Math.min(clock.elapsedMs, 20_000) };
  await assert.rejects(clock.runUntil(timer.wait(NEVER, { socket, sentBytes: 100, limitMs: 0 })));
  assert.equal(Math.round(clock.elapsedMs / 1_000), 22);
});

test("[PG-32] the reply to a read that nobody waits for is cut off, despite a call behind it", async () => {
  await using world = await virtual();
  const { clock } = world;
  const { timer } = start(world, 10_000, (kind) => kind !== "read");
  const small = { socket: { bytesRead: () => 40 * clock.elapsedMs }, sentBytes: 100, limitMs: 0 };
  const read = timer.wait(NEVER, { ...small, isRead: true });
  timer.wait(clock.sleep(5_000), { ...small }).catch(() => {});
  await assert.rejects(clock.runUntil(read));
  assert.equal(Math.round(clock.elapsedMs / 1_000), 3);
});

for (const [what, sentBytes, readBytes, isBlocked] of [
  ["a slow upload", 1 << 20, 0, true],
  ["a slow download", 100, 1 << 20, true],
  ["a slow backend", 100, 100, false],
] as const)
  test(`[PROC-SPARE] ${what} ${isBlocked ? "blocks" : "does not block"} its connection`, async () => {
    await using world = await virtual();
    const [{ clock }, { timer }] = [world, start(world)];
    const socket = { bytesRead: () => (clock.elapsedMs > 0 ? readBytes : 0) };
    void timer.wait(clock.sleep(2_000), { socket, sentBytes, limitMs: 0 });
    const seen = [];
    for (const ms of [900, 200, 1_000])
      seen.push(await clock.advance(ms).then(() => timer.isBlocked));
    assert.deepEqual(seen, [false, isBlocked, false]);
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

for (const [sentBytes, blocks] of [
  [1 << 20, true],
  [100, false],
] as const)
  test(`[PROC-SPARE] a request of ${sentBytes} bytes that is cut off ${blocks ? "still blocks" : "does not block"} its connection for a second`, async () => {
    await using world = await virtual();
    const [{ clock }, { timer, giveUp }] = [world, start(world, 10_000)];
    await clock.runUntil(giveUp({ sentBytes }));
    const seen = [];
    for (const ms of [900, 200]) seen.push(await clock.advance(ms).then(() => timer.isBlocked));
    assert.deepEqual(seen, [blocks, false]);
  });

for (const [what, bytesAt, isSlow] of [
  ["arrives at 64 kB/s", (ms: number) => 64 * ms, true],
  ["arrives at 10 MB/s", (ms: number) => 10_000 * ms, false],
  ["begins early and ends late", (ms: number) => (ms < 500 ? 50 : 20_000), false],
] as const)
  test(`[EXE-36] a reply that ${what} ${isSlow ? "shows" : "does not show"} a slow link`, async () => {
    await using world = await virtual();
    const [{ clock }, { timer }] = [world, start(world)];
    const socket = { bytesRead: () => bytesAt(clock.elapsedMs) };
    await clock.runUntil(timer.wait(clock.sleep(900), { socket, sentBytes: 100, limitMs: 0 }));
    assert.equal(timer.downloadsSlowly, isSlow);
    await clock.advance(5_000);
    assert.equal(timer.downloadsSlowly, false);
  });
