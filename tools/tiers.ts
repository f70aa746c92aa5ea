/**
 * Chooses the test files of a tier. The tiers complement each other:
 * - `short` runs every file without a tier in its name. It needs no external service.
 * - `ci` runs `*.ci.test.ts`, and the conformance suites on a server, etcd, PostgreSQL and Redis.
 * - `long` runs `*.long.test.ts`, and repeats each file that then does more: with larger budgets,
 *   or on further backends. Such a file imports `test/support/effort.ts`, directly or not.
 */
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

export const TIERS = ["short", "ci", "long"] as const;
export type Tier = (typeof TIERS)[number];

export const DIST: string = join(import.meta.dirname, "..");
const EFFORT = join(DIST, "test", "support", "effort.js");
const RELATIVE_IMPORT = /^(?:import|export) (?:[^;\n]* from )?"(\.[^"]+\.js)"/gm;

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

export function isInTier(path: string, tier: Tier): boolean {
  const named = TIERS.find((each) => path.endsWith(`.${each}.test.js`)) ?? "short";
  if (named === tier) return true;
  if (tier === "long") return importsEffort(path);
  return named === "short" && relative(DIST, path).includes("conformance");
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
    [...readFileSync(module, "utf8").matchAll(RELATIVE_IMPORT)].map(([, name = ""]) =>
      join(dirname(module), name),
    );
  imports.set(module, found);
  return found;
}
