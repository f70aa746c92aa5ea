/** Tests the output of `quorate explain` for each primitive, on an in-memory store. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { until } from "../../test/support/until.ts";
import { descriptors } from "../mechanisms/descriptors.ts";
import { EXPLAINABLE, type Primitive } from "../mechanisms/explain.ts";
import { type Explanation, formatDuration } from "../mechanisms/kit/methods/explanation.ts";
import { connect, type Quorate } from "../sdk/index.ts";
import { byUrgency, objectTable, partyTable, summarize } from "./explain-format.ts";

const SERVICE = "billing";

describe("explain", { timeout: 60_000 }, () => {
  let q: Quorate;
  const stop = new AbortController();
  const waiting: Promise<unknown>[] = [];
  const wait = (call: Promise<unknown>): void => void waiting.push(call.catch(() => {}));
  const { signal } = stop;
  before(async () => (q = await connect("memory:", { service: SERVICE })));
  after(async () => {
    stop.abort();
    await Promise.all(waiting);
    await q.close();
  });

  /** Waits until the object's summary matches `pattern`. */
  async function waitForSummary(kind: Primitive, pattern: RegExp): Promise<void> {
    let sentence = "";
    const matches = async (): Promise<boolean> => {
      sentence = (await q.explain("a/b", { kind })).map(summarize).join();
      return pattern.test(sentence);
    };
    await until(matches, () => `${pattern}, but it is ${sentence}`, 20_000);
  }

  test("[CLI-16] each primitive has a one-line summary", async () => {
    const who = `${SERVICE}@\\S+ \\(pid \\d+\\)`;
    await q.lock("a/b").acquire();
    wait(q.lock("a/b").acquire({ signal }));
    await waitForSummary("lock", new RegExp(`^lock a/b: held by ${who} for \\d+ s; 1 waiting$`));
    await q.rwlock("a/b").acquire({ mode: "read" });
    await q.rwlock("a/b").acquire({ mode: "read" });
    await waitForSummary(
      "rwlock",
      new RegExp(`^rwlock a/b: read by ${who} and 1 other for \\d+ s$`),
    );
    await q.semaphore("a/b", { permits: 4 }).acquire({ weight: 3 });
    await waitForSummary("semaphore", /^semaphore a\/b: held by .* for \d+ s \(3 of 4 permits\)$/);
    await q.election("a/b").campaign({ value: "v" });
    await waitForSummary("election", new RegExp(`^election a/b: led by ${who} for \\d+ s$`));
    await q.latch("a/b", { count: 3 }).countDown();
    await waitForSummary("latch", /^latch a\/b: closed, 2 of 3 are missing$/);
    wait(q.barrier("a/b", { parties: 2 }).arrive({ signal }));
    await waitForSummary("barrier", /^barrier a\/b: 1 of 2 have arrived$/);
    await q.doubleBarrier("a/b", { parties: 1 }).enter();
    await waitForSummary("double-barrier", /^double-barrier a\/b: 0 of 1 have arrived; 1 inside$/);
    await q.guard("a/b").admit({ token: 7, holder: "k" });
    await waitForSummary("guard", /^guard a\/b: last admitted token 7 of k$/);
    await q.counter("a/b").add(5);
    await waitForSummary("counter", /^counter a\/b: value 5$/);
    await q.limit("a/b", { rate: "9/h", onOutage: "open" }).allow(["tenant", "ann"]);
    await waitForSummary("limit", /^limit a\/b: \d+\/\w+, 1 key in use/);
    await q.once("a/b", { keepMs: 60_000, onUnknown: "hold" }).run("k", () => 1);
    await waitForSummary("once", /^once a\/b: 1 key$/);
  });

  test("[CLI-16] explain supports every primitive and escapes control characters", async () => {
    for (const { name } of descriptors)
      // `q.locks` holds one ordinary lock per name, so it has no kind of its own.
      assert.ok(name === "locks" || EXPLAINABLE.some((each) => each.name === name), name);
    await q.election("red").campaign({ value: "\u001b[2J" });
    const [found] = await q.explain("red");
    assert.ok(found !== undefined);
    assert.match(partyTable(found, 0).rows.flat().join(), /\\x1b\[2J/);
  });
});

test("[CLI-16] durations are rounded to seconds, minutes, hours or days", () => {
  const spans = [0, 41_000, 119_000, 300_000, 10_800_000, 432_000_000].map(formatDuration);
  assert.deepEqual(spans, ["0 s", "41 s", "119 s", "5 min", "3 h", "5 d"]);
});

test("[CLI-16] objects with trouble come first, and then the longest held", () => {
  const object = (name: string, more: Partial<Explanation>): Explanation => ({
    kind: "lock",
    name,
    summary: "",
    holders: [],
    waiters: [],
    ...more,
  });
  const all = [
    object("idle", {}),
    object("new", { holders: [{ who: "a", sinceMs: 0, expiresAt: new Date(3_600_000) }] }),
    object("stuck", { trouble: "no worker" }),
    object("old", { holders: [{ who: "a", sinceMs: 5_000 }] }),
  ];
  assert.deepEqual(objectTable(all.toSorted(byUrgency), 0), {
    heading: ["kind", "name", "needs attention", "time left"],
    rows: [
      ["lock", "stuck", "no worker", ""],
      ["lock", "old", "", ""],
      ["lock", "new", "", "60 min"],
      ["lock", "idle", "", ""],
    ],
  });
});
