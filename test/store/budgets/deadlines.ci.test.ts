/** Tests that no stored record stops the deadlines of others on Quorate's own store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { embeddedKeyspace, FILE_GUARANTEE } from "../../../src/backends/embedded/embedded.ts";
import { SYSTEM, type AuthCommand } from "../../../src/contract/auth.ts";
import { deadlineKey, deadlineValue } from "../../../src/contract/deadline.ts";
import { procedureSet, type Procedure } from "../../../src/contract/procedure.ts";
import { prefixRange } from "../../../src/contract/range.ts";
import { inventory } from "../../../src/mechanisms/selection/inventory/inventory.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { schedule } from "../../../src/mechanisms/assignment/schedule/schedule.ts";
import { explain } from "../../../src/mechanisms/explain.ts";
import { readJson } from "../../../src/mechanisms/kit/records/record.ts";
import { json } from "../../../src/mechanisms/kit/records/schema.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { DeadlineRunner } from "../../../src/store/replica/deadline-runner.ts";
import type { ReplicaOutput } from "../../../src/store/replica/inputs.ts";
import { asUser } from "../../../src/store/service/auth/as-user.ts";
import { withSmallStore } from "../capacity/small-store.ts";
import { SOME_HASH } from "../keyspace/auth-generators.ts";
import { b, HeadFixture, proc, put } from "../keyspace/head-fixture.ts";
import { SimMachine } from "../rules/sim-machine.ts";
import { forgeInventory, joinForgedShards } from "./forged.ts";

test("[PROC-BUDGET] a call that multiplies two stored lists is refused", () =>
  withSmallStore(64 << 20, async ({ connect }) => {
    const a = (await connect()).q.namespace("a");
    await assert.rejects(joinForgedShards(a), { code: "TOO_LARGE", outcome: "definite" });
  }));

test("[DLN-7] a deadline beyond its budget is set aside and sets trouble, until its cause is gone", () =>
  withSmallStore(64 << 20, async ({ connect, clock }) => {
    const { q } = await connect();
    const a = q.namespace("a");
    await forgeInventory(a, 1_000, 100);
    await clock.sleep(1_100);
    const troubleOf = async (): Promise<string> => (await explain(a, "i"))[0]?.trouble ?? "";
    assert.match(await troubleOf(), /^a deadline is set aside: TOO_LARGE .* parses more/);
    await a.kv.delete("inv/i/hx");
    await clock.sleep(31_000);
    assert.doesNotMatch(await troubleOf(), /set aside/);
    assert.equal((await a.inventory("i").explain()).held, 0);
  }));

test("[PROC-BUDGET] the densest job that a queue accepts is delayed, run and swept", () =>
  withSmallStore(64 << 20, async ({ connect, clock, metrics }) => {
    const jobs = (await connect()).q.queue("dense", { keepResultMs: 1_000 });
    const dense = (length: number): unknown => Array.from({ length }, () => ({}));
    await assert.rejects(jobs.add(dense(220_000)), {
      code: "TOO_LARGE",
      message: /too many fields/,
    });
    const sizes = [60_000, 210_000, 210_000, 210_000];
    for (const size of sizes) await jobs.add(dense(size), { delayMs: 100 });
    const stop = new AbortController();
    let handled = 0;
    jobs.work(() => void handled++, { concurrency: 4, signal: stop.signal });
    await clock.sleep(5_000);
    stop.abort();
    assert.equal(handled, sizes.length);
    assert.match(await metrics(), /^quorate_deadline_failures_total 0$/m);
  }));

/** Stores deadlines that are all overdue, in the order of `objects`, and returns how they fired. */
async function firingOrder(objects: readonly string[], warnings: string[] = []): Promise<string[]> {
  const fired: string[] = [];
  const expensive = b(`[${"0,".repeat(800_000)}0]`);
  const work: Procedure<never, unknown> = proc("work", (tx, object: string) => {
    fired.push(object);
    if (object.endsWith("expensive")) readJson(expensive, json);
    if (object.includes("endless") && fired.length < 60)
      tx.setDeadline(0, object, work, object as never);
  });
  const machine = new SimMachine();
  const driver = await machine.open({
    disk: undefined,
    procedures: procedureSet([work]),
    onDeadlineFailed: (warning) => warnings.push(warning),
  });
  const records = objects.map((object, at) =>
    put(deadlineKey(at, object), deadlineValue(work, object as never, b(""), undefined)),
  );
  await Promise.all([
    ...records.map((each) => new Promise((done) => driver.submit(each, undefined, done))),
    machine.pass(2_000),
  ]);
  return fired;
}

