/** On a backend that commits optimistically, a small request can overtake a large one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { procedure } from "../../src/contract/procedure.ts";
import { bulkOf } from "../../src/contract/send-window.ts";
import { virtual } from "../../src/testing/index.ts";
import { optimisticKeyspace } from "../support/optimistic-keyspace.ts";

const KEY = utf8("key");
const swap = procedure(
  "test/swap@1",
  (tx, value: string) => {
    const existed = tx.get(KEY) !== undefined;
    tx.put(KEY, utf8(value));
    return existed;
  },
  () => "key",
);

test("[WRK-3] renewals of its own key make a slow commit repeat only once", async (t) => {
  await using world = await virtual();
  const { keyspace, clock, entropy } = world.q.commitment;
  const call = keyspace.call.bind(keyspace);
  let uploads = 0;
  const overSlowLink: Keyspace["call"] = async (request, options) => {
    if (bulkOf(request) > 50_000) await sleep(clock, 6_000).then(() => uploads++);
    return await call(request, options);
  };
  t.mock.method(keyspace, "call", overSlowLink);
  const remote = optimisticKeyspace(keyspace, { clock, entropy });
  const renew = () =>
    remote.run(swap, "renewed", { isUrgent: true, renewal: "turn", timeoutMs: 3_000 });
  const renewals = Array.from({ length: 20 }, (_, at) =>
    sleep(clock, 3_000 * (at + 1)).then(renew),
  );
  const commit = remote.run(swap, "x".repeat(100_000), { timeoutMs: 120_000 });
  await world.clock.runUntil(Promise.all([commit, Promise.allSettled(renewals)]));
  assert.equal(uploads, 2);
});
