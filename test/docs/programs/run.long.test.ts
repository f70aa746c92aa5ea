/**
 * Runs each whole program of the docs that has no test of its own.
 *
 * - A whole program is a file that no other file imports, or an unnamed block that connects.
 * - A program has a test of its own if one test file names both its page and its file.
 * - Any other program must end by itself. So a new server or worker fails here until it has a test.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, parse } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { buildSync } from "esbuild";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { allBlocks, filesIn, imports, importsOf, root, type Block } from "./blocks.ts";

const { here, elsewhere } = allBlocks();
/** The sources of the tests that read a page. */
const tests = filesIn("test")
  .filter((path) => path.endsWith(".ts") && !path.startsWith("test/docs/programs/"))
  .map((path) => readFileSync(join(root, path), "utf8"))
  .filter((source) => /node:test|\btest\(/.test(source))
  .filter((source) => /recipe|docs\/guide|"docs"/i.test(source));

function isProgram(block: Block): boolean {
  if (block.file !== undefined)
    return ![...here, ...elsewhere].some((other) => imports(other, block));
  return importsOf(block).includes("quorate") && /^\w.* = await connect\(/m.test(block.source);
}

/** Matches `name` at the end of a string in a test, with or without an extension. */
const naming = (name: string): RegExp => new RegExp(`["/]${name}(\\.\\w+)?["?]`);

function hasOwnTest({ page, file }: Block): boolean {
  if (file === undefined) return false;
  const names = [page, file].map((path) => naming(parse(path).name));
  return tests.some((source) => names.every((name) => name.test(source)));
}

/** Runs `program` beside the other files of its page, and returns its output. */
async function run(program: Block, env: Readonly<Record<string, string>>): Promise<string> {
  // The folder is inside the package, so that imports of `quorate` resolve to the package itself.
  const folder = mkdtempSync(join(root, "dist", "program-"));
  const pathOf = ({ file, line }: Block): string => join(folder, file ?? `${line}.ts`);
  try {
    for (const block of here.filter(({ page }) => page === program.page)) {
      mkdirSync(dirname(pathOf(block)), { recursive: true });
      writeFileSync(pathOf(block), block.source);
    }
    const outfile = join(folder, "built.mjs");
    buildSync({
      ...{ entryPoints: [pathOf(program)], outfile, bundle: true, packages: "external" },
      ...{ format: "esm", platform: "node", target: "node26", tsconfigRaw: "{}" },
    });
    const options = { cwd: folder, env: { ...process.env, ...env }, timeout: 60_000 };
    return (await promisify(execFile)(process.execPath, [outfile], options)).stdout;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

for (const program of here.filter((block) => isProgram(block) && !hasOwnTest(block))) {
  const { page, line, source } = program;
  const needsPostgres = source.includes("DATABASE_URL");
  const skip = needsPostgres && postgresMissing;
  test(`[DOCS-2] the program at ${page}:${line} runs as shown`, { skip }, async (t) => {
    const postgres = needsPostgres ? await startPostgres() : undefined;
    t.after(() => postgres?.stop());
    const env = { QUORATE_URL: "memory:", DATABASE_URL: postgres?.url ?? "" };
    const printed = (await run(program, env)).split("\n");
    for (const [, comment = ""] of source.matchAll(/console\.log.* \/\/ (.*)/g))
      assert.ok(printed.includes(comment), `"${comment}" is not in:\n${printed.join("\n")}`);
  });
}

test("[DOCS-2] a test names each page whose programs need a package of the long tier", () => {
  const pages = new Set(elsewhere.filter(isProgram).map(({ page }) => parse(page).name));
  const isNamed = (page: string): boolean => tests.some((source) => naming(page).test(source));
  assert.deepEqual(
    [...pages].filter((page) => !isNamed(page)),
    [],
  );
});
