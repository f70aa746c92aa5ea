/** Renewals can arrive out of order, because one that has timed out may still be on its way. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CLAIM_MS, ScheduleStore } from "./fixture.ts";

test("[WRK-24] a late renewal of a scheduled run does not shorten a long one", async () => {
  const schedule = new ScheduleStore(0);
  schedule.define({ everyMs: 5 });
  schedule.store.now = 5;
  assert.ok(await schedule.claim("a"));
  for (const claimMs of [1_000, CLAIM_MS]) schedule.step({ do: "extend", claim: "a", claimMs });
  assert.equal(schedule.state.run?.until, 1_005);
});
