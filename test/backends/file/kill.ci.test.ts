/**
 * Runs four processes under load on one data directory, and repeatedly kills the serving process.
 */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import { rounds, SEED } from "../../support/effort.ts";
import { connect } from "../../../src/sdk/index.ts";
import type { Quorate } from "../../../src/sdk/quorate.ts";
import { ProcessGroup, type Member } from "./processes.ts";
import { END, listKey } from "./layout.ts";

const MEMBERS = 4;
/** The session TTL. It is longer than any process needs to take over the directory after a kill. */
const TTL_MS = 30_000;
/**
 * More commands than a child process can have in flight during a kill. Once this many are
 * acknowledged, at least one was sent after the kill.
 */
const NEW_COMMANDS = 6;

/**
 * Asserts that every acknowledged command of `member` was executed, and that no command was
 * executed twice.
 */
async function assertOnce(q: Quorate, member: Member): Promise<void> {
  const { kvs } = await q.commitment.keyspace.call({
    kind: "range",
    key: listKey(member.name, ""),
    end: listKey(member.name, END),
  });
  const found = new Map(kvs.map((kv) => [Number(kv.key.split("/").at(-1)), kv.version]));
  for (const number of member.acknowledged)
    assert.equal(found.get(number), 1, `[ATT-3] ${member.name} ${number} of ${found.size}`);
  for (const [number, version] of found)
    assert.equal(version, 1, `[ATT-3] ${member.name} ${number} happened ${version} times`);
}

async function assertHeld(q: Quorate, member: Member): Promise<void> {
  const again = await q.lock(`own/${member.name}`).tryAcquire();
  assert.ok(!again.ok, `[ATT-4] the lock of ${member.name} was free`);
  assert.equal(again.holderToken, member.token, `[ATT-4] the lock of ${member.name}`);
}

test(`[ATT-2] [ATT-3] [ATT-4] killing the serving process loses no write, lock or event (${MEMBERS} processes)`, async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "quorate-attach-"));
  const random = prng(SEED);
  const group = new ProcessGroup(directory, TTL_MS);
  const all: Member[] = [];
  const add = (): void => void all.push(group.add());
  const gapsMs: number[] = [];
  try {
    for (let count = 0; count < MEMBERS; count++) add();
    for (const _ of rounds({ count: 100, ms: 8_000 })) {
      await group.progress(NEW_COMMANDS + random.below(10));
      const serving = await group.serving();
      for (const member of group.alive) member.slowestMs = 0;
      await group.kill(serving);
      // Sometimes also kill one of the processes that compete to take over.
      const other = [...group.alive][random.below(MEMBERS - 1)];
      const both = random.chance(1, 5) && other !== undefined;
      if (both) await group.kill(other);
      await group.progress(NEW_COMMANDS);
      gapsMs.push(Math.max(...[...group.alive].map((member) => member.slowestMs)));
      add();
      if (both) add();
    }
    await group.progress(NEW_COMMANDS);
    const q = await connect(`file:${directory}`);
    for (const member of group.alive) await assertHeld(q, member);
    for (const member of group.alive) member.send({ kind: "end" });
    for (const member of group.alive) assert.equal(await member.exited, 0, member.name);
    for (const member of all) await assertOnce(q, member);
    await q.close();
  } finally {
    for (const member of group.alive) member.child.kill("SIGKILL");
    await rm(directory, { recursive: true, force: true });
  }
  assert.deepEqual(group.faults, []);
  for (const { token, floor, name } of all)
    assert.ok(token === 0 || token > floor, `[ATT-4] ${name} has token ${token} after ${floor}`);
  for (const { ended, name } of group.alive) {
    assert.equal(ended?.lost, false, `[ATT-4] ${name} lost its lock`);
    // The watch must see each change exactly once. The order is not checked, because concurrent
    // commands may commit in any order.
    const seen = ended?.seen ?? [];
    assert.equal(new Set(seen).size, seen.length, `[ATT-5] ${name} saw a change twice`);
    assert.equal(seen.length, ended?.sent, `[ATT-5] ${name} missed a change`);
  }
  const sorted = gapsMs.toSorted((a, b) => a - b);
  const at = (part: number): string =>
    (sorted[Math.floor((sorted.length - 1) * part)] ?? 0).toFixed(0);
  const count = all.reduce((sum, member) => sum + member.acknowledged.size, 0);
  t.diagnostic(
    `${count} commands acknowledged, shared lock acquired ${group.entered} times; call latency during takeover: p50 ${at(0.5)} ms, p90 ${at(0.9)} ms, max ${at(1)} ms`,
  );
});
