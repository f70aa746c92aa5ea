/** Checks the metrics, the alert rules and the dashboard with promtool and against each other. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { collectMetrics } from "../../../src/sdk/metrics/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { until } from "../../support/until.ts";
import { ALERT_CASES, type Series } from "./alert-cases.ts";

const guides = join(import.meta.dirname, "../../../../docs/guide");
const read = (path: string): string => readFileSync(join(guides, path), "utf8");
const rules = read("monitoring/alerts.yml");
const alerts = [...rules.matchAll(/- alert: (\w+)/g)].map(([, name = ""]) => name);
const { panels } = JSON.parse(read("monitoring/dashboard.json")) as {
  readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
};
const queries = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));

const skip = spawnSync("promtool", ["--version"]).error && "needs promtool: apt install prometheus";
const folder = mkdtempSync(join(tmpdir(), "quorate-promtool-"));
after(() => rmSync(folder, { recursive: true }));

function promtool(args: readonly string[], input = ""): { status: number | null; output: string } {
  const { status, stdout, stderr } = spawnSync("promtool", args, { input, encoding: "utf8" });
  return { status, output: stdout + stderr };
}

/** Runs promtool on a file. JSON is valid YAML. */
function assertAccepts(command: "check" | "test", content: object): void {
  const file = join(folder, `${command}.yml`);
  writeFileSync(file, JSON.stringify(content));
  const { status, output } = promtool([command, "rules", file]);
  assert.equal(status, 0, output);
}

const exported = { server: "", library: "" };

/** Uses every primitive that has metrics of its own, and scrapes the server and this process. */
before(async () => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const q = await connect(server.url);
  const metrics = collectMetrics({ objects: q });
  const emails = q.queue('a "quoted"\\ name\n', { keepResultMs: 60_000 });
  emails.work(() => {});
  await emails.result((await emails.add(1)).id);
  await q.saga("order").start(1);
  await q.inventory("seats").stock(["A1"]);
  await q.limit("api", { rate: "1/s", onOutage: "open" }).allow("ann");
  await q.lock("brief").run(() => {});
  await q.lock("held").acquire();
  const waiter = q.lock("held").tryAcquire({ waitMs: 60_000 });
  waiter.catch(() => {});
  await until(
    async () => (await q.lock("held").explain()).waiters.length > 0,
    () => "a waiter",
  );
  const [url] = server.clientUrls;
  exported.server = await (await fetch(`${url}/metrics`)).text();
  exported.library = await metrics.text();
  metrics.stop();
  await q.close();
  await server.close();
});

test("[MON-7] promtool accepts the library's metrics", { skip }, () => {
  assert.match(exported.library, /quoted/);
  assert.deepEqual(promtool(["check", "metrics"], exported.library), { status: 0, output: "" });
});

test("[MON-7] promtool accepts the metrics of the server", { skip }, () => {
  assert.match(exported.server, /quoted/);
  assert.match(exported.server, /^etcd_debugging_mvcc_keys_total \d/m);
  assert.equal(promtool(["check", "metrics"], exported.server).output.trim(), "");
});

test("[MON-8] each alert fires for its fault alone, and is silent otherwise", { skip }, () => {
  assert.deepEqual(Object.keys(ALERT_CASES), alerts);
  const caseOf = (name: string, series: Series, firing: readonly string[]): object => ({
    name,
    interval: "1m",
    input_series: Object.entries(series).map(([each, values]) => ({
      series: each,
      values: typeof values === "number" ? `${values}+0x30` : values,
    })),
    promql_expr_test: [
      {
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
        eval_time: "30m",
        exp_samples: firing.map((alert) => ({ labels: `{alertname="${alert}"}`, value: 1 })),
      },
    ],
  });
  const tests = Object.entries(ALERT_CASES).flatMap(([alert, { fires, silent }]) => [
    ...fires.map((series) => caseOf(`${alert} fires`, series, [alert])),
    ...silent.map((series) => caseOf(`${alert} is silent`, series, [])),
  ]);
  assertAccepts("test", { rule_files: [join(guides, "monitoring/alerts.yml")], tests });
});

test("[MON-8] every query of the dashboard is valid PromQL", { skip }, () => {
  const records = queries.map((query, at) => ({
    record: `panel:${at}`,
    expr: query.replaceAll("$__rate_interval", "5m"),
  }));
  assertAccepts("check", { groups: [{ name: "dashboard", rules: records }] });
});

test("[MON-8] the rules, the dashboard and the guides name only exported metrics and states", () => {
  const all = exported.server + exported.library;
  const types = [...all.matchAll(/^# TYPE (\w+) (\w+)/gm)];
  const names = types.flatMap(([, name, type]) => [name, type === "histogram" && `${name}_bucket`]);
  const pages = ["monitoring.md", "on-call.md", "../reference/metrics.md"].map(read);
  const used = [rules, ...queries, ...pages].join("\n");
  for (const [name] of used.matchAll(/\b(quorate|etcd)_\w+/g))
    assert.ok(names.includes(name), name);
  const selectors = [...used.matchAll(/(quorate_\w+)\{[^}]*state=~?"([^"]+)"/g)];
  assert.ok(selectors.length > 0);
  for (const [, name, states = ""] of selectors)
    for (const state of states.split("|"))
      assert.match(all, new RegExp(`^${name}\\{.*state="${state}"`, "m"));
});

test("[MON-8] each alert has a section in the on-call guide, and each library metric a line", () => {
  const sections = [...read("on-call.md").matchAll(/^### (\w+)$/gm)].map(([, name]) => name);
  assert.deepEqual(sections, alerts);
  for (const alert of alerts)
    assert.ok(rules.includes(`on-call.md#${alert.toLowerCase()}\n`), alert);
  for (const [, name] of exported.library.matchAll(/^# TYPE (\w+)/gm))
    assert.ok(read("../reference/metrics.md").includes(`\`${name}\``), name);
});
