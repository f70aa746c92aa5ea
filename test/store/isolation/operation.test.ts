/** Tests what operators and clients see when a deadline, a snapshot or the store itself fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deadlineKey } from "../../../src/contract/deadline.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import { registry } from "../../../src/host/meter.ts";
import { queueSteps } from "../../../src/mechanisms/assignment/queue/procedures.ts";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { bug } from "../../../src/store/driver/errors.ts";
import { snapshotNames, writeSnapshot } from "../../../src/store/driver/snapshot-files.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import { stoppedError } from "../../../src/store/replica/queries.ts";
import { Machine } from "../durability/machine.ts";
import { proc, put, run } from "../keyspace/head-fixture.ts";
import { setDeadline } from "./shared-store.ts";

test("[DLN-4] a failing deadline is logged, counted, retried ever later, and delays no other", async () => {
  const [machine, meter] = [new Machine(), registry()];
  const warnings: string[] = [];
  let fired = 0;
  const driver = await machine.open({
    meter,
    procedures: procedureSet([setDeadline, proc("count", () => fired++)]),
    onDeadlineFailed: (warning) => warnings.push(warning),
  });
  await machine.send(driver, run(setDeadline.name, ["k", "missing"]));
  await machine.pass(40_500);
  const pauses = warnings.map((each) =>
    Number(/\/k failed .* in (\d+) s.*missing/.exec(each)?.[1]),
  );
  assert.deepEqual(pauses, [1, 2, 4, 8, 16, 30]);
  assert.match(await meter.render(), /^quorate_deadline_failures_total 6$/m);
  assert.match(await meter.render(), /^quorate_deadline_overdue_seconds 40\b/m);
  await machine.send(driver, put(deadlineKey(1, "earlier"), '{"layout":1,"procedure":"count"}'));
  await machine.pass(10);
  assert.equal(fired, 1);
});

test("[DLN-4] the warning reaches the log of a server, an embedded store and a poller", async (t) => {
  const seen = new Set<string>();
  let onAll = (): void => {};
  const all = new Promise<void>((resolve) => (onAll = resolve));
  const note = (who: string, message: string): void => {
    if (message.includes("/broken failed") && seen.add(who).size === 3) onAll();
  };
  const server = await startServer({
    listen: "127.0.0.1:0",
    etcdApi: true,
    log: ({ message }) => note("server", message),
  });
  const urls = ["memory:", server.url.replace("quorate:", "etcd:")];
  const clients = await Promise.all(
    urls.map((url) => connect(url, { logger: { warn: (message) => note(url, message) } })),
  );
  t.after(() => Promise.all(clients.map((q) => q.close())).then(() => server.close()));
  for (const q of clients) await q.commitment.keyspace.call(put(deadlineKey(1, "broken"), "junk"));
  await all;
});

test("[DLN-5] paused deadlines fire only after a restart without the option", async () => {
  const machine = new Machine();
  let fired = 0;
  const procedures = procedureSet([setDeadline, proc("count", () => fired++)]);
  const driver = await machine.open({ procedures, pauseDeadlines: true });
  await machine.send(driver, run(setDeadline.name, ["k", "count"]));
  await machine.pass(2_000);
  assert.equal(fired, 0);
  machine.kill();
  await machine.open({ procedures });
  await machine.pass(2_000);
  assert.equal(fired, 1);
});

test("[DRV-16] a snapshot that cannot be restored never gets a snapshot's name", async () => {
  const [machine, base] = [new Machine(), new Base()];
  const changes = ["\u0141", "B"].map((key) => ({ ...put(key, ""), lease: 0n }));
  const transactions = [{ revision: base.revision + 1, changes, meta: [] }];
  base.apply({ index: 1, term: 1, time: 1, transactions }, 1);
  const disk = machine.disk.mount(machine.clock);
  await assert.rejects(
    machine.until(writeSnapshot(disk, machine.clock, base)),
    /keys out of order/,
  );
  assert.deepEqual(snapshotNames(await machine.until(disk.list())), []);
});

test("[DRV-17] clients of a replica that a bug stopped get no stack trace", () => {
  const reason = bug("store", new Error("broken"));
  assert.match(reason.what, /operation\.test/);
  assert.match(stoppedError(reason).what, /Error: broken$/);
});

test("[SEND-MERGE] a batch that reads a large job many times ends after the first", async (t) => {
  const q = await connect("memory:");
  t.after(() => q.close());
  await q.queue("x").add("x".repeat(1_400_000));
  const looks = Array.from({ length: 100 }, () => ({ do: "look", prefix: "q/x/", name: "#a1" }));
  const { result } = await q.commitment.keyspace.run(queueSteps, looks as never);
  assert.equal(result.length, 1);
});
