/** One order that leaves its id in every kind that `q.find` searches. */
import assert from "node:assert/strict";
import type pg from "pg";
import type { FindResult, Primitives } from "../../../src/sdk/index.ts";

export const SECRET = { card: "sesame" };
export const KEYS = { keepMs: 3_600_000, onUnknown: "rerun" } as const;
/** What `placeOrder` leaves for the id `order/42`, oldest first. */
export const ORDER = [
  "once stripe done",
  "queue reminders cancelled",
  "saga ship running",
  "lock order/42 held",
  "outbox hooks ready",
  "inventory seats held",
  "queue emails ready",
];

export function linesOf({ items }: FindResult): string[] {
  return items.map(({ kind, name, state }) => `${kind} ${name} ${state}`);
}

export async function placeOrder(q: Primitives, id: string, pause?: () => Promise<unknown>) {
  await q.inventory("seats").stock(["A1"]);
  await q.queue("reminders").add(SECRET, { id });
  for (const step of [
    () => q.once("stripe", KEYS).run(id, () => SECRET),
    () => q.queue("reminders").cancel(id),
    () => q.saga("ship").start(SECRET, { id }),
    () => q.lock(id).lease({ ttlMs: 600_000 }),
    () => q.outbox("hooks").publish(SECRET, { id }),
    () => q.inventory("seats").hold(["A1"], { for: id, holdMs: 600_000 }),
    () => q.queue("emails").add(SECRET, { id }),
  ]) {
    await step();
    await pause?.();
  }
}

/** Commits a key, a job and a run in one transaction. */
export async function receiveWebhook(q: Primitives, pool: pg.Pool, id: string): Promise<void> {
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    const work = async () => {
      await q.queue("tenant/acme/billing").add(SECRET, { id, tx });
      await q.saga("ship").start(SECRET, { id, tx });
      return SECRET;
    };
    assert.ok((await q.once("stripe", KEYS).run(id, work, { tx })).ok);
    await tx.query("commit");
  } finally {
    tx.release();
  }
}
