/** The command `npm run functions` counts the functions and files of Quorate that one call runs in the client. */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Sdk from "../../../src/sdk/index.ts";
import { exitWithError, parseCommandLine } from "../../../tools/command-line.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { type FunctionsByFile, functionsOf, startCoverage } from "./coverage.ts";

interface Store {
  readonly url: string;
  stop(): Promise<void>;
}

/** Each returns a function that makes one call. No worker runs, so an add is only an add. */
const CALLS: Readonly<Record<string, (q: Sdk.Quorate) => () => Promise<unknown>>> = {
  "queue.add": (q) => {
    const queue = q.queue("jobs");
    return () => queue.add({ text: "hello" });
  },
  "once.run": (q) => {
    const keys = q.once("keys", { keepMs: 3_600_000, onUnknown: "rerun" });
    return () => keys.run(randomUUID(), () => ({ done: true }));
  },
  "limit.allow": (q) => {
    const limit = q.limit("calls", { rate: "1/h", burst: 1_000_000, onOutage: "closed" });
    return () => limit.allow("user");
  },
  "lock.run": (q) => () => q.lock(["locks", randomUUID()]).run(() => {}),
};

const BACKENDS: Readonly<Record<string, () => Promise<Store>>> = {
  server: startServer,
  postgres: () => startPostgres(),
};

const USAGE = `npm run functions -- [options]

Counts the functions and files of Quorate that one warm call runs in the client.

  --checkout DIR  measures another built checkout
  --call NAME     only one of ${Object.keys(CALLS).join(", ")}
  --backend NAME  only one of ${Object.keys(BACKENDS).join(", ")}
  --list          also lists the functions by file`;

const { values: flags } = parseCommandLine(USAGE, {
  checkout: { type: "string", default: join(import.meta.dirname, "..", "..", "..", "..") },
  call: { type: "string" },
  backend: { type: "string" },
  list: { type: "boolean", default: false },
});

function choose<T>(flag: "call" | "backend", choices: Readonly<Record<string, T>>): [string, T][] {
  const given = flags[flag];
  const chosen = Object.entries(choices).filter(([name]) => given === undefined || name === given);
  if (chosen.length > 0) return chosen;
  return exitWithError(`--${flag} takes ${Object.keys(choices).join(", ")}, not ${given}`);
}

/** Returns the folder of the unbundled modules. Node reports modules by their real paths. */
function findModules(checkout: string): string {
  const folder = join(checkout, "dist", "src");
  if (!existsSync(folder)) exitWithError(`${checkout} is not a built checkout: it has no dist/src`);
  return realpathSync(folder);
}

/** Starts the measured checkout's own server, in another process. */
async function startServer(): Promise<Store> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-functions-"));
  const address = `127.0.0.1:${await freePort()}`;
  const args = ["serve", "--listen", address, "--data-dir", directory];
  const server = spawn(process.execPath, [join(modules, "cli", "main.js"), ...args], {
    stdio: "ignore",
  });
  const exited = once(server, "exit");
  process.once("exit", () => server.kill("SIGKILL"));
  const isReady = (): Promise<boolean> =>
    fetch(`http://${address}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    );
  await until(isReady, () => "the server is not ready");
  return {
    url: `quorate://${address}`,
    stop: async () => {
      server.kill("SIGKILL");
      await exited;
      rmSync(directory, { recursive: true });
    },
  };
}

function print(title: string, byFile: FunctionsByFile): void {
  const total = [...byFile.values()].flat().length;
  console.log(`${title}: ${total} functions in ${byFile.size} files`);
  if (!flags.list) return;
  for (const [file, names] of [...byFile].toSorted(([a], [b]) => a.localeCompare(b)))
    console.log(`  ${String(names.length).padStart(3)} ${file}: ${names.join(", ")}`);
}

const calls = choose("call", CALLS);
const backends = choose("backend", BACKENDS);
const modules = findModules(flags.checkout);
if (flags.backend !== "server" && postgresMissing !== false)
  exitWithError(`${postgresMissing}. Install it, or add --backend server`);

const coverage = await startCoverage();
const folder = pathToFileURL(`${modules}/`).href;
const { connect } = (await import(`${folder}sdk/index.js`)) as typeof Sdk;
for (const [backend, start] of backends) {
  const store = await start();
  try {
    for (const [call, prepare] of calls) {
      await using q = await connect(store.url);
      print(`${call} on ${backend}`, await functionsOf(coverage, folder, prepare(q)));
    }
  } finally {
    await store.stop();
  }
}
