/** `npm run slow-links`: checks that locks and claims hold on links with a long round trip. */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "quorate";
import { must } from "../../../src/base/assert.ts";
import {
  exitWithError,
  parseCommandLine,
  parsePositiveInteger,
} from "../../../tools/command-line.ts";
import { etcdMissing, startEtcd } from "../../backends/etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { startLink } from "./link.ts";
import { claimAndComplete, startLongWork, startShortWork, tally } from "./load.ts";

const USAGE = `npm run slow-links -- [options]

Starts a backend, and clients with default options that each have a slow link. Each client holds a lock,
a key of once and a job, and makes short calls meanwhile. The first also uses claim and complete.

  --backend NAME     "postgres" (default), "redis" or "etcd"
  --round-trip-ms N  default 300
  --clients N        default 4
  --seconds N        default 45
  --silent-death     after a third of the run, the first client's open connections die silently

Exit code: 0 if every lease held and no work was repeated, 1 if not, 2 if it could not run`;

const { values } = parseCommandLine(USAGE, {
  backend: { type: "string", default: "postgres" },
  "round-trip-ms": { type: "string", default: "300" },
  clients: { type: "string", default: "4" },
  seconds: { type: "string", default: "45" },
  "silent-death": { type: "boolean", default: false },
});
const roundTripMs = parsePositiveInteger("round-trip-ms", values["round-trip-ms"]);
const length = parsePositiveInteger("clients", values.clients);
const durationMs = 1_000 * parsePositiveInteger("seconds", values.seconds);
const { missing, start } =
  {
    postgres: { missing: postgresMissing, start: startPostgres },
    redis: { missing: redisMissing, start: startRedis },
    etcd: { missing: etcdMissing, start: startEtcd },
  }[values.backend] ??
  exitWithError(`--backend takes postgres, redis or etcd, not ${values.backend}`);
if (missing !== false) exitWithError(missing);
// Exit on a signal, so that the exit handlers end the backend.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));

const backend = await start();
const url = "url" in backend ? backend.url : `etcd://${backend.endpoint}`;
// Each link has its own port, so the clients share no socket.
const links = await Promise.all(Array.from({ length }, () => startLink(url, roundTripMs)));
const clients = await Promise.all(
  links.map(async (link, at) => {
    const q = await connect(link.url);
    await startLongWork(q, `client ${at + 1}`);
    return q;
  }),
).catch((error: unknown) => backend.stop().then(() => exitWithError(String(error))));

for (const q of clients) startShortWork(q);
void claimAndComplete(must(clients[0], "there is a client"));
if (values["silent-death"]) setTimeout(() => links[0]?.dieSilently(), durationMs / 3);
await sleep(durationMs);

const { lost, repeated, jobs, completed, calls, timeouts, errors, slowestMs } = tally;
for (const loss of lost) console.log(`FAILED ${loss}`);
console.log(`${lost.length} leases lost, ${repeated} jobs or keys repeated
${jobs} jobs run by workers, ${completed} completed after claim
${calls} short calls, ${timeouts} timed out, slowest ${Math.round(slowestMs)} ms
${errors.length} other errors ${[...new Set(errors)].join(", ")}`);
const exitCode = lost.length + repeated > 0 ? 1 : 0;
await backend.stop();
process.exit(exitCode);
