/** Tests moves of partitions in virtual time: with a fault in each phase, and in a rolling restart. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import { group } from "../../../../src/mechanisms/assignment/group/group.ts";
import { define } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";
import { Ledger, untilAborted } from "./ledger.ts";
import { Receiver } from "./receiver.ts";

const TTL_MS = 2_000;
const NAMES = ["first", "second", "third"];
const Shared = define.group("g", { partitions: 3 });

/**
 * Moves one partition, and hits `victim` in the phase with the given number. The phases are: before
 * and after each step of any member, a callback's start, its abort, and its end. Returns false if
 * the move has fewer phases.
 *
 * Each member is in turn the old owner, the new owner, and the one that has no part in the move.
 * Every step computes the assignment, so that covers the assigning process too.
 */
async function hitInPhase(
  cause: "joins" | "leaves",
  fault: "kill" | "pause",
  victim: string,
  phase: number,
): Promise<boolean> {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  const { clock } = world;
  const [ledger, stop] = [new Ledger(), new AbortController()];
  const processes = new Map<string, Awaited<ReturnType<typeof world.another>>>();
  for (const name of NAMES) processes.set(name, await world.another(name));
  let [left, hitAt] = [Infinity, NaN];
  const nextPhase = (): void => {
    if (left-- !== 0) return;
    hitAt = clock.elapsedMs;
    if (fault === "kill") processes.get(victim)?.kill();
    else processes.get(victim)?.pause(5 * TTL_MS);
  };
  const observing: Wrap = (inner) => ({
    run: (...all) => (nextPhase(), inner.run(...all).finally(nextPhase)),
  });
  const start = async (name: string): Promise<void> => {
    const callback = ledger.callback(name, async ({ signal }) => {
      nextPhase();
      await untilAborted(signal);
      nextPhase();
      await clock.sleep(100);
      nextPhase();
    });
    const signal = name === "third" ? stop.signal : undefined;
    group(wrapped(must(processes.get(name), name).q, observing), Shared).work(callback, { signal });
    await clock.advance(200);
  };
  for (const name of cause === "joins" ? NAMES.slice(0, 2) : NAMES) await start(name);
  left = phase;
  if (cause === "joins") await start("third");
  else stop.abort();
  await clock.advance(300);
  left = Infinity;
  if (Number.isNaN(hitAt)) return false;

  const what = `${victim} in phase ${phase}`;
  const staying = NAMES.filter((name) => cause === "joins" || name !== "third");
  const assertShared = (names: readonly string[]): void => {
    const counts = ledger.counts(...names);
    assert.deepEqual(
      names.flatMap((name) => ledger.of(name)).toSorted((a, b) => a - b),
      [0, 1, 2],
      what,
    );
    assert.ok(Math.max(...counts) - Math.min(...counts) <= 1, what);
  };
  await clock.advance(hitAt + TTL_MS + 1_000 - clock.elapsedMs);
  assertShared(staying.filter((name) => name !== victim));
  if (fault === "pause") {
    await clock.advance(5 * TTL_MS);
    assertShared(staying);
  }
  assert.deepEqual(ledger.violations, [], what);
  return true;
}

const CASES = [
  ["joins", "kill"],
  ["leaves", "kill"],
  ["joins", "pause"],
  ["leaves", "pause"],
] as const;

for (const [cause, fault] of CASES)
  test(`[GRP-5] a member ${cause}: after a ${fault} of any member in any phase, each partition has one owner within the TTL plus 1 s`, async (t) => {
    let runs = 0;
    for (const victim of NAMES)
      for (let phase = 0; await hitInPhase(cause, fault, victim, phase); phase++) runs++;
    t.diagnostic(`${runs} runs`);
    assert.ok(runs >= 3 * 9, `${runs} runs`);
  });

test("[GRP-6] a rolling restart of 6 members under load moves no more partitions than needed, and applies nothing twice", async () => {
  await using world = await virtual();
  const { clock } = world;
  const receiver = new Receiver(() => clock.elapsedMs);
  const start = async (): Promise<() => Promise<void>> => {
    const { q } = await world.another("member");
    q.group("g", { partitions: 24 }).work(async ({ partition, token, signal }) => {
      for (let item = receiver.open(partition, token); !signal.aborted; item++) {
        await clock.sleep(100);
        receiver.apply(partition, token, item);
      }
    });
    await clock.advance(300);
    return () => clock.runUntil(q.close());
  };
  const stops = [];
  for (let count = 0; count < 6; count++) stops.push(await start());
  receiver.startMeasuring();
  for (const stop of stops) {
    await stop();
    await clock.advance(300);
    await start();
  }
  const { moves, refused, repeated, idleMsMax } = receiver.result();
  // Each restart moves the member's four partitions away, and four to its successor.
  assert.deepEqual({ moves, refused, repeated }, { moves: 6 * 8, refused: 0, repeated: 0 });
  assert.equal(idleMsMax, 100);
});
