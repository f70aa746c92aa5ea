/** Moves through an export file, between stores in this process. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { exportSource, ExportTarget } from "../../../src/cli/move/export-file.ts";
import { MAGIC } from "../../../src/cli/move/frames.ts";
import { cancel, run } from "../../../src/cli/move/move.ts";
import type { Store } from "../../../src/cli/move/store.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { diesAt, fill, filled, hooked, memory, moveOf, serves, storeOf } from "./in-process.ts";
import { checkSamples, clientOf, PAST, writeSamples } from "./samples.ts";

async function setUp(t: TestContext, clock = hostClock) {
  const directory = mkdtempSync(join(tmpdir(), "quorate-export-"));
  const [a, b, path] = [await memory("a", clock), await memory("b"), join(directory, "file")];
  t.after(() => Promise.all([a.close(), b.close()]));
  t.after(() => rmSync(directory, { recursive: true }));
  const exportFrom = async (source: Store): Promise<void> => {
    const target = new ExportTarget(path);
    await run(moveOf(source, target)).finally(() => target.close());
  };
  const importMove = async (target: Store) => moveOf(await exportSource(path, target), target);
  return { a, b, path, exportFrom, importMove };
}

test("[MIG-8] live data of every primitive goes through a file, and its deadlines fire", async (t) => {
  const { a, b, exportFrom, importMove } = await setUp(t, PAST);
  await using writer = clientOf(a, PAST);
  await writeSamples(writer, "shop");
  await exportFrom(storeOf(a, PAST));
  await run(await importMove(storeOf(b)));
  await using reader = clientOf(b, hostClock);
  await checkSamples(reader, "shop");
});

test("[MIG-2] [MIG-10] a file appears only after its source has moved, and both halves resume", async (t) => {
  for (let at = 0; at < 8; at++) {
    const { a, b, path, exportFrom, importMove } = await setUp(t);
    await fill(a, 3);
    const data = await filled(a);
    await assert.rejects(exportFrom(storeOf(hooked(a, diesAt(at % 4)))));
    assert.deepEqual(readdirSync(dirname(path)), []);
    await exportFrom(storeOf(a));
    assert.deepEqual([await serves(a), statSync(path).mode & 0o777], [false, 0o600]);
    await assert.rejects(run(await importMove(storeOf(hooked(b, diesAt(at))))));
    if (at === 3) assert.ok((await cancel(await importMove(storeOf(b)))) && (await serves(b)));
    await run(await importMove(storeOf(b)));
    assert.deepEqual(await filled(b), data);
    assert.equal(await cancel(await importMove(storeOf(b))), false);
  }
});

test("[MIG-10] a file that is cut short, changed or extended never opens a target", async (t) => {
  const { a, b, path, exportFrom, importMove } = await setUp(t);
  await fill(a, 2);
  await exportFrom(storeOf(a));
  const intact = readFileSync(path);
  const frames: Buffer[] = [];
  for (let at = MAGIC.length; at < intact.length; at += frames.at(-1)?.length ?? 0)
    frames.push(intact.subarray(at, at + 8 + intact.readUInt32BE(at)));
  const broken = [
    ...frames.map((frame) => Buffer.concat([MAGIC, ...frames.filter((it) => it !== frame)])),
    Buffer.concat([intact, ...frames]),
  ];
  for (let at = intact.length - 1; at >= 0; at -= 7)
    broken.push(intact.subarray(0, at), Buffer.from(intact.with(at, (intact[at] ?? 0) ^ 4)));
  for (const bytes of broken) {
    writeFileSync(path, bytes);
    await assert.rejects(importMove(storeOf(b)).then(run), { code: /^(DAMAGED|LAYOUT)$/ });
    assert.deepEqual(await filled(b), []);
  }
  writeFileSync(path, intact);
  await run(await importMove(storeOf(b)));
  assert.equal((await filled(b)).length, 2);
});
