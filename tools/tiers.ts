/**
 * Chooses the test files of a tier. The tiers complement each other:
 * - `short` runs every file without a tier in its name. It needs no external service.
 * - `ci` runs `*.ci.test.ts`, and the conformance suites on a server, etcd, PostgreSQL and Redis.
 * - `long` runs `*.long.test.ts`, and repeats each file that then does more: with larger budgets,
 *   or on further backends. Such a file imports more than `SEED` from `test/support/effort.ts`,
 *   directly or not. The two lists below name the exceptions.
 */
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

export const TIERS = ["short", "ci", "long"] as const;
export type Tier = (typeof TIERS)[number];

export const DIST: string = join(import.meta.dirname, "..");
const EFFORT = join(DIST, "test", "support", "effort.js");
const RELATIVE_IMPORT = /^(?:import|export) (?:[^;\n]* from )?"(\.[^"]+\.js)"/gm;
const SEED_IMPORT = /^import \{ SEED \} from .*/gm;

/** The default effort of the long tier. Above it, the tests run at full size. */
export const LONG_EFFORT = 5;

/** These files import a helper that depends on the effort or the tier, but do not use that part. */
const NEVER_REPEATED = [
  "backends/postgres/faults.ci",
  "backends/postgres/payloads.ci",
  "mechanisms/assignment/queue/many-workers.ci",
  "protocol/large-objects.ci",
];

/** These files are slow, and would only run the same tests with larger sizes or budgets. */
const REPEATED_AT_FULL_SIZE = [
  "backends/postgres/backend.ci",
  "backends/postgres/transactions/add-job.ci",
  "backends/postgres/transactions/lanes.ci",
  "backends/postgres/transactions/same-call.ci",
  "backends/redis/backend.ci",
  "lab/experiments.ci",
  "lab/explore-faults.ci",
  "mechanisms/agreement/saga/incidents.ci",
  "mechanisms/assignment/queue/kills.ci",
  "mechanisms/handlers/postgres.ci",
  "mechanisms/selection/lock/processes.ci",
  "server/etcd/gateway.ci",
  "server/http2/floods.ci",
  "server/server.ci",
];

/**
 * Returns the paths of the compiled tests. It derives them from the source files, because `dist`
 * may still hold a test that was moved or deleted.
 */
export function listTestFiles(): string[] {
  return ["src", "test"].flatMap((folder) =>
    readdirSync(join(DIST, "..", folder), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".test.ts"))
      .map((name) => join(DIST, folder, name.replace(/ts$/, "js"))),
  );
}

export function isInTier(path: string, tier: Tier, effort: number): boolean {
  const named = TIERS.find((each) => path.endsWith(`.${each}.test.js`)) ?? "short";
  if (named === tier) return true;
  if (tier === "long") return isRepeated(path, effort);
  return named === "short" && relative(DIST, path).includes("conformance");
}

function isRepeated(path: string, effort: number): boolean {
  const leftOut = [...NEVER_REPEATED, ...(effort > LONG_EFFORT ? [] : REPEATED_AT_FULL_SIZE)];
  if (leftOut.some((name) => path === join(DIST, "test", `${name}.test.js`))) return false;
  return importsEffort(path);
}

function importsEffort(path: string): boolean {
  const modules = new Set([path]);
  for (const module of modules) for (const each of importsOf(module)) modules.add(each);
  return modules.has(EFFORT);
}

const imports = new Map<string, readonly string[]>();

function importsOf(module: string): readonly string[] {
  const found =
    imports.get(module) ??
    [...readFileSync(module, "utf8").replace(SEED_IMPORT, "").matchAll(RELATIVE_IMPORT)].map(
      ([, name = ""]) => join(dirname(module), name),
    );
  imports.set(module, found);
  return found;
}
