/** A client cannot know the size of a read before its reply. So a burst of large reads follows small ones here. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect } from "quorate";
import { upTo } from "../../support/shorthands.ts";
import { BACKENDS, withBackend } from "./backends.ts";
import { Journal, randomText, takeHolds } from "./load.ts";
import { Relay } from "./relay.ts";

/** They take 13 s on the link, which is longer than a session and a claim of `once`. */
const LARGE_READS = 80;

async function checkLargeReads(url: string): Promise<void> {
  using relay = await Relay.start(url, { mbitPerS: 50, roundTripMs: 50 });
  await using q = await connect(relay.url);
  const large = randomText(1_000_000);
  await q.kv.put("small", "x");
  await q.kv.put("large", large);
  const journal = new Journal();
  const holds = await takeHolds(q, "holder", journal, "");

  const keys = [...upTo(200).map(() => "small"), ...upTo(LARGE_READS).map(() => "large")];
  const entries = await Promise.all(keys.map((key) => q.kv.get(key, { timeoutMs: 60_000 })));
  await holds.release();
  assert.deepEqual(journal.faults, []);
  assert.equal(entries.filter((entry) => entry?.value === large).length, LARGE_READS);
}

describe("a burst of large reads", { concurrency: true }, () => {
  for (const backend of BACKENDS)
    test(`[SEND-ENVELOPE] on ${backend.name}, it costs no hold`, { skip: backend.skip }, () =>
      withBackend(backend, checkLargeReads),
    );
});
