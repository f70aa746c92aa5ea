/** Compiles and runs the program of each advice, and checks the run and the guide that it names. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { RECIPES } from "../../src/advisor/recipes/recipes.ts";
import { runOf } from "../../src/advisor/runs.ts";
import * as lab from "../../src/lab/index.ts";
import { postgresMissing, startPostgres } from "../backends/postgres/postgres-process.ts";
import { Recipe } from "../docs/guide/recipe.ts";

const root = join(import.meta.dirname, "../../..");
const read = (path: string): string => readFileSync(join(root, path), "utf8");
const recipes = Object.entries(RECIPES);

const compilerOptions = {
  target: "ES2025",
  module: "NodeNext",
  lib: ["ES2025", "ESNext.Disposable"],
  types: ["node"],
  strict: true,
  noUnusedLocals: true,
  skipLibCheck: true,
  rootDir: ".",
};
const programs = new Recipe("advisor", {
  "tsconfig.json": JSON.stringify({ compilerOptions, include: ["*.mts"] }),
  ...Object.fromEntries(recipes.map(([name, { code }]) => [`${name}.mts`, code])),
});

// The compiler's errors fail every test of this file.
before(async () => {
  const compiler = join(root, "node_modules/typescript/bin/tsc");
  await programs.start(process.execPath, [compiler, "--pretty", "false"], {}).waitForExit();
});
after(() => programs[Symbol.dispose]());

/** Runs the programs one after the other in one process, which must then end by itself. */
async function assertPrintComments(usesDatabase: boolean, env: Record<string, string>) {
  const chosen = recipes.filter(([, { code }]) => code.includes("DATABASE_URL") === usesDatabase);
  const main = chosen.map(([name]) => `console.log("# ${name}"); await import("./${name}.mjs");`);
  writeFileSync(join(programs.folder, "main.mjs"), main.join("\n"));
  const expected = chosen.map(([name, { code }]) => {
    const lines = Array.from(code.matchAll(/console\.log.* \/\/ (.*\n)/g), ([, line]) => line);
    assert.notEqual(lines.length, 0, `${name} shows no output`);
    return `# ${name}\n${lines.join("")}`;
  });
  const running = programs.run("main.mjs", { QUORATE_URL: "memory:", ...env });
  assert.equal(await running.waitForExit(), expected.join(""));
}

test("[ADV-6] each program compiles, and prints its comments", { timeout: 240_000 }, async () => {
  await assertPrintComments(false, {});
});

test(
  "[ADV-6] each program that needs PostgreSQL prints its comments",
  { skip: postgresMissing, timeout: 240_000 },
  async () => {
    const postgres = await startPostgres({ maxPreparedTransactions: 4 });
    try {
      await assertPrintComments(true, { DATABASE_URL: postgres.url });
    } finally {
      await postgres.stop();
    }
  },
);

test("[ADV-8] each run of the lab shows a violation, and each example has the command", () => {
  for (const name of new Set(recipes.map(([, { run }]) => run))) {
    const { command } = runOf(name);
    if (command.startsWith("quorate lab")) {
      const algorithm = lab.algorithm(name);
      const { violation } = lab.run(algorithm, { seed: algorithm.scenario.seed, unsafe: true });
      assert.notEqual(violation, undefined, command);
    } else assert.ok(read(`examples/${name}/README.md`).includes(command), command);
  }
});

test("[ADV-8] each guide exists, with the section that the advice names", () => {
  for (const [, { guide }] of recipes) {
    const [page, section] = guide.split("#");
    const text = read(`docs/${page}`).toLowerCase();
    if (section !== undefined)
      assert.ok(text.includes(`# ${section.replaceAll("-", " ")}\n`), guide);
  }
});
