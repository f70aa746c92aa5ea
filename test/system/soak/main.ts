/** `npm run soak`: runs a mixed load, and checks that nothing keeps growing. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { exitWithError, parseCommandLine } from "../../../tools/command-line.ts";
import { memoryOf, startDatabase, startQuorate, startRedisServer } from "./backends.ts";
import { Child } from "./child.ts";
import { judge, type Measure } from "./series.ts";

const SAMPLES = 45;
const SHOW_EVERY = 3;
/** Each kind of work must finish in the last third of the run. */
const EVENTS = ["rounds", "jobs", "messages", "events", "steps", "ticks"];

const USAGE = `npm run soak -- [options]

Runs a mixed load from several processes, and checks that memory, connections, keys and tables level off.

  --minutes N     duration, default 15. The history of PostgreSQL and Redis needs 15 minutes to be judged
  --backend NAME  "server" (default) starts a server with a quota of 64 MB. "postgres" and "redis" start theirs
  --clients N     the number of processes, default 3
  --full-load     each process calls as fast as it can. The speed must level off too
  --leak          makes one client leak memory and keys, which the run must detect

Exit code: 0 if everything levelled off, 1 if something grew or a call failed, 2 if it could not run`;

const { values } = parseCommandLine(USAGE, {
  minutes: { type: "string", default: "15" },
  backend: { type: "string", default: "server" },
  clients: { type: "string", default: "3" },
  "full-load": { type: "boolean", default: false },
  leak: { type: "boolean", default: false },
});
const durationMs = Number(values.minutes) * 60_000;
if (!(durationMs > 0)) exitWithError(`--minutes takes a number above 0, not ${values.minutes}`);
const clientCount = Number(values.clients);
if (!(clientCount >= 1)) exitWithError(`--clients takes a number above 0, not ${values.clients}`);
const start =
  { server: startQuorate, postgres: startDatabase, redis: startRedisServer }[values.backend] ??
  exitWithError(`--backend takes server, postgres or redis, not ${values.backend}`);
// Exit on a signal, so that the exit handlers end the processes.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));

// Each child process adds an exit listener.
process.setMaxListeners(0);

const backend = await start();
const roundMs = values["full-load"] ? 0 : backend.roundMs;
const clients = Array.from({ length: clientCount }, (_, at) => {
  const args = [backend.url, String(roundMs), ...(values.leak && at === 0 ? ["leak"] : [])];
  return new Child(join(import.meta.dirname, "client.js"), args);
});

function countEvents(): ReadonlyMap<string, number> {
  const totals = new Map(EVENTS.map((event) => [event, 0]));
  for (const [event, count] of clients.flatMap(({ events }) => [...events]))
    totals.set(event, (totals.get(event) ?? 0) + count);
  return totals;
}

const listErrors = (): readonly string[] =>
  [...countEvents()]
    .filter(([event]) => !EVENTS.includes(event))
    .map(([event, count]) => `${event} (${count} times)`);

while (!clients.every(({ events }) => events.has("rounds"))) await sleep(50);
const beganMs = performance.now();
let paced = { atMs: beganMs, rounds: 0 };

/** Returns the time that 1,000 rounds took since the last call. It grows if the load slows down. */
function measurePace(): Measure {
  const before = paced;
  paced = { atMs: performance.now(), rounds: countEvents().get("rounds") ?? 0 };
  const value = (1_000 * (paced.atMs - before.atMs)) / (paced.rounds - before.rounds);
  return { name: "ms for 1,000 rounds", value, share: 0.2, slack: 0 };
}

/**
 * On PostgreSQL and Redis, a client grows once, by up to this many MB, when it first becomes the executor.
 * That can happen at any time. The largest client gets no such allowance.
 */
const roleMb = values.backend === "server" ? 0 : 3;
const samples: (readonly Measure[])[] = [];
let beforeLastThird = countEvents();
for (let at = 1; at <= SAMPLES; at++) {
  await sleep(Math.max(0, beganMs + (at * durationMs) / SAMPLES - performance.now()));
  const usages = await Promise.all(clients.map((client) => client.usage()));
  const largest = usages.reduce((a, b) => (b.liveBytes > a.liveBytes ? b : a));
  const memory = [
    ...usages.flatMap((usage, index) => memoryOf(`client ${index + 1}`, usage, roleMb)),
    ...memoryOf("largest client", largest),
  ];
  samples.push([
    ...memory,
    ...(await backend.measure()),
    ...(roundMs === 0 ? [measurePace()] : []),
  ]);
  if (at === (2 * SAMPLES) / 3) beforeLastThird = countEvents();
  if (at % SHOW_EVERY !== 0) continue;
  const elapsedMs = performance.now() - beganMs;
  const cores = usages.reduce((sum, { cpuMs }) => sum + cpuMs, 0) / elapsedMs;
  const done = EVENTS.map((event) => `${countEvents().get(event)} ${event}`).join(", ");
  const state = `${listErrors().length} kinds of error, clients use ${cores.toFixed(2)} cores`;
  console.log(`${Math.round(elapsedMs / 1_000)} s: ${done}, ${state}`);
}
for (const client of clients) client.stop();
const stalled = EVENTS.filter((event) => countEvents().get(event) === beforeLastThird.get(event));
const errors = listErrors().slice(0, 20);
await backend.stop();
const rateShare = (countEvents().get("rounds") ?? 0) / ((clientCount * durationMs) / roundMs);
if (roundMs > 0 && rateShare < 0.9)
  console.log(
    `The clients reached only ${Math.round(100 * rateShare)} % of their rate. On a busy machine, series follow the changing rate.`,
  );

const rows = judge(samples, durationMs);
const line = (name: string, cells: readonly string[], verdict: string): string =>
  `${name.padEnd(34)}${cells.map((cell) => cell.padStart(10)).join("")}  ${verdict}`;
console.log(`\n${line("medians", ["warm-up", "middle", "end"], "")}`);
for (const { name, medians, verdict } of rows)
  console.log(
    line(
      name,
      medians.map((value) => value.toFixed(name.endsWith("MB") ? 1 : 0)),
      verdict,
    ),
  );
const problems = [
  ...rows
    .filter(({ verdict }) => verdict === "GROWS")
    .map(({ name }) => `FAILED still grows: ${name}`),
  ...stalled.map((event) => `FAILED no ${event} finished in the last third`),
  ...errors,
];
console.log(
  `\n${problems.join("\n") || "No series that could be judged grows, and no call failed."}`,
);
process.exit(problems.length > 0 ? 1 : 0);
