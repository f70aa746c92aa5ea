/** What a full store refuses, what it still does, and what it tells the operator. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { FILLERS } from "../../mechanisms/tables.ts";
import { idOf, workOff } from "./fillers.ts";
import { fill, forEach, isQuota, withSmallStore } from "./small-store.ts";

const QUOTA = 512 << 10;
const upTo = (length: number): number[] => Array.from({ length }, (_, at) => at);

test("[FULL-3] history gives way to writes while three quarters of the store are live data", () =>
  withSmallStore(QUOTA, async ({ connect, driver, usedBytes }) => {
    const { q } = await connect();
    await forEach(upTo(490), () => q.queue("waiting").add("x".repeat(500)));
    assert.ok((await usedBytes()) > 0.75 * QUOTA);
    const busy = q.queue("busy");
    for (let round = 0; round < 100; round++) {
      await forEach(upTo(20), () => busy.add("x".repeat(170)));
      await workOff(20, (...all) => busy.work(...all));
      assert.ok(driver.status().bytes <= QUOTA, `${driver.status().bytes} bytes`);
    }
    assert.deepEqual(driver.status().alarms, []);
    assert.equal((await q.queue("waiting").explain()).ready, 490);
  }));

test("[FULL-1] a batch that mixes new and finishing steps loses only the new ones", () =>
  withSmallStore(QUOTA, async ({ connect }) => {
    const { q } = await connect();
    const jobs = q.queue("jobs");
    await fill(() => jobs.add("x".repeat(500)));
    const [before, paused, after] = await Promise.allSettled([
      jobs.add("x".repeat(1_000)),
      jobs.pause(),
      jobs.add("x".repeat(1_000)),
    ]);
    assert.deepEqual(paused, { status: "fulfilled", value: { ok: true, duplicate: false } });
    for (const each of [before, after])
      assert.ok(each.status === "rejected" && isQuota(each.reason));
  }));

test("[QUE-112] a full store extends a claim without its progress, and deletes the queue", () =>
  withSmallStore(QUOTA, async ({ connect, usedBytes }) => {
    const jobs = (await connect()).q.queue("jobs");
    await fill(() => jobs.add("x".repeat(500)));
    for (const { claimId } of (await jobs.claim({ limit: 3 })).jobs)
      assert.ok((await jobs.extend(claimId, { progress: "x".repeat(60_000) })).ok);
    assert.equal((await jobs.get("#3"))?.progress, undefined);
    assert.deepEqual(await jobs.delete(), { ok: true });
    assert.ok((await usedBytes()) < 0.1 * QUOTA);
  }));

test("[FULL-10] a queue drains although failed attempts have used up the reserve for work", () =>
  withSmallStore(QUOTA, async ({ connect, clock, usedBytes }) => {
    const { q } = await connect();
    const jobs = q.queue("jobs", { retry: { attempts: 1_000 } });
    await fill(() => jobs.add("x".repeat(500)));
    const { ready } = await jobs.explain();
    let [isDown, sent] = [true, 0];
    const stop = new AbortController();
    // A job stores the stack of its error. The size of a real one depends on the project's folder.
    const down = Object.assign(new Error("the receiver is down"), { stack: "" });
    const send = (): unknown => (isDown ? Promise.reject(down) : sent++);
    const { done } = jobs.work(send, { concurrency: 8, signal: stop.signal });
    await clock.sleep(20_000);
    assert.ok((await usedBytes()) > 0.89 * QUOTA);
    assert.ok((await q.lock("free").tryRun(() => {})).ok);
    isDown = false;
    await clock.sleep(120_000);
    stop.abort();
    await done;
    assert.equal(sent, ready);
  }));

test("[FULL-2] work that began before the store was full stores its result", () =>
  withSmallStore(QUOTA, async ({ connect }) => {
    const { q } = await connect();
    const once = q.once("payments", { keepMs: 60_000, onUnknown: "hold" });
    const result = "r".repeat(5_000);
    await once.run("first", async () => {
      await fill((item) => q.kv.put(idOf(item), "x".repeat(500)));
      return result;
    });
    const again = await once.run("first", () => assert.fail("ran twice"));
    assert.equal(again.ok && again.value, result);
    await assert.rejects(
      once.run("second".repeat(40), () => assert.fail("ran without a record")),
      isQuota,
    );
  }));

test("[FULL-2] on a full store a schedule's worker runs, and its jobs wait for room", () =>
  withSmallStore(QUOTA, async ({ connect, clock }) => {
    const { q } = await connect();
    const stop = new AbortController();
    let runs = 0;
    const worker = q.schedule("own", { everyMs: 1_000 }).work(() => void runs++, stop);
    await q.schedule("adds", { everyMs: 1_000 }).addTo("reports", "x".repeat(2_000));
    await q.kv.put("large", "x".repeat(QUOTA / 2));
    await fill((item) => q.kv.put(idOf(item), "x".repeat(500)));
    await clock.sleep(10_500);
    assert.ok(runs >= 10, `${runs} runs`);
    assert.equal((await q.queue("reports").explain()).ready, 0);
    await q.kv.delete("large");
    await clock.sleep(30_000);
    assert.ok((await q.queue("reports").explain()).ready > 0);
    stop.abort();
    await worker.done;
  }));

test("[FULL-2] on a full store a limit goes on counting the keys that it knows", () =>
  withSmallStore(QUOTA, async ({ connect }) => {
    const { q } = await connect();
    const login = q.limit("login", { rate: "10/min", onOutage: "open" });
    await login.allow("ann");
    await fill((item) => q.kv.put(idOf(item), "x".repeat(500)));
    const results = await Promise.all(upTo(100).map(() => login.allow("ann")));
    assert.equal(results.filter(({ ok }) => ok).length, 9);
  }));

test("[FULL-5] abusing every reserve cannot exceed the quota or stop expiry and deletion", () =>
  withSmallStore(QUOTA, async ({ connect, clock, usedBytes }) => {
    const [{ q }, hostile] = [await connect(), await connect()];
    const once = q.once("payments", { keepMs: 30_000, onUnknown: "rerun" });
    await q.kv.put("setting", "x".repeat(1_000));
    await fill((item) => once.run(idOf(item), () => 0));
    const tenant = hostile.q.namespace("tenant");
    await fill((item) => tenant.queue(idOf(item)).pause());
    assert.ok((await usedBytes()) <= 0.9 * QUOTA);
    assert.ok((await q.lock("report").tryRun(() => {})).ok);
    // Batches of locks have the same reserve. The second round shows that the first has released.
    for (let round = 0; round < 2; round++) {
      const runs = ["a", "b", "c"].map((name) => q.lock(name).tryRun(() => {}));
      assert.ok((await Promise.all(runs)).every(({ ok }) => ok));
    }
    await fill((item) => tenant.lock(idOf(item)).lease({ ttlMs: 3_600_000 }));
    const used = await usedBytes();
    assert.ok(used > 0.93 * QUOTA && used <= 0.94 * QUOTA, `${used} bytes`);

    const late = await connect();
    await late.q.kv.put("setting", "x".repeat(999));
    assert.ok((await late.q.kv.delete("setting")).ok);
    await clock.sleep(60_000);
    assert.ok((await usedBytes()) < 0.11 * QUOTA);
  }));

test("[FULL-6] the log and the metrics warn at 80 % and name the largest objects", () =>
  withSmallStore(QUOTA, async ({ connect, clock, warnings, metrics, usedBytes }) => {
    const { q } = await connect();
    await forEach(upTo(20), () => q.namespace("acme").queue("emails").add("x".repeat(10_000)));
    await forEach(upTo(130), (item) => q.kv.put(`users/${item}/profile`, "x".repeat(1_000)));
    await usedBytes();
    assert.deepEqual(warnings, []);
    assert.match(await metrics(), /^quorate_nearly_full 0$/m);
    await q.kv.put("blob", "x".repeat(70_000));
    await clock.sleep(60_000);
    assert.equal(warnings.length, 1);
    assert.match(
      warnings[0] ?? "",
      /uses 8\d % .* are ns\/acme\/q\/emails\/ \(2\d{5} bytes\), users\/ \(1\d{5} bytes\), blob \(70100 bytes\)/,
    );
    assert.match(await metrics(), /^quorate_nearly_full 1$/m);
    assert.match(await metrics(), /^quorate_largest_object_bytes\{prefix="blob"\} 70100$/m);
    await q.kv.delete("blob");
    await usedBytes();
    assert.doesNotMatch(await metrics(), /^quorate_largest_object_bytes|^quorate_nearly_full 1/m);
  }));

test("[FULL-7] the listings of the SDK do not count what follows their page", () =>
  withSmallStore(QUOTA, async ({ connect, driver }) => {
    const { q } = await connect();
    await forEach(upTo(200), () => q.queue("jobs").add(0));
    const counted: number[] = [];
    const submit = driver.submit.bind(driver);
    driver.submit = (request, caller, done, identity) => {
      const observe: typeof done = (reply) => {
        if (reply.ok && "more" in reply.response) counted.push(reply.response.count);
        done(reply);
      };
      submit(request, caller, observe, identity);
    };
    await q.kv.range({ prefix: "q/" }, { limit: 10 });
    for await (const _ of q.queue("jobs").list({ state: "ready", limit: 1 }));
    assert.deepEqual(counted, [11, 3]);
  }));

test("[FULL-8] cancelAll changes each page before it reads the next, and skips later jobs", () =>
  withSmallStore(QUOTA, async ({ connect }) => {
    const { q } = await connect();
    const jobs = q.queue("jobs");
    await forEach(upTo(100), () => jobs.add(0));
    const seen: number[] = [];
    const readyThen: Promise<{ readonly ready: number }>[] = [];
    const added: Promise<unknown>[] = [];
    const onProgress = (count: number): void => {
      if (seen.push(count) > 1) return;
      readyThen.push(jobs.explain());
      added.push(jobs.add("later"));
    };
    assert.equal(await jobs.cancelAll("ready", { onProgress }), 100);
    await Promise.all(added);
    assert.deepEqual(seen, [32, 64, 96, 100]);
    assert.equal((await readyThen[0])?.ready, 68);
    assert.equal((await jobs.explain()).ready, 1);
  }));

test("[FULL-1] the history of a large config cannot use up the reserve for work", () =>
  withSmallStore(QUOTA, async ({ connect, usedBytes }) => {
    const { q } = await connect();
    await fill(() => q.config("large").set("x".repeat(QUOTA / 50)));
    assert.ok((await usedBytes()) < 0.86 * QUOTA);
  }));

test("the capacity guide has the size of each primitive", () => {
  const path = new URL("../../../../docs/guide/capacity.md", import.meta.url);
  const rows = Object.entries(FILLERS).map(
    ([name, { size }]) => `| \`${name}\` | ${size.item} | ${size.bytes} | ${size.keptUntil} |\n`,
  );
  const [before, after] = readFileSync(path, "utf8").split(/(?<=kept until \|\n.*\n)(?:\|.*\n)+/);
  assert.ok(after !== undefined, "the guide has no table of sizes");
  const page = before + rows.join("") + after;
  if (process.env["QUORATE_REWRITE"] === "1") writeFileSync(path, page);
  assert.equal(readFileSync(path, "utf8"), page, "capacity.md is stale: use --rewrite");
});

test("[TOP-18] a topic without a size limit leaves room for jobs", () =>
  withSmallStore(4 * QUOTA, async ({ connect }) => {
    const { q } = await connect();
    const publish = () => q.topic("events").publish("x".repeat(500));
    await fill(publish);
    await assert.rejects(publish(), { code: "QUOTA", message: /retention\.sizeBytes/ });
    await forEach(upTo(10), () => q.queue("jobs").add("x".repeat(500)));
  }));
