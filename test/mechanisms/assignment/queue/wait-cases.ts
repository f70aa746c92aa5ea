/** Conformance cases for the longest wait of a queue. */
import assert from "node:assert/strict";
import { upTo } from "../../../support/shorthands.ts";
import type { Test } from "../../fixture.ts";

export function waitCases(test: Test): void {
  test("[HIS-21] a backlog has a wait, also while its oldest jobs keep ending", async ({
    a,
    b,
  }) => {
    const [jobs, stop] = [a.queue("waits", { slowMs: 1 }), new AbortController()];
    await Promise.all(upTo(8).map((n) => jobs.add(n)));
    let state = await b.queue("waits").explain();
    const { done } = jobs.work(() => {}, { signal: stop.signal });
    // If a later call still finds ready jobs, there were some during all of the call before it.
    for (let before = state; state.ready > 0; before = state) {
      state = await b.queue("waits").explain();
      if (state.ready > 0) assert.equal(before.wait?.slowMs, 1);
    }
    stop.abort();
    await done;
    assert.equal(state.wait, undefined);
  });
}
