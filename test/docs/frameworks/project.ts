/**
 * Builds a user's project from a guide: its programs, the packed package, and the frameworks of
 * `package.json` in this folder. The project is outside the repository, so that it cannot find a
 * package that a user would not have.
 */
import { execFile } from "node:child_process";
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect } from "../../../src/sdk/index.ts";
import { install as installPackage } from "../../sdk/package/installed.ts";
import { Recipe } from "../guide/recipe.ts";

const run = promisify(execFile);

export const root = join(import.meta.dirname, "../../../..");
const source = join(root, "test/docs/frameworks");
const home = join(tmpdir(), `quorate-frameworks-${process.getuid?.() ?? 0}`);

/** Returns the path of a program that the frameworks have installed. */
export const bin = (name: string): string => join(home, "node_modules", ".bin", name);

/** Installs the frameworks on first use, and after a change of the lock file. */
async function install(): Promise<void> {
  await using q = await connect(`file:${join(home, "lock")}`);
  await q.lock("install").run(async () => {
    const wanted = readFileSync(join(source, "package-lock.json"), "utf8");
    const stamp = join(home, "node_modules", ".installed");
    if (existsSync(stamp) && readFileSync(stamp, "utf8") === wanted) return;
    for (const name of ["package.json", "package-lock.json"])
      cpSync(join(source, name), join(home, name));
    await run("npm", ["ci", "--no-audit", "--no-fund"], { cwd: home });
    writeFileSync(stamp, wanted);
  });
}

export async function createProject(
  page: string,
  stubs: Readonly<Record<string, string>>,
): Promise<Recipe> {
  await install();
  const recipe = new Recipe(page, stubs, home);
  const installed = installPackage();
  cpSync(join(installed, "node_modules"), join(recipe.folder, "node_modules"), {
    recursive: true,
    verbatimSymlinks: true,
  });
  rmSync(installed, { recursive: true });
  return recipe;
}
