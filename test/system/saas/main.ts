/** Runs examples/saas as in production while injecting faults, and then audits its tables. */
import { rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import {
  exitWithError,
  parseCommandLine,
  parsePositiveInteger,
} from "../../../tools/command-line.ts";
import { withPooler } from "../../backends/postgres/pooler.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { makeStandby } from "../../backends/postgres/standby.ts";
import { freePorts } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { bundle, removeProtection, SCHEMA } from "./application.ts";
import { audit, type Audit, REPORT_EVERY_S } from "./audit.ts";
import { Clients, OWNER, pick, TENANTS } from "./clients.ts";
import { Fleet } from "./fleet.ts";
import { GATES } from "./gates.ts";

const USAGE = `npm run saas -- [options]

Runs 8 processes of examples/saas behind PgBouncer, through rolling deployments, kills and one
failover to a synchronous standby. Then checks that its tables have each effect exactly once.

  --minutes N   duration of the load, default 2. A run always completes one round of faults
  --rate N      payments per second, default 2. There is also an order for every four payments
  --unsafe      turns off the application's inbox, so that the check must fail
  --log FILE    writes the output of the processes at the end`;

const PROCESSES = 8;
const POOL_SIZE = 30;
const TARGETS = ["seat-refund", "reports", "credit", "invoices", "seat", "payments"];
const FURTHER_TARGETS = ["fee-refund", "fee", "orders"];
/** A long run has about one round of faults in this time. */
const ROUND_MS = 180_000;
/** By then the claims of a killed process have expired, and its handlers have run again. */
const TAKEOVER_MS = 15_000;
/** After the load, missing work counts as lost if none of it ends for this long. */
const STUCK_MS = 120_000;

const { values } = parseCommandLine(USAGE, {
  minutes: { type: "string", default: "2" },
  rate: { type: "string", default: "2" },
  unsafe: { type: "boolean", default: false },
  log: { type: "string" },
});
const rate = parsePositiveInteger("rate", values.rate);
const durationMs = Number(values.minutes) * 60_000;
if (!(durationMs > 0)) exitWithError(`--minutes must be a positive number, not ${values.minutes}`);
if (postgresMissing) exitWithError(postgresMissing);

// Exit on a signal, so that the exit handlers end the processes. Each process has one handler.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));
process.setMaxListeners(PROCESSES + 10);

async function open(url: string): Promise<pg.Client> {
  const client = new pg.Client(url);
  await client.connect();
  return client;
}

const recipe = bundle();
process.once("exit", () => recipe[Symbol.dispose]());
if (values.unsafe) removeProtection(recipe);
const ports = await freePorts(PROCESSES);
const clients = new Clients(ports);
const primary = await startPostgres({ more: ["synchronous_standby_names=*"] });
const standby = await startPostgres();
await makeStandby(standby, primary);
for (const { data } of [primary, standby])
  process.once("exit", () =>
    rmSync(dirname(data), { recursive: true, force: true, maxRetries: 5 }),
  );
let db = await open(primary.url);
await db.query(SCHEMA + GATES);
await db.query("insert into seats select unnest($1::text[]), $2", [TENANTS, OWNER]);

async function failOver(redirect: (port: number) => void): Promise<void> {
  await db.end();
  await primary.stop(); // a crash, after which its data is deleted
  await sleep(2_000); // a cluster manager takes time to notice
  db = await open(standby.url);
  await db.query("select pg_promote()");
  redirect(standby.port);
  console.log("the primary was killed, and the standby has taken over");
}

/** Injects rounds of kills and a rolling deployment. The failover comes after half of the time. */
async function injectFaults(fleet: Fleet, redirect: (port: number) => void): Promise<void> {
  const gates = durationMs < 60_000 ? TARGETS : [...TARGETS, ...FURTHER_TARGETS];
  const pairs = Array.from({ length: PROCESSES / 2 }, (_, at) => ports.slice(2 * at, 2 * at + 2));
  const round = [
    ...gates.map((gate) => () => fleet.killInCommit(db, gate)),
    () => fleet.replace(pick(ports), "SIGKILL"),
    ...pairs.map((pair) => () => Promise.all(pair.map((port) => fleet.replace(port, "SIGTERM")))),
  ];
  const count = round.length * Math.ceil(durationMs / ROUND_MS);
  const startMs = Date.now();
  for (let at = 0; at < count; at++) {
    if (at === Math.floor(count / 2)) await failOver(redirect);
    await round[at % round.length]?.();
    await sleep(Math.max(0, startMs + (durationMs * (at + 1)) / count - Date.now()));
  }
}

/** Waits for the remaining work, stops all processes, and returns the final audit. */
async function finish(fleet: Fleet, startMs: number): Promise<Audit> {
  const endMs = Date.now();
  console.log("the load has ended");
  await sleep(TAKEOVER_MS);
  for (let [least, progressMs] = [Infinity, endMs]; Date.now() < progressMs + STUCK_MS;) {
    const left = clients.counts.pending + (await audit(db, clients, startMs, endMs)).missing.length;
    if (left === 0) break;
    if (left < least) [least, progressMs] = [left, Date.now()];
    console.log(`waiting for ${left} rows and requests`);
    await sleep(5_000);
  }
  await Promise.all(ports.map((port) => fleet.stop(port, "SIGTERM")));
  return await audit(db, clients, startMs, endMs);
}

async function run(url: string, redirect: (port: number) => void): Promise<void> {
  const fleet = new Fleet(recipe, {
    DATABASE_URL: url,
    REPORT_CRON: `*/${REPORT_EVERY_S} * * * * *`,
  });
  process.once("exit", () => values.log && writeFileSync(values.log, fleet.logs()));
  await Promise.all(ports.map((port) => fleet.start(port)));
  // The first report shows that the schedule is stored, so every later one is due.
  await until(
    async () => (await db.query("table reports")).rowCount !== 0,
    () => fleet.logs(),
  );
  const [startMs, stop] = [Date.now(), new AbortController()];
  const progress = (): object => ({
    seconds: Math.round((Date.now() - startMs) / 1_000),
    payments: clients.payments.length,
    orders: clients.orders.length,
    ...clients.counts,
    ...fleet.counts,
    repeated: fleet.repeats(),
  });
  const printer = setInterval(() => console.log(JSON.stringify(progress())), 15_000);
  void clients.run(rate, stop.signal);
  await injectFaults(fleet, redirect);
  stop.abort();
  const { rows, missing, surplus } = await finish(fleet, startMs);
  clearInterval(printer);

  const violations = [...fleet.violations, ...clients.violations, ...surplus, ...missing];
  if (clients.counts.pending > 0) violations.push("some requests were never acknowledged");
  if (Object.keys(fleet.repeats()).length === 0)
    violations.push("no handler ran twice, so the run proves nothing");
  for (const each of violations.slice(0, 30)) console.log(`VIOLATION ${each}`);
  console.log(JSON.stringify({ ...progress(), rows, violations: violations.length }));
  process.exitCode = violations.length === 0 ? 0 : 1;
}

try {
  await withPooler(primary.url, run, POOL_SIZE);
} finally {
  await db.end();
  await Promise.all([primary.stop(), standby.stop()]);
}
// A request that was never acknowledged would keep the process alive.
process.exit();
