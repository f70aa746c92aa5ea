/**
 * Tests how the leader fires deadlines: timing, batching and
 * failures.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { procedure, type Procedure } from "../../../src/contract/procedure.ts";
import { SimMachine } from "./sim-machine.ts";

interface Work {
  readonly name: string;
  /** How many times the procedure runs. Each run schedules the next one without a delay. */
  readonly pages?: number;
  /**
   * The name of a required key. If the key is missing, the procedure makes its write and then
   * throws.
   */
  readonly needs?: string;
}

/** Writes the current time to `done/<name>`. The version of that key counts the runs. */
const work: Procedure<Work, void> = procedure(
  "test/deadline/work@1",
  (tx, { name, pages = 1, needs }) => {
    tx.put(utf8(`done/${name}`), utf8(String(tx.now)));
    if (needs !== undefined && tx.get(utf8(needs)) === undefined) throw new Error("not yet");
    if (pages > 1) tx.setDeadline(tx.now, name, work, { name, pages: pages - 1 });
  },
  ({ name }) => name,
);

const plan: Procedure<Work & { readonly atMs: number }, void> = procedure(
  "test/deadline/plan@1",
  (tx, args) => tx.setDeadline(args.atMs, args.name, work, args),
  ({ name }) => name,
);

async function startNode(segmentBytes = 4 << 20) {
  const machine = new SimMachine();
  const { driver, keyspace } = await machine.start([work, plan], segmentBytes);
  const planIn = async (delayMs: number, all: readonly Work[]): Promise<number> => {
    const atMs = Math.ceil(driver.status().time) + delayMs;
    await machine.until(Promise.all(all.map((each) => keyspace.run(plan, { ...each, atMs }))));
    return atMs;
  };
  const range = { kind: "range", key: utf8("done/"), end: utf8("done0") } as const;
  const done = async () => (await machine.until(keyspace.call(range))).kvs;
  const put = (key: string) =>
    machine.until(keyspace.call({ kind: "put", key: utf8(key), value: utf8("") }));
  return { machine, driver, planIn, done, put, keyspace };
}

test("[DLN-1] a deadline runs on time, even between two clock ticks", async () => {
  const { machine, planIn, done } = await startNode();
  for (const delayMs of [30, 40.999, 133, 2_471]) {
    const atMs = await planIn(delayMs, [{ name: "größe" }]);
    await machine.pass(delayMs + 200);
    const lateMs = Number((await done())[0]?.value) - atMs;
    assert.ok(lateMs >= 0 && lateMs <= 3, `${lateMs} ms late`);
  }
});

test("[DLN-1] 1,000 deadlines and 500 chained ones each run once, and together need at most 8 log entries", async () => {
  const { machine, driver, planIn, done } = await startNode();
  const many = Array.from({ length: 1_000 }, (_, at) => ({ name: `n${at}` }));
  await planIn(1_000, [...many, { name: "paged", pages: 500 }]);
  const before = driver.status().commitIndex;
  await machine.pass(2_000);
  const firings = (await done()).map(({ version }) => version);
  assert.deepEqual(firings, [...many.map(() => 1), 500]);
  const entries = driver.status().commitIndex - before;
  assert.ok(entries <= 8, `${entries} entries`);
});

test("[DLN-2] a deadline that throws has no effect, and is retried without blocking the others", async () => {
  const { machine, planIn, done, put } = await startNode();
  for (const key of ["due/", "due/00-no-time", "due/0000000000000001/no-json"]) await put(key);
  const failing = Array.from({ length: 300 }, (_, at) => ({ name: `a${at}`, needs: "repaired" }));
  await planIn(500, [...failing, { name: "z" }]);
  await machine.pass(600);
  assert.deepEqual(
    (await done()).map(({ key }) => key),
    ["done/z"],
  );
  await put("repaired");
  await machine.pass(1_200);
  assert.equal((await done()).filter(({ version }) => version === 1).length, 301);
});

test("[DLN-3] a deadline that keeps rescheduling itself does not block requests, other deadlines or close()", async () => {
  const { machine, driver, planIn, done } = await startNode(64 * 512);
  await planIn(0, [{ name: "endless", pages: Number.MAX_SAFE_INTEGER }]);
  await planIn(0, [{ name: "other" }]);
  await machine.pass(10);
  assert.equal((await done()).length, 2);
  await machine.until(driver.close());
});

test("[DLN-3] a deadline does not wait for a backlog of large writes to finish", async () => {
  const { machine, planIn, done, keyspace } = await startNode(16 << 20);
  await planIn(0, [{ name: "urgent" }]);
  const write = { kind: "put", key: utf8("big"), value: utf8("x".repeat(1 << 20)) } as const;
  const flood = Array.from({ length: 20 }, () => keyspace.call(write));
  const last = (await machine.until(Promise.all(flood))).at(-1)?.revision ?? 0;
  assert.ok(((await done())[0]?.modRevision ?? Infinity) < last);
});
