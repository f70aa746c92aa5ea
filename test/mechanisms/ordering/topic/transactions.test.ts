/** Tests `transact` in the handlers of a topic under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import { take } from "../../../support/shorthands.ts";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import type { RunningEvent } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { lagOf, publishNumbers } from "./consumers.ts";
import { observed } from "../../handlers/observed.ts";

const group = "billing";
const onError = (): void => {};
const once = { retry: { attempts: 1 }, onFailure: "dead-letter" } as const;
type Event = RunningEvent<number>;

/** Appends the event's payload to a key, after `before` has run in the transaction. */
function apply({ payload, transact }: Event, before?: () => unknown): Promise<unknown> {
  return transact(async (tx) => {
    await before?.();
    tx.put("applied", `${(await tx.get("applied"))?.value ?? ""}${payload}`);
  });
}

function refuseOne({ payload }: Event): void {
  if (payload === 1) throw new Error("no");
}

async function resultsOf(
  events: readonly Event[],
  handle: (event: Event) => Promise<unknown>,
): Promise<unknown[]> {
  const results = [];
  for (const event of events) results.push(await handle(event).catch((error: unknown) => error));
  return results;
}

type Sleep = (ms: number) => Promise<unknown>;
const BATCHES: Record<
  string,
  [handler: (events: readonly Event[], sleep: Sleep) => unknown, applied: string, letters: number[]]
> = {
  "a transaction fails": [
    (events) => resultsOf(events, (event) => apply(event, () => refuseOne(event))),
    "0234",
    [1],
  ],
  "an event fails before its transaction": [
    (events) => resultsOf(events, async (event) => (refuseOne(event), await apply(event))),
    "0234",
    [1],
  ],
  "the handler ignores all errors": [
    async (events) => void (await resultsOf(events, (e) => apply(e, () => refuseOne(e)))),
    "0234",
    [],
  ],
  "the transactions begin together": [
    (events, sleep) => Promise.all(events.map((e) => apply(e, () => sleep(50 - 10 * e.payload)))),
    "01234",
    [],
  ],
  "the last transaction begins first": [
    (events, sleep) =>
      resultsOf(events.toReversed(), (event) => sleep(1).then(() => apply(event))).then(() => {}),
    "01234",
    [],
  ],
  "the transactions are not awaited": [
    (events, sleep) => events.forEach((event) => void apply(event, () => sleep(200))),
    "01234",
    [],
  ],
};

for (const [title, [handler, applied, letters]] of Object.entries(BATCHES))
  test(`[CON-16] a batch with one transaction per event loses none if ${title}`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const orders = q.topic<number>("orders", once);
    await publishNumbers(orders, 5);
    const sleep: Sleep = (ms) => clock.sleep(ms);
    orders.workBatches((events) => handler(events, sleep), { group, size: 5, onError });
    await clock.advance(2_000);
    assert.equal((await q.kv.get("applied"))?.value, applied);
    const dead = (await take(orders.deadLetters())).map(({ payload }) => payload);
    assert.deepEqual([dead, (await lagOf(orders)).lag], [letters, 0]);
  });

test("[CON-16] the gaps of a compacted topic do not split a batch", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const prices = q.topic<number>("prices", { retention: { latestPerKey: true } });
  await prices.publishMany(["a", "b", "b", "c", "c"].map((key, payload) => ({ payload, key })));
  await clock.advance(5_000);
  let calls = 0;
  prices.workBatches((events) => (calls++, resultsOf(events, apply)), { group, size: 3 });
  await clock.advance(1_000);
  assert.deepEqual([(await q.kv.get("applied"))?.value, calls], ["024", 1]);
});

test("[CON-17] a transaction waits for room in a full store, and its event loses no attempt", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await publishNumbers(q.topic<number>("orders"), 2);
  const { on, state } = observed(q);
  let [isFull, calls] = [true, 0];
  const full = fail("QUOTA", { object: "store", what: "is full", remedy: "" });
  state.around = (args, call) =>
    isFull && args.includes('"writes"') ? Promise.reject(full) : call();
  topic<number>(on, "orders", once).work((event) => (calls++, apply(event)), { group, onError });
  await clock.advance(60_000);
  isFull = false;
  await clock.advance(10_000);
  assert.deepEqual([(await q.kv.get("applied"))?.value, calls], ["01", 2]);
  assert.match(state.lines.join(), /group billing is waiting for room/);
});

test("[CON-17] a failure after the transaction is logged, because no attempt follows", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await publishNumbers(q.topic<number>("orders"), 3);
  const { on, state } = observed(q, "standardError");
  topic<number>(on, "orders").work((event) => apply(event).then(() => refuseOne(event)), { group });
  await clock.advance(5_000);
  assert.equal((await q.kv.get("applied"))?.value, "012");
  assert.match(state.lines.join(), /event 1 of partition 0 in group billing is not repeated/);
});
