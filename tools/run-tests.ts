/**
 * Runs the compiled tests, one process per file, and prints the totals on the last line. Exits with
 * 1 if a test failed or none ran.
 */
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { rootCertificates } from "node:tls";
import { bundleTests } from "./bundle-tests.ts";
import { parseCommandLine, exitWithError, parsePositiveInteger } from "./command-line.ts";
import { DIST, isInTier, listTestFiles, LONG_EFFORT, TIERS } from "./tiers.ts";

/** A file that runs longer than this, multiplied by `--effort`, hangs. It is killed and fails. */
const FILE_MS_MAX = 360_000;

const CLOCK_JUMP_MS = 1_000;

/** These take minutes, and get twice that time. They start first, so that no run ends with idle cores. */
const SLOW = /\.long\.test|examples\.ci|console\/browser-|git-url\.ci/;

const USAGE = `npm test -- [options]

  --tier TIER    short (default), ci or long
  --match TEXT   run only files whose path contains TEXT; without --tier, from every tier
  --except LIST  skip files whose path contains one of these comma-separated texts
  --effort N     multiply the budget of each randomized test by N; default 1, or ${LONG_EFFORT} with --tier long.
                 Above ${LONG_EFFORT}, the tests also run at full size
  --at-once N    number of files that run in parallel; default 3, and twice as many while cores are idle
  --rewrite      regenerate the recorded files that tests compare with`;

const { values } = parseCommandLine(USAGE, {
  match: { type: "string", default: "" },
  except: { type: "string", default: "" },
  tier: { type: "string" },
  effort: { type: "string" },
  "at-once": { type: "string", default: "3" },
  rewrite: { type: "boolean", default: false },
});

const tier =
  TIERS.find((each) => each === (values.tier ?? "short")) ??
  exitWithError(`--tier must be one of ${TIERS.join(", ")}`);
const isAnyTier = values.tier === undefined && values.match !== "";
const effort = parsePositiveInteger(
  "effort",
  values.effort ?? String(tier === "long" ? LONG_EFFORT : 1),
);
const root = join(DIST, "..");
/** Holds the bundles of this run. It is inside the repository, so that they find the packages. */
const bundles = mkdtempSync(join(DIST, ".bundles-"));
process.on("exit", () => rmSync(bundles, { recursive: true, maxRetries: 5 }));

/**
 * With NODE_EXTRA_CA_CERTS, each Node process parses all certificates when it starts, which takes
 * about 90 ms. The tests start thousands of processes, and only npm needs the certificates.
 */
function withCertificatesForNpmOnly(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { NODE_EXTRA_CA_CERTS: extra, ...rest } = env;
  if (extra === undefined || !existsSync(extra)) return rest;
  const file = join(bundles, "certificates.pem");
  writeFileSync(file, [...rootCertificates, readFileSync(extra, "utf8")].join("\n"));
  return { npm_config_cafile: file, ...rest };
}
const environment = {
  // Most of those processes load the same code. The cache saves each of them about 90 ms.
  NODE_COMPILE_CACHE: join(bundles, "compiled"),
  ...withCertificatesForNpmOnly(process.env),
};

/** The unit tests in `src` import too few files to gain from a bundle. */
const isBundled = (path: string): boolean => path.startsWith(join(DIST, "test"));

