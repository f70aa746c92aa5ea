/**
 * Runs the compiled tests with Node's own runner and ends with the totals on one line.
 *
 * There are three tiers. `short`: what every change runs, without any service. `ci`: also what needs etcd, or starts many
 * processes. `long`: also storms, and every random test at its full count (test/support/effort.ts). Each line says how long its file took.
 * Of a file that failed, the tests that failed are told with their errors, and what it printed outside of the report; they
 * are named once more at the end. Those that were never begun because another failed are named only there. Exits with 1 if a
 * test failed or none ran.
 */
import { spawn } from "node:child_process";
import { readdirSync } from "node:fs";
import { join, relative } from "node:path";
import { commandLine, refuse, wholeNumber } from "./script.ts";

const TIERS = ["short", "ci", "long"] as const;

const USAGE = `npm test -- [options]

  --tier TIER    short (default), ci or long
  --match TEXT   only files whose path contains it
  --except TEXTS no files whose path contains one of these, comma between them
  --at-once N    files that run beside each other, default 3
  --rewrite      recorded files that tests compare with are written anew`;

const { values } = commandLine(USAGE, {
  match: { type: "string", default: "" },
  except: { type: "string", default: "" },
  tier: { type: "string", default: "short" },
  "at-once": { type: "string", default: "3" },
  rewrite: { type: "boolean", default: false },
});

const tier = TIERS.find((each) => each === values.tier) ?? refuse(`--tier is ${TIERS.join()}`);
const root = join(import.meta.dirname, "..", "..");

/** Lists the sources, because `dist` may still hold a test that was moved or deleted. */
function testFiles(folder: string): string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => join(root, "dist", folder, name.replace(/ts$/, "js")));
}

interface Totals {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

interface Result extends Totals {
  readonly failures: readonly string[];
}

const RESULT = /^(\s*)(not )?ok \d+ - /;
/** Of one that was running when its parent's time was over, the time that it took is told. */
const NEVER_BEGUN = /^\s*duration_ms: 0$[^]*^\s*failureType: 'cancelledByParent'$/m;

/** What a TAP report says of the tests that failed, or all of it if it names none (the process died). */
function failures(report: string): { readonly names: string[]; readonly text: string } {
  const names: string[] = [];
  const beside: string[] = [];
  const told: string[][] = [];
  let test: string[] | undefined;
  for (const line of report.split("\n")) {
    const result = RESULT.exec(line);
    if (result !== null || /^\s*# Subtest: /.test(line)) test = undefined;
    if (result?.[2] !== undefined) {
      names.push(line.replace(RESULT, "").trim());
      told.push((test = []));
    }
    if (test !== undefined) test.push(line);
    else if (/^# (?!Subtest: )/.test(line)) beside.push(line);
  }
  const begun = told.filter((lines) => !NEVER_BEGUN.test(lines.join("\n")));
  return { names, text: names.length === 0 ? report : [...begun.flat(), ...beside].join("\n") };
}

/** Runs one file; its report is printed when it ends, and only then, so that two do not mix. */
function runFile(path: string): Promise<Result> {
  return new Promise((resolve) => {
    const env = {
      ...process.env,
      ...(values.rewrite ? { QUORATE_REWRITE: "1" } : {}),
      ...(tier === "short" && values.match !== "" ? {} : { QUORATE_TESTS: tier }),
    };
    const child = spawn(process.execPath, ["--test-reporter=tap", path], { cwd: root, env });
    const started = performance.now();
    let report = "";
    child.stdout.on("data", (part: Buffer) => {
      report += part.toString();
    });
    child.stderr.on("data", (part: Buffer) => {
      report += part.toString();
    });
    child.on("close", (code) => {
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
      const { names, text } = failures(report);
      if (totals.failed > 0) console.log(text);
      resolve({ ...totals, failures: names.map((name) => `${relative(root, path)}: ${name}`) });
    });
  });
}

/** A file names its lowest tier: `*.ci.test.ts` or `*.long.test.ts`. Other files are in every tier. */
function isIn(path: string): boolean {
  const lowest = TIERS.findIndex((each) => path.endsWith(`.${each}.test.js`));
  return lowest <= TIERS.indexOf(tier);
}

async function main(): Promise<void> {
  const atOnce = wholeNumber("at-once", values["at-once"]);
  const excepted = values.except.split(",").filter((text) => text !== "");
  const files = ["src", "test"]
    .flatMap(testFiles)
    .filter((path) => relative(root, path).includes(values.match))
    .filter((path) => !excepted.some((text) => relative(root, path).includes(text)))
    .filter((path) => isIn(path) || values.match !== "")
    .sort();
  const sum = { passed: 0, failed: 0, skipped: 0 };
  const failed: string[] = [];
  const worker = async (): Promise<void> => {
    for (let path = files.shift(); path !== undefined; path = files.shift()) {
      const totals = await runFile(path);
      sum.passed += totals.passed;
      sum.failed += totals.failed;
      sum.skipped += totals.skipped;
      failed.push(...totals.failures);
    }
  };
  await Promise.all(Array.from({ length: atOnce }, worker));
  for (const name of failed) console.log(`failed: ${name}`);
  console.log(`${sum.passed} passed, ${sum.failed} failed, ${sum.skipped} skipped`);
  process.exitCode = sum.failed > 0 || sum.passed === 0 ? 1 : 0;
}

await main();