test("[DLN-6] namespaces take turns, however many namespaces one of them contains", async () => {
  const backlog = Array.from({ length: 3_000 }, (_, at) => `ns/app/ns/a/ns/${at % 500}/k${at}`);
  const fired = await firingOrder([...backlog, "ns/app/ns/b/k", "ns/c/k", "k"]);
  assert.equal(new Set(fired).size, fired.length);
  assert.equal(fired.length, backlog.length + 3);
  for (const other of ["ns/app/ns/b/k", "ns/c/k", "k"])
    assert.ok(fired.indexOf(other) < 12, `${other} was number ${fired.indexOf(other)}`);
});

test("[DLN-6] a deadline that keeps setting itself in the past stops no other in its namespace", async () => {
  const fired = await firingOrder(["ns/a/endless", "ns/a/k"]);
  assert.ok(fired.indexOf("ns/a/k") <= 2, fired.join());
  assert.equal(fired.length, 60);
});

test("[DLN-6] an expensive deadline misses turns, and the log names it", async () => {
  const [others, warnings] = [Array.from({ length: 58 }, (_, at) => `ns/b/${at}`), [] as string[]];
  const fired = await firingOrder(["ns/a/endless-expensive", ...others], warnings);
  assert.deepEqual(fired.slice(1, 59), others);
  assert.match(warnings.join(), /ns\/a\/endless-expensive took 3\d % of its budget/);
});

test("[AUTH-23] deleting a user pauses its schedules with trouble, and its holds still expire", async () => {
  const machine = new SimMachine();
  const { clock } = machine;
  const driver = await machine.open({ disk: undefined, procedures: procedureSet(allProcedures) });
  const connectAs = (name: string) => {
    const as = asUser(driver, () => ({
      kind: "user",
      name,
      revision: driver.users.state.revision,
    }));
    return machine.client(embeddedKeyspace({ driver: as, clock, guarantee: FILE_GUARANTEE }), name);
  };
  const administer = async (...orders: readonly AuthCommand[]): Promise<void> => {
    for (const order of orders)
      await machine.until(
        new Promise((done) => driver.submit({ kind: "auth", order }, undefined, done, SYSTEM)),
      );
  };
  await administer(
    { kind: "addUser", name: "root", password: SOME_HASH },
    { kind: "grantRole", name: "root", role: "root" },
    { kind: "addUser", name: "ann" },
    { kind: "addRole", name: "r" },
    {
      kind: "grantPermission",
      name: "r",
      permission: { access: "readwrite", ...prefixRange(b("")) },
    },
    { kind: "grantRole", name: "ann", role: "r" },
    { kind: "enable" },
  );
  const [ann, root] = [connectAs("ann"), connectAs("root")];
  const every = { everyMs: 1_000 };
  const ready = async (): Promise<number> =>
    (await machine.until(queue(root, "jobs").explain())).ready;
  const trouble = async (): Promise<string | undefined> =>
    (await machine.until(explain(root, "tick")))[0]?.trouble;
  await machine.until(schedule(ann, "tick", every).addTo("jobs", 1));
  await machine.until(schedule(ann, "once", { delayMs: 50_000 }).addTo("reminders", 1));
  await machine.until(inventory(ann, "seats").stock(1));
  await machine.until(inventory(ann, "seats", { holdMs: 5_000 }).hold(1, { for: "c" }));
  await machine.pass(2_500);
  assert.equal(await ready(), 2);

  await administer({ kind: "deleteUser", name: "ann" });
  await machine.pass(100_000);
  assert.equal(await ready(), 2);
  assert.match((await trouble()) ?? "", /user ann: has been deleted.* Resume the schedule/);
  assert.equal((await machine.until(inventory(root, "seats").explain())).held, 0);

  for (const name of ["tick", "once"]) await machine.until(schedule(root, name).resume());
  await machine.pass(31_000);
  assert.ok((await ready()) > 30);
  assert.equal((await machine.until(queue(root, "reminders").explain())).ready, 1);
  assert.equal(await trouble(), undefined);
});

test("[DLN-7] a member that leads again does not retry a failed deadline before its pause has ended", () => {
  const store = new HeadFixture();
  store.ok(put(deadlineKey(1, "broken"), "junk"));
  const outputs: ReplicaOutput[] = [];
  let runner: DeadlineRunner | undefined;
  for (const time of [1_000, 1_500, 1_999, 2_000, 3_999]) {
    runner = new DeadlineRunner(store.base, store.head, runner);
    runner.fireNext(time, outputs);
  }
  assert.equal(outputs.length, 2);
});