interface Totals {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

interface Result extends Totals {
  readonly failures: readonly string[];
}

const RESULT = /^(\s*)(not )?ok \d+ - /;
/**
 * Matches a test that was cancelled before it started. A test cancelled while running has a nonzero
 * duration.
 */
const NEVER_STARTED = /^\s*duration_ms: 0$[^]*^\s*failureType: 'cancelledByParent'$/m;

/**
 * Extracts the failed tests from a TAP report. If there are none, as after a crash, `text` is the
 * whole report.
 */
function parseFailures(report: string): { readonly names: string[]; readonly text: string } {
  const diagnostics: string[] = [];
  const failedTests: string[][] = [];
  let test: string[] | undefined;
  for (const line of report.split("\n")) {
    const result = RESULT.exec(line);
    if (result !== null || /^\s*# Subtest: /.test(line)) test = undefined;
    if (result?.[2] !== undefined) failedTests.push((test = []));
    if (test !== undefined) test.push(line);
    else if (/^# (?!Subtest: )/.test(line)) diagnostics.push(line);
  }
  const names = failedTests.map(summaryOf);
  const started = failedTests.filter((lines) => !NEVER_STARTED.test(lines.join("\n")));
  return {
    names,
    text: names.length === 0 ? report : [...started.flat(), ...diagnostics].join("\n"),
  };
}

/** Returns a failed test's name and the start of its error. A cut log may keep only this line. */
function summaryOf([title = "", ...details]: readonly string[]): string {
  const error = /^\s*error: (?:\|-)?([^]*?)^\s*code: /m.exec(details.join("\n"))?.[1] ?? "";
  return `${title.replace(RESULT, "").trim()}: ${error.replace(/\s+/g, " ").trim().slice(0, 400)}`;
}

/** Runs one file. Prints its report only at the end, so that parallel reports do not interleave. */
function runFile(path: string): Promise<Result> {
  return new Promise((resolve) => {
    const env = {
      ...environment,
      ...(values.rewrite ? { QUORATE_REWRITE: "1" } : {}),
      ...(isAnyTier ? {} : { QUORATE_TESTS: tier }),
      QUORATE_EFFORT: String(effort),
    };
    const program = isBundled(path) ? join(bundles, relative(DIST, path)) : path;
    const child = spawn(process.execPath, ["--test-reporter=tap", program], {
      cwd: root,
      env,
      timeout: FILE_MS_MAX * effort * (SLOW.test(path) ? 2 : 1),
      killSignal: "SIGKILL",
    });
    const started = performance.now();
    let report = "";
    child.stdout.on("data", (part: Buffer) => {
      report += part.toString();
    });
    child.stderr.on("data", (part: Buffer) => {
      report += part.toString();
    });
    child.on("close", (code, signal) => {
      const count = (word: string): number =>
        Number(new RegExp(`^# ${word} (\\d+)$`, "m").exec(report)?.[1] ?? 0);
      const failed = count("fail") + count("cancelled");
      const totals = {
        passed: count("pass"),
        failed: code !== 0 && failed === 0 ? 1 : failed,
        skipped: count("skipped"),
      };
      const verdict = totals.failed > 0 ? "FAIL" : "ok  ";
      const seconds = ((performance.now() - started) / 1_000).toFixed(1);
      console.log(
        `${verdict} ${relative(root, path)} (${totals.passed} passed, ${totals.skipped} skipped, ${seconds} s)`,
      );
      for (const line of report.split("\n"))
        if (/# SKIP/.test(line)) console.log(`     ${line.trim()}`);
      const { names, text } = parseFailures(report);
      if (signal !== null) names.push(`ended by ${signal} after ${seconds} s`);
      if (totals.failed > 0) console.log(text);
      resolve({ ...totals, failures: names.map((name) => `${relative(root, path)}: ${name}`) });
    });
  });
}

/**
 * Runs a file again if it has failed and the machine's wall clock has jumped meanwhile, as when a
 * virtual machine is paused. Every running store then rightly raises its CLOCK alarm.
 */
async function runOnSteadyClock(path: string): Promise<Result> {
  const offsetMs = (): number => Date.now() - performance.now();
  const before = offsetMs();
  const result = await runFile(path);
  const jumpMs = Math.round(offsetMs() - before);
  if (result.failed === 0 || Math.abs(jumpMs) < CLOCK_JUMP_MS) return result;
  console.log(`The wall clock has jumped by ${jumpMs} ms. Repeating ${relative(root, path)} once.`);
  return await runFile(path);
}

function idleMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.idle, 0);
}

/** Waits for half a second, and reports whether half a core was idle during that time. */
async function hasIdleCore(): Promise<boolean> {
  const before = idleMs();
  await sleep(500);
  return idleMs() - before > 250;
}

async function main(): Promise<void> {
  const atOnce = parsePositiveInteger("at-once", values["at-once"]);
  const excepted = values.except.split(",").filter((text) => text !== "");
  const files = listTestFiles()
    .filter((path) => relative(root, path).includes(values.match))
    .filter((path) => !excepted.some((text) => relative(root, path).includes(text)))
    .filter((path) => isAnyTier || isInTier(path, tier, effort))
    .sort()
    .sort((a, b) => Number(SLOW.test(b)) - Number(SLOW.test(a)));
  await bundleTests(files.filter(isBundled), bundles);
  const sum = { passed: 0, failed: 0, skipped: 0 };
  const failed: string[] = [];
  const running = new Set<Promise<void>>();
  const start = (path: string): void => {
    const run = runOnSteadyClock(path).then((totals) => {
      sum.passed += totals.passed;
      sum.failed += totals.failed;
      sum.skipped += totals.skipped;
      failed.push(...totals.failures);
      running.delete(run);
    });
    running.add(run);
  };
  for (const path of files) {
    // Many files mostly wait for timers and servers. Further files use the time that they leave.
    while (running.size >= atOnce) {
      const isIdle = await Promise.race([hasIdleCore(), ...running]);
      if (isIdle === true && running.size < 2 * atOnce) break;
    }
    start(path);
  }
  await Promise.all(running);
  for (const name of failed) console.log(`failed: ${name}`);
  console.log(`${sum.passed} passed, ${sum.failed} failed, ${sum.skipped} skipped`);
  process.exitCode = sum.failed > 0 || sum.passed === 0 ? 1 : 0;
}

await main();
