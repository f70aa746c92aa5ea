/** `npm run crowd`: attacks the executor of many processes, and checks what they were told. */
import { exitWithError, parseCommandLine } from "../../../../tools/command-line.ts";
import { postgresMissing } from "../postgres-process.ts";
import { runCrowd } from "./crowd.ts";

const USAGE = `npm run crowd -- [options]

Starts PostgreSQL and processes that share a queue, a counter, a lock and a limit. During its commits,
the executor is killed, paused, blocked and cut off, and PostgreSQL crashes.

  --processes N  default 16
  --jobs N       default 100000

Exit code: 0 if every guarantee held, 1 if not, 2 if it could not run`;

const { values } = parseCommandLine(USAGE, {
  processes: { type: "string", default: "16" },
  jobs: { type: "string", default: "100000" },
});
const [processes, jobs] = [Number(values.processes), Number(values.jobs)];
if (!(processes >= 2 && jobs >= 0)) exitWithError(USAGE);
if (postgresMissing !== false) exitWithError(`${postgresMissing}: apt-get install postgresql`);

const { violations, counts } = await runCrowd({
  processes,
  jobs,
  betweenFaultsMs: 4_000,
  onProgress: console.log,
});
for (const [name, count] of [...counts].sort(([a], [b]) => a.localeCompare(b)))
  console.log(`${name}: ${count}`);
console.log([...violations.slice(0, 20), `${violations.length} violations`].join("\n"));
process.exit(violations.length > 0 ? 1 : 0);
