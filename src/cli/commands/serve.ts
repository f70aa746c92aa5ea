/**
 * `quorate serve` runs a durable server until it is stopped.
 *
 * Invariants:
 * - I1 The first signal drains the server. The second exits immediately (see `main.ts`).
 * - I2 Nothing is printed on standard output before the server is ready.
 * - I3 If the replica stops by itself, the process reports the error and exits.
 */
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { QuorateError } from "../../base/errors.ts";
import { serveProbes } from "../../server/http/probes.ts";
import { type RunningServer, startServer } from "../../server/index.ts";
import { type Context, report } from "../context.ts";
import { EXIT, type ExitCode, exitCodeOf } from "../exit-codes.ts";
import { readTextFile } from "../../host/text.ts";
import { cannotRead } from "../file-errors.ts";
import type { Flags } from "../flags.ts";
import { quoteForShell } from "../output.ts";
import { notifyManager } from "../service-manager.ts";
import { prepareProcess } from "../process-tuning.ts";
import { serverLog } from "../server-log.ts";
import {
  findMisspeltVariables,
  resolveServeSettings,
  type ServeSettings,
  SETTINGS,
} from "../settings.ts";

/** The interval between progress messages during recovery. */
const PROGRESS_MS = 2000;

export async function run(
  context: Context,
  _operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const { environment, interrupt, terminal } = context;
  const log = serverLog(terminal);
  const warn = (message: string): void => log({ level: "warn", message });
  for (const { name, suggestion } of findMisspeltVariables(environment))
    warn(`the environment variable ${name} is not known; did you mean ${suggestion}?`);
  const settings = await loadSettings(flags, environment);
  prepareProcess();
  if (flags.on("demo"))
    return await (await import("./serve-demo.ts")).run(context, flags, settings);
  if (settings.backend !== undefined)
    return await (await import("./serve-backend.ts")).run(context, settings.backend, settings);
  let isReady = (): Promise<boolean> => Promise.resolve(false);
  const { probeListen } = settings;
  using _probes =
    probeListen === undefined ? undefined : await serveProbes(probeListen, () => isReady());
  const server = await startWithProgress(context, settings);
  isReady = () => server.isReady();
  const stopped = new Promise<"stopped">((resolve) => {
    server.onStopped((failure) => {
      void report(context, new QuorateError(failure)).then(() => resolve("stopped"));
      process.exitCode = exitCodeOf(failure);
    });
  });
  printBanner(context, settings, server);
  const notified = notifyManager("READY=1", environment, warn);
  const stopRequested = new Promise<"requested">((resolve) => {
    if (environment["QUORATE_UNTIL_STDIN_ENDS"] === "1") whenStdinEnds(() => resolve("requested"));
    if (interrupt.aborted) resolve("requested");
    interrupt.addEventListener("abort", () => resolve("requested"), { once: true });
  });
  const why = await Promise.race([stopped, stopRequested]);
  if (why === "requested")
    log({ level: "info", message: "draining; a second signal exits immediately" });
  // If the replica fails during close(), onStopped reports the error. Do not report it twice.
  const stopping = notified.then(() => notifyManager("STOPPING=1", environment, warn));
  const ended = await server.close().then(
    () => why,
    (error: unknown) => {
      if (process.exitCode === undefined) throw error;
      return "stopped" as const;
    },
  );
  await stopping;
  if (ended === "requested") return EXIT.ok;
  await stopped;
  return Number(process.exitCode ?? EXIT.indefinite);
}

/**
 * Calls `ended` when standard input closes, which means that the parent process has exited. The
 * listener does not keep this process alive.
 */
function whenStdinEnds(ended: () => void): void {
  process.stdin.resume().once("end", ended).once("error", ended);
  if ("unref" in process.stdin) process.stdin.unref();
}

async function loadSettings(
  flags: Flags,
  environment: Context["environment"],
): Promise<ServeSettings> {
  const path = flags.text("config") ?? environment["QUORATE_CONFIG"];
  const file = path === undefined || path === "" ? undefined : { path, text: readConfigFile(path) };
  return resolveServeSettings({
    flags: flags.only(SETTINGS.map((each) => each.key)),
    environment,
    file,
  });
}

function readConfigFile(path: string): string {
  try {
    return readTextFile(path);
  } catch (error) {
    throw cannotRead(`configuration file ${path}`, error, "Give a file that exists.", "CONFIG");
  }
}

async function startWithProgress(
  context: Context,
  settings: ServeSettings,
): Promise<RunningServer> {
  const began = performance.now();
  const log = serverLog(context.terminal);
  const progress = setInterval(() => {
    const passed = Math.round((performance.now() - began) / 1000);
    log({ level: "info", message: `reading ${settings.dataDir} (${passed} s)` });
  }, PROGRESS_MS);
  try {
    const warn = (message: string): void => log({ level: "warn", message });
    const joinTls = context.tls;
    return await startServer({ ...settings, memberName: settings.name, joinTls, warn, log });
  } finally {
    clearInterval(progress);
  }
}

function printBanner(context: Context, settings: ServeSettings, server: RunningServer): void {
  const { terminal } = context;
  const { url, clientUrls } = server;
  if (terminal.format === "json")
    return terminal.json({ url, dataDir: settings.dataDir, pid: process.pid });
  const program = isOnPath(context.environment["PATH"]) ? "quorate" : "npx quorate";
  const at = `--url ${quoteForShell(url)}`;
  terminal.line(`quorate serves ${url}, data in ${settings.dataDir}`);
  terminal.line(`Console: ${clientUrls[0]}/`);
  terminal.line("");
  terminal.line("Try next, in another terminal:");
  terminal.line(`  ${program} queue emails add '{"to":"ann"}' ${at}`);
  terminal.line(`  ${program} explain ${at}`);
  terminal.line(`  ${program} lock deploy ${at} -- echo deploying`);
  terminal.line(`  ${program} --help`);
}

/**
 * Reports whether another terminal would find `quorate` on its PATH. Ignores `node_modules`
 * folders, because npm adds them only to the PATH of this process.
 */
function isOnPath(path = ""): boolean {
  const folders = path.split(delimiter).filter((each) => !each.includes("node_modules"));
  return folders.some((each) => existsSync(join(each, "quorate")));
}
