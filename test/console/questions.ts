/** The console asks before it acts, and the answer applies only to what the page showed. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { define, JobError, steps } from "../../src/sdk/index.ts";
import { until } from "../support/until.ts";
import type { OpenTab, Tab } from "./browser.ts";
import { serve } from "./no-dead-ends.ts";

/** The question stays open while `meanwhile` runs. The console must then refuse the action. */
async function assertRefused(tab: Tab, title: string, meanwhile: () => Promise<unknown>) {
  const dialog = tab.page.getByRole("dialog");
  // The person confirms before the dialog's own check has noticed the change.
  await tab.page.route("**/v1/check?*", (route) => route.fulfill({ json: { ok: true } }));
  await dialog.getByRole("button", { name: title }).click({ trial: true });
  await meanwhile();
  await dialog.getByRole("button", { name: title }).click();
  await tab.sees("Refused.");
}

export function questions(open: OpenTab): void {
  async function setUp(t: TestContext) {
    const [served, tab] = [await serve(), await open()];
    t.after(() => tab.page.close().then(served[Symbol.asyncDispose]));
    return { ...served, tab };
  }
  for (const suite of [asksFirst, sagaDecisions, otherDecisions, forms]) suite(setUp);
}

type SetUp = (t: TestContext) => Promise<Awaited<ReturnType<typeof serve>> & { tab: Tab }>;

function asksFirst(setUp: SetUp): void {
  test("[CONSOLE-5] every button that cannot be undone asks first", async (t) => {
    const { q, tab, base } = await setUp(t);
    const jobs = q.queue("a");
    await jobs.add(1, { id: "failed" });
    await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "no", { final: true });
    await jobs.add(1, { id: "later", delayMs: 3_600_000 });
    await jobs.override({ concurrency: 1 });
    await q.schedule("report", { cron: "0 0 1 1 *" }).addTo("reports", 1);
    for (const [fragment, title] of [
      ["#/queue?name=a&id=later", "Run now"],
      ["#/queue?name=a&id=failed", "Retry"],
      ["#/queue?name=a", "Clear override"],
      ["#/schedule?name=report", "Run now"],
    ] as const) {
      await tab.show(base, [fragment, title]);
      await tab.button(title).click();
      await tab.page.getByRole("dialog").getByRole("button", { name: title }).waitFor();
      await tab.button("Close").click();
    }
    const writes = tab.requests.filter((url) => /\/(retry|clearOverride|runNow)\?/.test(url));
    assert.deepEqual(writes, []);
  });
}

/** Starts the run `a`. Its steps fail while their names are in `failing`. */
async function startStuck({ q }: Awaited<ReturnType<SetUp>>, ...names: string[]) {
  const failing = new Set(names);
  const work = (name: string) => () => {
    if (failing.has(name)) throw new JobError(`${name} is down`, { retry: false });
  };
  const Order = define.saga("order");
  const runs = q.saga(Order);
  runs.work(
    steps(Order)
      .pivot("charge", { run: work("charge") })
      .step("pack", { run: work("pack") })
      .step("ship", { run: work("ship") }),
  );
  const run = async () => await (await runs.start(null, { id: "a" })).result();
  await run();
  return { runs, failing, run };
}

function sagaDecisions(setUp: SetUp): void {
  for (const [fragment, title] of [
    ["&id=a", "Compensate"],
    ["&id=a", "Retry"],
    ["", "Compensate 1"],
  ] as const)
    test(`[CONSOLE-12] ${title} does not apply to a later failure of the run`, async (t) => {
      const all = await setUp(t);
      const { runs, failing } = await startStuck(all, "pack", "ship");
      await all.tab.show(all.base, [`#/saga?name=order${fragment}`, "pack is down"]);
      if (fragment === "") await all.tab.button("Select these").click();
      await all.tab.button(title).click();
      await assertRefused(all.tab, title, async () => {
        failing.delete("pack");
        await runs.retry("a");
        await runs.result("a");
        failing.clear();
      });
      assert.equal((await runs.get("a"))?.state, "needs-attention");
    });

  test("[CONSOLE-12] deleting a finished run does not delete a stuck run with its id", async (t) => {
    const all = await setUp(t);
    const { runs, failing, run } = await startStuck(all);
    await all.tab.show(all.base, ["#/saga?name=order&id=a", "all steps are done"]);
    await all.tab.button("Delete").click();
    await assertRefused(all.tab, "Delete", async () => {
      await runs.delete("a");
      failing.add("ship");
      await run();
    });
    assert.equal((await runs.get("a"))?.state, "needs-attention");
  });
}

