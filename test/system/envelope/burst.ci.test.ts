/** At a round trip of 300 ms, a burst of small calls must not wait so long that its claims age. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "quorate";
import { upTo } from "../../support/shorthands.ts";
import { BACKENDS, withBackend } from "./backends.ts";
import { ONCE } from "./load.ts";
import { Relay } from "./relay.ts";

async function checkBurst(url: string): Promise<void> {
  using relay = await Relay.start(url, { mbitPerS: 50, roundTripMs: 300 });
  await using q = await connect(relay.url);
  const keys = q.once("burst", ONCE);
  const ran: number[] = [];
  const calls = upTo(500).map((key) => keys.run(`${key}`, () => ran.push(key)));
  const outcomes = await Promise.allSettled(calls);
  const failed = outcomes.filter((each) => each.status === "rejected" || !each.value.ok);
  assert.deepEqual(failed.slice(0, 1), []);
  assert.equal(ran.length, 500);
}

for (const backend of BACKENDS.filter(({ name }) => name !== "etcd"))
  test(
    `[SEND-DISTANCE] on ${backend.name}, 500 concurrent calls of once succeed`,
    { skip: backend.skip, timeout: 40_000 },
    () => withBackend(backend, checkBurst),
  );
