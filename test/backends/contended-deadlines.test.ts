/** Tests deadlines whose optimistic commits conflict with other writes, as on etcd. */
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { embeddedKeyspace, MEMORY_GUARANTEE } from "../../src/backends/embedded/embedded.ts";
import { optimistic } from "../support/optimistic-keyspace.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { DEADLINE_PREFIX } from "../../src/contract/deadline.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { procedure, procedureSet } from "../../src/contract/procedure.ts";
import { hostClock as clock } from "../../src/host/clock.ts";
import { hostEntropy as entropy } from "../../src/host/entropy.ts";
import { sweepLater } from "../../src/mechanisms/kit/records/sweep.ts";
import { sweep } from "../../src/mechanisms/suppression/once/procedures.ts";
import { pollDeadlines } from "../../src/backends/deadline-poller.ts";
import { openDriver } from "../../src/store/driver/driver.ts";
import { until } from "../support/until.ts";

const [BUSY, QUIET, ENTRY] = ["o/busy/", "o/quiet/", utf8("o/busy/key")];
const schedule = procedure(
  "test/sweep/schedule@1",
  (tx, prefix: string) => sweepLater(tx, sweep, prefix, 0),
  String,
);
const write = procedure("test/entry/write@1", (tx) => tx.put(ENTRY, utf8("v")), String);

/** Makes two sweeps due. `interfere` runs before each commit that has the sweep of `BUSY`. */
async function setUp(t: TestContext, interfere: (store: Keyspace) => Promise<unknown>) {
  const driver = await openDriver({
    disk: undefined,
    clock,
    entropy,
    procedures: procedureSet([]),
    label: "memory:",
  });
  const store = embeddedKeyspace({ driver, clock, guarantee: MEMORY_GUARANTEE });
  t.after(() => store.close());
  // The store itself must not fire these deadlines.
  let now = Date.now() + 3_600_000;
  const run = optimistic(store, {
    clock,
    entropy,
    now: () => now,
    commit: async (request) => {
      const deleted = request.success.flatMap((each) =>
        each.kind === "deleteRange" ? each.key : [],
      );
      if (deleted.some((key) => key.startsWith(DEADLINE_PREFIX) && key.endsWith(BUSY)))
        await interfere(store);
      return await store.call(request);
    },
  });
  for (const prefix of [BUSY, QUIET]) await run(schedule, prefix);
  now += 2_000;
  void pollDeadlines({ ...store, run }, { clock, entropy }).setPolling(true);
  const swept = (prefix: string): Promise<unknown> =>
    until(
      async () => (await store.call({ kind: "range", key: utf8(prefix) })).kvs.length === 0,
      () => `${prefix} was not swept`,
    );
  return { run, swept };
}

test("[OPT-22] a deadline that always conflicts does not block another object", async (t) => {
  let isBusy = true;
  const { swept } = await setUp(t, async (store) => {
    if (isBusy) await store.call({ kind: "put", key: ENTRY, value: utf8("v") });
    await sleep(1);
  });
  await swept(QUIET);
  isBusy = false;
  await swept(BUSY);
});

test("[OPT-22] the steady writes of a process give way to its deadline", async (t) => {
  const { run, swept } = await setUp(t, () => sleep(30));
  const stop = new AbortController();
  const writing = (async (): Promise<void> => {
    while (!stop.signal.aborted) await run(write, null);
  })();
  await swept(BUSY).finally(() => stop.abort());
  await writing;
});
