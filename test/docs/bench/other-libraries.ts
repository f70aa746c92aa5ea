/** Type-checks and runs the program of the other library in a guide `from-*.md`. The benchmarks install it. */
import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { Recipe } from "../guide/recipe.ts";
import { allBlocks, root } from "../programs/blocks.ts";

const compilerOptions = {
  ...{ target: "ES2025", module: "NodeNext", types: ["node"] },
  ...{ strict: true, noUncheckedIndexedAccess: true, exactOptionalPropertyTypes: true },
  ...{ verbatimModuleSyntax: true, noEmit: true, skipLibCheck: true },
  // The `exports` of redlock omit its declarations.
  paths: { redlock: ["./node_modules/redlock/dist/index.d.ts"] },
};

const PAGES = [
  {
    page: "from-bullmq",
    outcome: `(await thumbnails.getJob("cat")).returnvalue`,
    expected: "small-cat.png",
  },
  {
    page: "from-pg-boss",
    outcome: `(await boss.findJobs("receipts"))[0].output?.value`,
    expected: "sent for order 42",
  },
  { page: "from-redlock", outcome: `"ended"`, expected: "charging\nended" },
  {
    page: "from-rate-limiter-flexible",
    outcome: `[await login("ann"), await login("ann"), await login("ann")].join(" ")`,
    expected: "200 200 429",
  },
];

/** Declares the tests. They share the benchmarks' file, so that two files never install at once. */
export function testOtherLibraries(): void {
  for (const each of PAGES) testPage(each);
  test("[FIRST-5] the other libraries' programs compile in strict mode", async () => {
    const sources = Object.fromEntries(
      PAGES.flatMap(({ page }) => programsOf(page).map((text, at) => [`${page}-${at}.mts`, text])),
    );
    const config = JSON.stringify({ compilerOptions, files: Object.keys(sources) });
    using recipe = withLibraries("from-bullmq", { ...sources, "tsconfig.json": config });
    const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
    await recipe.start(process.execPath, [compiler], {}).waitForExit();
  });
}

/** Returns the blocks of a guide that import the other library. */
function programsOf(page: string): string[] {
  const blocks = allBlocks().elsewhere.filter((block) => block.page === `docs/guide/${page}.md`);
  return blocks.map(({ source }) => source);
}

function withLibraries(page: string, files: Readonly<Record<string, string>>): Recipe {
  const recipe = new Recipe(page, files);
  symlinkSync(join(root, "bench", "node_modules"), join(recipe.folder, "node_modules"));
  return recipe;
}

function testPage({ page, outcome, expected }: (typeof PAGES)[number]): void {
  const isPostgres = page === "from-pg-boss";
  const limits = { skip: isPostgres ? postgresMissing : redisMissing, timeout: 120_000 };
  test(`[FIRST-5] the other library's program in ${page}.md does the same`, limits, async (t) => {
    const server = isPostgres ? await startPostgres() : await startRedis();
    t.after(() => server.stop());
    const shown = programsOf(page)[0] ?? assert.fail("no program");
    using recipe = withLibraries(page, {
      "before.ts": `${shown}
        let outcome;
        while (!(outcome = ${outcome})) await new Promise((resolve) => setTimeout(resolve, 50));
        process.stdout.write(outcome, () => process.exit());`,
    });
    const env = { DATABASE_URL: server.url, REDIS_URL: server.url };
    assert.equal(await recipe.run("before.ts", env).waitForExit(), expected);
  });
}