function otherDecisions(setUp: SetUp): void {
  test("[CONSOLE-12] resolving a key does not decide a later attempt", async (t) => {
    const { q, tab, base } = await setUp(t);
    const charges = q.once("charges", { keepMs: 60_000, onUnknown: "hold" });
    const crash = () => assert.rejects(charges.run("k", () => assert.fail("no reply")));
    await crash();
    await tab.show(base, ["#/once?name=charges", "no reply"]);
    await tab.button("Resolve").click();
    await tab.page.getByLabel("Decision").fill('"rerun"');
    await assertRefused(tab, "Resolve", () => charges.resolve("k", "rerun").then(crash));
    assert.equal((await charges.run("k", () => 1)).ok, false);
  });

  test("[CONSOLE-12] deleting a key does not delete a later result", async (t) => {
    const { q, tab, base } = await setUp(t);
    const charges = q.once("charges", { keepMs: 60_000, onUnknown: "hold" });
    await charges.run("k", () => "first");
    await tab.show(base, ["#/once?name=charges", "first"]);
    await tab.button("Delete").click();
    await assertRefused(tab, "Delete", () =>
      charges.delete("k").then(() => charges.run("k", () => "second")),
    );
    assert.equal((await charges.get("k"))?.result, "second");
  });

  test("[CONSOLE-12] revoking a lock does not stop a later holder", async (t) => {
    const { q, tab, base } = await setUp(t);
    const lock = q.lock("ledger");
    let held = await lock.acquire({ revocable: true });
    await tab.show(base, ["#/lock?name=ledger", "Holders"]);
    await tab.button("Revoke").click();
    await tab.page.getByLabel("Reason").fill("it hangs");
    await assertRefused(tab, "Revoke", async () => {
      await held.release();
      held = await lock.acquire({ revocable: true });
    });
    assert.equal(held.signal.aborted, false);
    await tab.button("Close").click();
    await tab.page.getByRole("cell", { name: String(held.token), exact: true }).waitFor();
    await tab.button("Revoke").click();
    await tab.page.getByLabel("Reason").fill("it hangs");
    await tab.button("Revoke").click();
    await until(
      () => held.signal.aborted,
      () => "the revocation",
    );
  });

  test("[CONSOLE-12] a rollback does not replace a value that the page has not shown", async (t) => {
    const { q, tab, base } = await setUp(t);
    const flags = q.config("flags");
    for (const value of ["first", "second"]) await flags.set(value);
    await tab.show(base, ["#/config?name=flags", '"first"']);
    await tab.button("Rollback").click();
    await assertRefused(tab, "Rollback", () => flags.set("third"));
    assert.equal((await flags.get()).value, "third");
  });
}

function forms(setUp: SetUp): void {
  test("[CONSOLE-5] an edit keeps the line breaks of a key, and does not ignore an emptied field", async (t) => {
    const { q, tab, base } = await setUp(t);
    const [jobs, key] = [q.queue("a"), "one\r\ntwo\nthree"];
    await jobs.add(1, { id: "j", key, tenant: "acme", delayMs: 3_600_000 });
    await tab.show(base, ["#/queue?name=a&id=j", "Edit and retry"]);
    await tab.button("Edit and retry").click();
    const tenant = tab.page.locator("dialog [name=tenant]");
    await tenant.fill("");
    await tab.button("Edit and retry").click();
    await tenant.and(tab.page.locator(":invalid")).fill("globex");
    await tab.button("Edit and retry").click();
    await tab.sees("Edit and retry: done");
    const job = await jobs.get("j");
    assert.deepEqual([job?.key, job?.tenant], [key, "globex"]);
  });

  test("[CONSOLE-16] the preview of an action on one tenant counts only its jobs", async (t) => {
    const { q, tab, base } = await setUp(t);
    await q.queue("a").addMany(["big", "big", "small"].map((tenant) => ({ payload: 1, tenant })));
    await tab.show(base, ["#/queue?name=a", "All methods"]);
    await tab.button("All methods").click();
    await tab.page.getByRole("button", { name: /cancel all jobs in a state/i }).click();
    await tab.page.locator("dialog [name=state]").selectOption("ready");
    await tab.page.locator("dialog [name=tenant]").fill("big");
    await tab.button("Preview").click();
    await tab.sees("2 items");
  });
}
