/**
 * Tests the generated CLI commands of the primitives. The commands run in this process, directly on
 * a data directory.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { QuorateError } from "../../src/base/errors.ts";
import { COMMANDS } from "../../src/cli/catalogue/commands.ts";
import type { Context } from "../../src/cli/context.ts";
import type { ExitCode } from "../../src/cli/exit-codes.ts";
import { Flags } from "../../src/cli/flags.ts";
import { callsOf, fieldsOf, LIST } from "../../src/cli/methods/fields.ts";
import type { Format } from "../../src/cli/output.ts";
import { apis } from "../../src/mechanisms/apis.ts";
import { EXPLAINABLE } from "../../src/mechanisms/explain.ts";
import { connect, JobError } from "../../src/sdk/index.ts";
import { stuckOnboarding } from "../mechanisms/agreement/saga/stuck-onboarding.ts";
import { PROFILES } from "../mechanisms/profiles.ts";
import { recordingTerminal } from "../support/terminal.ts";
import { until } from "../support/until.ts";

describe("generated commands for primitives", { timeout: 480_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-"));
  after(() => rmSync(directory, { recursive: true }));

  /** Runs a command line such as `limit api allow ann`. Returns the exit code and the output. */
  async function run(
    line: string,
    flags: Readonly<Record<string, unknown>> = {},
    format: Format = "table",
    interrupt: AbortSignal = new AbortController().signal,
  ): Promise<readonly [ExitCode, string]> {
    const [path, ...operands] = line.split(" ");
    const spec = COMMANDS.find((each) => each.path === path) ?? assert.fail(path);
    const terminal = recordingTerminal(format);
    const context: Context = {
      terminal,
      url: `file:${directory}`,
      timeoutMs: 10_000,
      namespace: (flags["namespace"] ?? []) as readonly string[],
      tls: flags["tls"] as Context["tls"],
      interrupt,
      environment: {},
    };
    const handler = await spec.load();
    return [await handler(context, operands, new Flags(flags)), terminal.printed.join("")];
  }

  test("[SCH-24] schedules can be listed, paused, backfilled, resumed and deleted", async () => {
    await using q = await connect(`file:${directory}`);
    await q.schedule("report", { cron: "0 2 * * *" }).addTo("reports", null);
    await q.counter("no-schedule").add(1);
    assert.deepEqual(await run("schedule report pause"), [0, "done"]);
    const [, listed] = await run("schedule list");
    assert.match(listed, /report.*cron 0 2 \* \* \* \(UTC\); adds to queue reports; paused/);
    assert.doesNotMatch(listed, /no-schedule/);
    const backfill = "schedule report backfill 2024-03-01 2024-03-02T03:00+01:00";
    assert.match((await run(backfill, { dryRun: true }))[1], /03-01T02:00.*03-02T02:00/s);
    assert.equal((await q.schedule("report").explain()).backfill, undefined);
    await assert.rejects(run("schedule report backfill 2024-03-01T02:00 2024-03-02"), /INVALID/);
    assert.deepEqual(await run(backfill, { yes: true }), [0, "count 2"]);
    assert.deepEqual(await run("schedule report resume"), [0, "done"]);
    assert.deepEqual(await run("schedule report delete", { yes: true }), [0, "done"]);
    assert.deepEqual(await run("schedule list"), [0, "there are none"]);
  });

  test("[CLI-32] a CLI command passes its arguments and flags to the primitive's method", async () => {
    assert.deepEqual(await run("counter seats add 5", { max: "6" }), [0, "5"]);
    const [code, why] = await run("counter seats add 5", { max: "6" });
    assert.equal(code, 1);
    assert.match(why, /max 6/);
    assert.deepEqual(await run("counter seats add -2", {}, "json"), [0, '{"ok":true,"value":3}']);
    assert.deepEqual(await run("counter seats get", {}, "json"), [0, '{"ok":true,"value":3}']);
    assert.deepEqual(await run("limit api allow 42", { rate: "9/h" }), [0, "remaining 8"]);
    assert.deepEqual(await run("guard report admit", { token: "7", holder: "k" }), [0, "done"]);
    assert.deepEqual(await run("guard report last"), [0, "token 7, holder k"]);
    await using q = await connect(`file:${directory}`);
    await q.once("pay", { keepMs: 60_000, onUnknown: "hold" }).run("k", () => 1);
    assert.deepEqual(await run("once pay list", { state: "unknown" }, "json"), [
      0,
      '{"ok":true,"items":[]}',
    ]);
    await q.once("pay", { keepMs: 60_000, onUnknown: "hold" }).run("json", () => ({ a: '"' }));
    assert.match((await run("once pay list"))[1], /deleteAt[^]* {"a":"\\""}/);
    assert.equal((await run("once pay resolve key rerun", { yes: true }))[0], 1);
  });

  test("[CLI-32] a config is set, refused and rolled back, and null is stored as JSON", async () => {
    const [, first] = await run("config flags set null", { ifRevision: "0" });
    const [code, why] = await run("config flags set 1", { ifRevision: "0" });
    assert.deepEqual([code, why], [1, `config flags has ${first}, not 0`]);
    await run('config flags set {"a":1}');
    const [, third] = await run(`config flags rollback ${first.replace("revision ", "")}`);
    const current = { ok: true, value: null, revision: Number(third.replace("revision ", "")) };
    assert.deepEqual(await run("config flags get", {}, "json"), [0, JSON.stringify(current)]);
    assert.match((await run("config flags history"))[1], /null.*\n.*{"a":1}.*\n.*null/);
  });

  test("[CLI-5] help tells the command config from the error code CONFIG", async () => {
    assert.match((await run("help config"))[1], /rollback <revision>/);
    assert.match((await run("help CONFIG"))[1], /Remedy/);
  });

  test("[CLI-33] `KIND NAME explain`, `KIND list` and `explain` work for every kind of primitive", async () => {
    await using q = await connect(`file:${directory}`);
    const rowOf = (kind: string): RegExp => new RegExp(`^${kind} +my-${kind} `, "m");
    for (const { name: kind } of EXPLAINABLE) {
      const line = `${kind} my-${kind} explain`;
      const [missing, why] = await run(line);
      assert.equal(missing, 1);
      assert.match(why, new RegExp(`^${kind} my-${kind}: there is nothing of that name`));
      await PROFILES[kind]?.change?.(q, `my-${kind}`);
      await until(
        async () => (await q.explain(`my-${kind}`)).length > 0,
        () => `the change in the profile of ${kind}`,
      );
      const [code, printed] = await run(line);
      assert.equal(code, 0, line);
      assert.match(printed, new RegExp(`^${kind} my-${kind}: \\w`));
      assert.match((await run(`${kind} list`))[1], rowOf(kind));
    }
    const [, all] = await run("explain");
    for (const { name: kind } of EXPLAINABLE) assert.match(all, rowOf(kind));
  });

  test("[CLI-16] explain lists all namespaces, and first what needs attention", async () => {
    await using q = await connect(`file:${directory}`);
    const namespace = ["acme/eu", "shop"];
    await run("counter hits add 2", { namespace });
    await run("lock held", { namespace, hold: "1h" });
    const jobs = q.namespace("acme/eu").namespace("shop").queue("jobs");
    await jobs.add(1);
    const stop = new AbortController();
    await jobs.work(() => {
      stop.abort();
      throw new JobError("disk full", { retry: false });
    }, stop).done;
    const [, all] = await run("explain", { namespace: ["acme/eu"] });
    assert.match(all, /\nacme\/eu > shop +queue +jobs +1 failed.*\n.* lock +held .*\n.* hits .*2$/);
    assert.match((await run("explain"))[1], /\nacme\/eu > shop +queue +jobs /);
    assert.match((await run("queue jobs explain", { namespace }))[1], /needs attention: 1 failed/);
    assert.equal((await run("queue jobs explain"))[0], 1);
    assert.match((await run("queue list"))[1], /try --namespace acme\/eu/);
  });

  test("[CLI-16] explain reports a deadlock", async () => {
    await using ann = await connect(`file:${directory}`, { service: "ann" });
    await using bob = await connect(`file:${directory}`, { service: "bob" });
    const [a, b] = [ann.namespace("stuck"), bob.namespace("stuck")];
    await Promise.all([a.lock("x").acquire(), b.lock("y").acquire()]);
    const stop = new AbortController();
    const { signal } = stop;
    const waits = Promise.allSettled([
      a.lock("y").acquire({ signal }),
      b.lock("x").acquire({ signal }),
    ]);
    const explain = async () => (await run("explain", { namespace: ["stuck"] }))[1];
    await until(
      async () => /lock +x +probably a deadlock[^]*waits for lock y/.test(await explain()),
      () => "a deadlock",
      20_000,
    );
    stop.abort();
    await waits;
  });

  test("[CLI-38] a table of items fits 120 columns, and keeps each id whole", async () => {
    await using q = await connect(`file:${directory}`);
    const id = "i".repeat(36);
    await q.queue("wide").add({ text: "p".repeat(300) }, { id });
    const stop = new AbortController();
    await q.queue("wide").work(() => {
      stop.abort();
      throw new JobError("disk full ".repeat(30), { retry: false });
    }, stop).done;
    const [, printed] = await run("queue wide list");
    assert.match(printed, new RegExp(`\n${id} .*failed .*disk full`));
    for (const line of printed.split("\n")) assert.ok(line.length <= 120, line);
  });

  test("[CLI-38] KIND list prints pages of the names that have a prefix", async () => {
    for (const name of ["p/1", "p/2", "p/3", "p0"]) await run(`counter ${name} add 1`);
    const list = async (after?: string): Promise<{ items: { name: string }[]; next?: string }> =>
      JSON.parse((await run("counter list", { startsWith: "p/", limit: "2", after }, "json"))[1]);
    const first = await list();
    const second = await list(first.next);
    const names = [first, second].map(({ items }) => items.map(({ name }) => name));
    assert.deepEqual([names, second.next], [[["p/1", "p/2"], ["p/3"]], undefined]);
  });

  test("[CLI-38] a filtered list goes on past empty pages", async () => {
    await using q = await connect(`file:${directory}`);
    await Promise.all(Array.from({ length: 1_200 }, () => q.queue("heap").add("hay")));
    await q.queue("heap").add("needle");
    assert.match((await run("queue heap list", { search: "needle" }))[1], /#1201 /);
  });

  test("[CLI-32] every field of every method has a flag of its own or an operand", () => {
    for (const api of apis.filter(({ explanation }) => explanation !== undefined)) {
      const { descriptor } = api;
      const spec = COMMANDS.find(({ path }) => path === descriptor.name);
      const usages = spec?.flags.map(({ usage }) => usage.split(" ")[0]) ?? [];
      for (const call of [...callsOf(api).values(), LIST])
        for (const { flag, label } of fieldsOf(descriptor, call))
          if (flag !== undefined)
            assert.equal(
              usages.filter((each) => each === label).length,
              1,
              `${spec?.path} ${label}`,
            );
    }
  });

  test("[CLI-37] a command on a misspelt name exits 1, suggests the nearest name and stores nothing", async () => {
    await using q = await connect(`file:${directory}`);
    await q.queue("emails").add(1);
    const why = "queue email: there is nothing of that name; did you mean emails?";
    for (const method of ["pause", "resume", "list", "explain", "retry-all", "get job"])
      assert.deepEqual(await run(`queue email ${method}`), [1, why], method);
    const [, document] = await run("queue email pause", {}, "json");
    assert.deepEqual(JSON.parse(document), { ok: false, reason: "not-found", why });
    assert.deepEqual(await run("dispatch email cancel job"), [
      1,
      "dispatch email: there is nothing of that name",
    ]);
    assert.deepEqual(await q.explain("email"), []);
  });

  test("[CLI-37] a counter that has returned to 0 shows its value", async () => {
    for (const by of [1, -1]) await run(`counter balance add ${by}`);
    assert.deepEqual(await run("counter balance get", {}, "json"), [0, '{"ok":true,"value":0}']);
  });

  test("[API-20] a listing that fills a page prints the --after cursor for the next page", async () => {
    await run("inventory hall stock A1,A2");
    const [, page] = await run("inventory hall units", { state: "free", limit: "1" });
    const [, cursor] = /--after (\S+)/.exec(page) ?? [];
    const [, rest] = await run("inventory hall units", { state: "free", after: cursor });
    assert.deepEqual(rest.match(/A\d/g), ["A2"]);
  });

  test("[API-20] a cursor is safe in a shell, and other text is not a cursor", async () => {
    await using q = await connect(`file:${directory}`);
    const keys = ["-a", "a\0b", "a\0c", "a;touch x", "ä\n"];
    for (const key of keys)
      await q.once("odd", { keepMs: 60_000, onUnknown: "hold" }).run(key, () => 1);
    let cursor: string | undefined;
    for (const key of keys.slice(0, -1)) {
      const [, page] = await run("once odd list", { limit: "1", after: cursor });
      cursor = /--after (\w+)$/.exec(page)?.[1];
      assert.ok(cursor, key);
    }
    assert.match((await run("once odd list", { after: cursor }))[1], /^key .*\nä\\x0a [^\n]*$/);
    for (const wrong of ["job-1", "", cursor?.slice(0, -2)])
      for (const kind of ["once", "queue", "outbox", "inventory"])
        await assert.rejects(run(`${kind} my-${kind} list`, { after: wrong }), /INVALID/);
  });

  test("[CLI-35] every get of a missing item exits 1 and names the item and the object", async () => {
    for (const { descriptor, methods } of apis) {
      const { name } = descriptor;
      // A limit has no missing keys: each begins with the full rate.
      if (methods["get"]?.positional === undefined || name === "limit") continue;
      const [code, printed] = await run(`${name} my-${name} get nope`);
      assert.equal(code, 1, name);
      assert.match(printed, new RegExp(`^${name} my-${name}: .*nope`));
    }
  });

  test("[CLI-35] every watch is a command", async () => {
    await using _ = await connect(`file:${directory}`);
    const watches = EXPLAINABLE.map(({ name }) =>
      run(`${name} a watch`, {}, "table", AbortSignal.timeout(500)).then(
        ([code]) => assert.equal(code, 0, name),
        (error: unknown) => assert.ok(QuorateError.is(error, "ABORTED"), String(error)),
      ),
    );
    await Promise.all(watches);
  });

  test("[CLI-34] a word before -- is a method and never a program", async () => {
    await run("lock leased", { hold: "1h" });
    const [, id] = /leaseId ([0-9a-f]+)/.exec((await run("lock leased explain"))[1]) ?? [];
    assert.match((await run("lock list"))[1], /leased/);
    assert.match((await run("lock leased revoke", { reason: "x" }))[1], /revocable/);
    assert.deepEqual(await run(`lock leased release-lease ${id}`), [0, "done"]);
    for (const line of [
      "lock l true",
      "lock l try-acquire",
      "semaphore s true",
      "elect e campaign",
      "elect list v",
    ])
      await assert.rejects(run(line), /INVALID.* -- /);
    assert.equal((await run("lock list true", { afterSeparator: "1" }))[0], 0);
    assert.equal((await run("elect boss explain"))[0], 1);
    assert.equal((await run("elect list"))[0], 0);
  });

  test("[CLI-32] a day that does not exist is invalid", async () => {
    for (const at of ["2027-02-30", "2027-02-29T01:00Z", "2027-04-31"])
      await assert.rejects(run("queue dates add 1", { at }), /--at: .* expected an instant/);
    assert.equal((await run("queue dates add 1", { at: "2028-02-29T23:30-05:00" }))[0], 0);
  });

  test("[CLI-32] a dry run shows the object and changes nothing, even with --yes", async () => {
    await run("counter visits add 7");
    const [code, printed] = await run("counter visits reset", { dryRun: true, yes: true });
    assert.equal(code, 0);
    assert.match(printed, /visits: .*7.*nothing was changed/);
    await assert.rejects(run("counter visits add 1", { dryRun: true }), /takes no --dry-run/);
    assert.deepEqual(await run("counter visits get"), [0, "7"]);
  });

  test("[CLI-32] a dry run on a missing item exits 1 and announces no change", async () => {
    await run("queue rehearsed add 1");
    const [code, printed] = await run("queue rehearsed cancel nope", { dryRun: true });
    await run("queue rehearsed delete", { yes: true });
    assert.equal(code, 1);
    assert.doesNotMatch(printed, /would/);
  });

  test("[CLI-32] explain, a dry run, pause and resume show the tenants", async () => {
    for (const tenant of ["acme", "acme", "globex"]) await run("queue shared add 1", { tenant });
    const [, dry] = await run("queue shared cancel-all ready", { tenant: "acme", dryRun: true });
    assert.match(dry, /tenant acme has 2 ready jobs.*only for tenant acme/s);
    assert.match((await run("queue shared pause", { tenant: "acmee" }))[1], /acmee has 0 jobs/);
    assert.match((await run("queue shared resume"))[1], /still paused: acmee/);
    assert.match((await run("queue shared explain"))[1], /oldest.*acmee.*globex/s);
    await run("queue shared delete", { yes: true });
  });

  test("[CLI-32] jobs can be added, listed, followed, retried and cancelled", async () => {
    const children = '[{"queue":"parts","payload":1}]';
    assert.deepEqual(await run('queue mail add {"to":"ann"}', { id: "it", children }), [
      0,
      "id it",
    ]);
    assert.match((await run("queue mail list", { state: "blocked" }))[1], /it +#1 +blocked +\{"to/);
    assert.match((await run("queue mail children it"))[1], /parts +#1 +pending/);
    await using q = await connect(`file:${directory}`);
    const stop = new AbortController();
    const { done } = q.queue("parts").work(() => {
      stop.abort();
      throw new JobError("disk full", { retry: false });
    }, stop);
    await done;
    assert.match((await run("queue mail follow it"))[1], /state failed.*disk full/);
    assert.match((await run("queue parts retry-all", { dryRun: true }))[1], /1 failed/);
    assert.deepEqual(await run("queue parts retry-all", { yes: true }), [0, "count 1"]);
    assert.deepEqual(await run("queue mail retry it"), [0, "done"]);
    await run("queue mail pause");
    assert.match((await run("explain mail"))[1], /paused.*1 blocked|1 blocked.*paused/);
    await run("queue mail resume");
    assert.doesNotMatch((await run("queue mail explain"))[1], /paused/);
    await q.queue("unwanted").add(1);
    assert.match((await run("queue unwanted delete", { dryRun: true }))[1], /1 ready/);
    assert.deepEqual(await run("queue unwanted delete", { yes: true }), [0, "done"]);
    assert.equal((await q.queue("unwanted").explain()).added, 0);
    assert.match((await run("queue mail cancel it", { dryRun: true }))[1], /ann.*nothing was/);
    assert.deepEqual(await run("queue mail cancel-all blocked", { yes: true }), [0, "count 1"]);
    assert.match((await run("queue mail follow it"))[1], /state cancelled/);
    for (const missing of ["get it", "follow other"])
      assert.equal((await run(`queue mail ${missing}`))[0], 1);
    assert.match((await run('queue imports add-many [{"payload":1},{"payload":2}]'))[1], /#1.*#2/);
  });

  test("[CLI-16] explain shows the groups of a topic, and all that retry needs for each failing event", async () => {
    await using q = await connect(`file:${directory}`, { service: "mailer" });
    const topic = q.topic("signups", { partitions: 2, retry: { attempts: 1 } });
    for (const partition of [0, 1]) await topic.publish("ann", { partition });
    topic.work(() => Promise.reject(new Error("no\u001Bmail")), { group: "mail", onError() {} });
    await until(
      async () => (await topic.explain()).groups[0]?.stopped === 2,
      () => "both partitions stop",
    );
    const [, printed] = await run("topic signups explain");
    assert.match(printed, /group +lag +owners\nmail +2 +mailer@/);
    for (const partition of [0, 1])
      assert.match(printed, new RegExp(`\\nmail +${partition} +0 +stopped +1 +Error: no.x1bmail`));
  });

  test("[CLI-32] [SAG-59] a run shows its rounds, items and children, and one item is skipped", async () => {
    await using q = await connect(`file:${directory}`);
    const runs = await stuckOnboarding(q);
    const print = async (line: string, flags = {}) => (await run(`saga ${line}`, flags))[1];
    const shown = await print("onboard get acme");
    assert.match(shown, /\n {2}repeat import: state done, .*rounds 3\n/);
    assert.match(
      shown,
      /\n {4}items 30, pending 2, done 27, failed 1\n {4}item 27 \(.*user-27.*\): state failed, error Error: the mailbox is full\n/,
    );
    assert.match(shown, /\n {2}child billing: .*child {"saga":"billing"/);
    const [, child] =
      /\n1 +done +sales .* (\S+) *$/.exec(await print("onboard list-items acme teams")) ?? [];
    assert.match(await print(`billing get ${child}`), /parent .*"acme","step":"teams","index":1/);
    assert.match(
      await print("onboard list-items acme invite", { state: "failed" }),
      /^index.*\n27 +failed +{"name":"user-27".*the mailbox is full.*$/,
    );
    assert.match(await print("onboard list", { step: "invite" }), /\nacme /);
    assert.equal(await print("onboard list", { step: "other" }), "there are none");
    assert.equal(
      await print("onboard skip acme", { step: "invite", item: "27", yes: true }),
      "done",
    );
    assert.match(JSON.stringify(await runs.result("acme")), /needs-attention.*item 28/);
    await print('onboard set-policy {"runTimeoutMs":5000}', { yes: true });
    assert.equal((await runs.explain()).policy?.runTimeoutMs, 5_000);
  });

  test("[CLI-32] invalid arguments are rejected with an error that lists the accepted ones", async () => {
    const assertInvalid = async (
      line: string,
      accepted: RegExp,
      flags: Readonly<Record<string, unknown>> = {},
    ): Promise<void> =>
      await assert.rejects(run(line, flags), (error) => {
        assert.ok(QuorateError.is(error, "INVALID"));
        assert.match(error.message, accepted);
        return true;
      });
    await assertInvalid("counter seats ad 5", /add, get, reset/);
    await assertInvalid("counter seats add", /<by>/);
    await assertInvalid("counter seats add five", /a whole number/);
    await assertInvalid("limit api allow ann", /--rate/);
    await assertInvalid("limit api reset ann", /--cost/, { cost: "2", yes: true });
    await assertInvalid("queue mail add 1", /--retry.attempts: /, { retry: '{"attempts":0}' });
    await assertInvalid("queue mail add 1", /Give --job-key/, { tls: { key: "ann" } });
    await assertInvalid("queue mail", /needs a method. Use explain, add/);
    await assertInvalid("once pay list", /running or unknown or done/, { state: "lost" });
    if (!process.stdin.isTTY) await assertInvalid("counter seats reset", /--yes/);
    assert.deepEqual(await run("counter seats reset", { yes: true }), [0, "previous 3"]);
  });
});
