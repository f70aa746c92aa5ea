/** `npm run guide -- PAGE/FILE` runs a program of a guide, as if it had been pasted into a project. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { postgresMissing, startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { compiledName, Recipe } from "../test/docs/guide/recipe.ts";
import { exitWithError } from "../tools/command-line.ts";

const USAGE = `npm run guide -- PAGE/FILE, for example: npm run guide -- structures/nodes.ts

PAGE is a page of docs/guide. FILE is the name in the first line of one of its programs.
QUORATE_URL defaults to memory:. Without DATABASE_URL, a program that needs it gets a temporary PostgreSQL.`;

const [page = "", file = ""] = (process.argv[2] ?? "").split("/");
if (!existsSync(join(import.meta.dirname, "../../docs/guide", `${page}.md`))) exitWithError(USAGE);

/** Returns the program's exit code, or the reason why it cannot start. */
async function run(): Promise<number | string> {
  using recipe = new Recipe(page);
  const files = readdirSync(recipe.folder).filter((name) => name.endsWith(".ts"));
  if (!files.includes(file)) return `choose a program of ${page}.md: ${files.join(", ")}`;

  const env: NodeJS.ProcessEnv = { QUORATE_URL: "memory:", ...process.env };
  const source = readFileSync(join(recipe.folder, file), "utf8");
  const unset = new Set(source.match(/(?<=process\.env\.)\w+\b(?! \?\?)/g));
  for (const name of Object.keys(env)) unset.delete(name);
  const needsPostgres = unset.delete("DATABASE_URL");
  if (unset.size > 0) return `${file} needs ${[...unset].join(", ")}: see docs/guide/${page}.md`;
  if (needsPostgres && postgresMissing !== false) return `set DATABASE_URL, or: ${postgresMissing}`;

  const postgres = needsPostgres ? await startPostgres() : undefined;
  if (postgres !== undefined) env["DATABASE_URL"] = postgres.url;
  const child = spawn(process.execPath, [compiledName(file)], {
    cwd: recipe.folder,
    env,
    stdio: "inherit",
  });
  // This process outlives the program, so that it can remove the folder and the database.
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => child.kill(signal));
  await once(child, "exit");
  await postgres?.stop();
  return child.exitCode ?? 130;
}

const result = await run();
if (typeof result === "string") exitWithError(result);
else process.exitCode = result;
