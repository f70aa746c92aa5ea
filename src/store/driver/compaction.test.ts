import assert from "node:assert/strict";
import { test } from "node:test";
import { hostClock } from "../../host/clock.ts";
import { Base } from "../keyspace/base.ts";
import { Compaction } from "./compaction.ts";
import { yieldToEventLoop } from "./slices.ts";

test("[DRV-12] a pin that is released during a removal causes another removal", async () => {
  const base = new Base();
  const release = base.pin(2);
  base.versions.compactRevision = 5;
  // This clock reports the release before the first removal has settled.
  const clock = { ...hostClock, soon: (fire: () => void) => fire() };
  new Compaction(base, clock, () => {}, assert.ifError).applied();
  assert.equal(base.isCompactionDone, false);
  release();
  await yieldToEventLoop(hostClock);
  assert.equal(base.isCompactionDone, true);
});
