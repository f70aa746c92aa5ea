/**
 * Fills one store through each primitive in turn, and checks that it drains without an operator.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { FILLERS } from "../../mechanisms/tables.ts";
import { type Filler, idOf, KEEP_MS } from "./fillers.ts";
import { fill, forEach, isQuota, type SmallStore, withSmallStore } from "./small-store.ts";

/** A sweep that missed an entry waits a minute before it looks again. */
const DRAINED_MS = 2 * KEEP_MS + 61_000;

export function fullStoreSuite(quotaBytes: number): void {
  for (const [name, filler] of Object.entries(FILLERS))
    test(`[FULL-1] [FULL-2] [FULL-4] a store of ${quotaBytes} bytes that ${name} has filled drains`, (t) =>
      withSmallStore(quotaBytes, async (store) => {
        const { count, bytesEach } = await fillAndDrain(store, filler, quotaBytes);
        t.diagnostic(`${name}: ${count} items of ${bytesEach} bytes`);
        const documented = filler.size.bytes;
        assert.ok(
          Math.abs(documented - bytesEach) <= 0.2 * bytesEach,
          `the profile gives ${documented} bytes for ${name}, but an item takes ${bytesEach}`,
        );
      }));
}

async function fillAndDrain(
  store: SmallStore,
  filler: Filler,
  quotaBytes: number,
): Promise<{ readonly count: number; readonly bytesEach: number }> {
  const { clock, driver } = store;
  const producer = await store.connect();
  const add = (item: number): Promise<unknown> => filler.add(producer.q, idOf(item), clock);
  const items = [...(await fill(add))];
  // A wave of events is one request, which is refused as a whole. Single events may still fit.
  const first = (items.at(-1) ?? -1) + 1;
  for (const item of await fill((at) => add(first + at), 1)) items.push(first + item);
  await clock.sleep(1_000);
  const fullBytes = await store.usedBytes();
  assert.ok(fullBytes > 0.84 * quotaBytes, `refused at ${fullBytes} bytes`);
  assert.ok(driver.status().bytes <= quotaBytes, `${driver.status().bytes} bytes with history`);
  assert.deepEqual(driver.status().alarms, ["NOSPACE"]);
  assert.equal(store.warnings.length, 1);

  const { q } = await store.connect();
  const put = (): Promise<unknown> => q.kv.put("new", "x".repeat(quotaBytes / 50));
  await assert.rejects(put, isQuota);
  if (filler.isLock !== true) await lockAndElect(q);
  await filler.finish?.(q, items);
  producer.kill();
  await clock.sleep(DRAINED_MS);

  const { reuse, remove } = filler;
  if (reuse !== undefined) await forEach(items, (item) => reuse(q, idOf(item)));
  if (remove !== undefined) {
    // Start with a full store, even if the producer's session has freed some of it.
    const padding = await fill((item) => q.kv.put(`padding/${item}`, "x".repeat(1_000)));
    await forEach(items, async (item) => assert.ok(await remove(q, idOf(item)), "it was dropped"));
    await forEach(padding, (item) => q.kv.delete(`padding/${item}`));
  }
  // The counts and last ends of a queue stay. They have a bound of their own.
  const { kvs } = await q.commitment.keyspace.call({
    kind: "range",
    key: utf8("a"),
    end: utf8("z"),
  });
  const history = kvs.filter(({ key }) => /^(q|outbox)\/\w+\/H..$/.test(key));
  const leftBytes = history.reduce(
    (left, { value }) => left - value.length,
    await store.usedBytes(),
  );
  assert.ok(leftBytes < 4_096, `${leftBytes} bytes are left`);
  assert.deepEqual(driver.status().alarms, []);
  await put();
  await lockAndElect(q);
  return { count: items.length, bytesEach: Math.round(fullBytes / items.length) };
}

async function lockAndElect(q: Quorate): Promise<void> {
  assert.ok((await q.lock("report").tryRun(() => {})).ok);
  const lease = await q.lock("import").lease({ ttlMs: 1_000 });
  assert.ok(lease.ok);
  await using _leadership = await q.election("poller").campaign();
}
