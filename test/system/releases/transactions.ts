/** What the SQL transactions of an application leave in the tables of PostgreSQL. */
import assert from "node:assert/strict";
import pg from "pg";
import { define } from "../../../src/sdk/index.ts";
import type { Primitives } from "../../../src/sdk/quorate.ts";
import { all, DAY_MS, eventually, take } from "./samples.ts";
import { claimOne } from "./work.ts";

const KEYS = { keepMs: DAY_MS, onUnknown: "rerun" } as const;
const ODD_KEY = 'ré"sumé\\\n';
const MAIL = define.queue("staged", { keepResultMs: DAY_MS, retry: { attempts: 7 } });

async function begin(url: string): Promise<pg.Client> {
  const tx = new pg.Client(url);
  tx.on("error", () => {});
  await tx.connect();
  await tx.query("begin");
  return tx;
}

/**
 * Returns a function that sends the commit of the last transaction. Its calls stay staged if the
 * caller takes the dump before this process runs anything else.
 */
export async function writeTransactions(q: Primitives, url: string): Promise<() => void> {
  const tx = await begin(url);
  for (const key of ["moved", ODD_KEY]) await q.once("in tx", KEYS).run(key, () => key, { tx });
  await q.inbox("inbox", { keepMs: DAY_MS }).receive("message", () => {}, { tx });
  await q.sagaGuard("in tx", { keepMs: DAY_MS }).run("step", () => "result", { tx });
  await q.guard("in tx").admit({ token: 7, key: "ann" }, { tx });
  await tx.query("commit");

  const seats = q.inventory("staged", { holdMs: DAY_MS });
  await seats.stock(["seat"]);
  const hold = await seats.hold(["seat"], { for: "ann" });
  assert.ok(hold.ok);
  await tx.query("begin");
  await seats.confirm(hold.id, { key: "payment", tx });
  await q.queue(MAIL).add("plain", { id: "plain", tx });
  await q.queue(MAIL).add("of a tenant", { tenant: "ann", key: "order", tx });
  await q.outbox("staged").publish("message", { tx });
  await q.saga("staged").start("input", { id: "run", tx });
  await q.topic("staged").publish("event", { tx });
  await q.once("in tx", KEYS).run("staged", () => "staged", { tx, payload: { cents: 5 } });
  return () => void tx.query("commit").catch(() => {});
}

export async function checkTransactions(q: Primitives, url: string): Promise<void> {
  const tx = await begin(url);
  try {
    await checkRecords(q, tx);
    await tx.query("commit");
    await eventually(async () => (await tx.query("select from quorate.staged")).rowCount === 0);
  } finally {
    await tx.end();
  }
  for (const payload of ["plain", "of a tenant"]) {
    const job = await claimOne(q, "staged", DAY_MS);
    assert.deepEqual([job.payload, job.maxAttempts], [payload, 7]);
    await q.queue("staged").complete(job.claimId);
    assert.equal((await q.queue("staged").get(job.id))?.state, "done");
  }
  const relayed = await take(1, (handler, options) => q.outbox("staged").relay(handler, options));
  assert.deepEqual(relayed, ["message"]);
  assert.equal((await q.saga("staged").get("run"))?.input, "input");
  const events = await all(q.topic("staged").read({ follow: false }));
  assert.deepEqual(
    events.map(({ payload }) => payload),
    ["event"],
  );
  assert.equal((await q.inventory("staged").explain()).sold, 1);
}

async function checkRecords(q: Primitives, tx: pg.Client): Promise<void> {
  const keys = q.once("in tx", KEYS);
  const mustNotRun = (): never => assert.fail("the work ran again");
  for (const key of ["moved", ODD_KEY]) {
    const replay = { ok: true, value: key, duplicate: true };
    assert.deepEqual(await keys.run(key, mustNotRun), replay);
    assert.deepEqual(await keys.run(key, mustNotRun, { tx }), replay);
  }
  const other = await keys.run("staged", mustNotRun, { tx, payload: { cents: 6 } });
  assert.equal(!other.ok && other.reason, "mismatch");
  assert.ok((await q.inbox("inbox").receive("message", mustNotRun, { tx })).duplicate);
  const results: unknown[] = [];
  const guard = q.sagaGuard("in tx", { keepMs: DAY_MS });
  await guard.compensate("step", ({ result }) => results.push(result), { tx });
  assert.deepEqual(results, ["result"]);
  assert.equal((await q.guard("in tx").last())?.token, 7);
}
