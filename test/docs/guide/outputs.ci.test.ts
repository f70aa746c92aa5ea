/** Runs the programs of the guides that need nothing else, and compares their output with the page. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { readGuide, Recipe } from "./recipe.ts";

const PAGES: readonly (readonly [rules: string, page: string, ...programs: string[]])[] = [
  ["[DOCS-2]", "active-active", "passive", "active", "counters"],
  ["[BRIDGE-1]", "bridges", "ttl-failure", "ttl"],
  ["[BRIDGE-1]", "bridges", "compare-and-set-failure", "compare-and-set"],
  ["[BRIDGE-1]", "bridges", "fencing-token-failure", "fencing-token"],
  ["[BRIDGE-1]", "bridges", "compensation-failure", "compensation"],
  ["[BRIDGE-1]", "bridges", "sequence-number-failure", "sequence-number"],
  ["[FIRST-2]", "concepts", "greet"],
  ["[CFG-2] [CFG-5]", "config", "flags"],
  ["[HIST-MODELS] [REM-21]", "consistency", "record", "reads", "doctors", "partition"],
  ["[CON-3] [CON-8]", "topics", "billing", "totals"],
  ["[CRDT-9]", "crdts", "cart", "text", "operations"],
  ["[DCM-6] [DCM-9]", "documents", "notes"],
  ["[FIRST-2]", "from-bullmq", "thumbnails"],
  ["[FIRST-2]", "from-node-cron", "report"],
  ["[FIRST-2]", "from-pg-boss", "receipts"],
  ["[FIRST-2]", "from-rate-limiter-flexible", "logins"],
  ["[FIRST-2]", "from-redlock", "charge"],
  ["[FIRST-2]", "from-temporal", "order"],
  ["[DOC-10]", "locks", "lease"],
  ["[MESH-6]", "mesh", "first", "lost-broadcast"],
  ["[OT-8]", "documents", "together"],
  ["[DOCS-2]", "mesh", "online"],
  ["[QS-3] [QS-11]", "quorum-store", "siblings", "merge"],
  ["[DOCS-2]", "queue", "welcome", "newsletter"],
  ["[REG-1]", "registry", "discovery"],
  ["[DOCS-2]", "crdts", "likes", "snapshots"],
  ["[STRUCT-6]", "resilience", "prices", "breaker"],
  ["[SAG-2] [SAG-11]", "saga", "order", "trip"],
  ["[SCAT-1] [SCAT-4] [SCAT-9]", "scatter-gather", "totals", "hedge", "members"],
  ["[INV-18]", "sell-tickets", "tickets", "late"],
  ["[GAPLESS-2]", "sequences", "numbers"],
  ["[TRANSACT-3]", "several-keys", "move"],
  ["[SHA-3] [SHA-4]", "shards", "carts"],
  ["[STRUCT-6]", "structures", "nodes", "fragments", "seen", "metrics", "heartbeats", "order"],
  ["[QUE-120] [QUE-124]", "tenants", "caps", "incident", "namespaces"],
  ["[TOP-1] [TOP-5]", "topics", "orders", "importer"],
  ["[WND-1] [WND-2]", "windows", "clicks"],
];

const env = { QUORATE_URL: "memory:", DATABASE_URL: "memory:", FORCE_COLOR: "0" };

/** Returns the block of text that directly follows a program, if there is one. */
function blockAfter(page: string, file: string): string | undefined {
  const rest = readGuide(page).split(`\n// ${file}\n`)[1] ?? "";
  return /^[^]*?```\s+(?:```text\n([^]*?)```)?/.exec(rest)?.[1];
}

for (const [rules, page, ...programs] of PAGES)
  for (const file of programs.map((name) => `${name}.ts`))
    test(`${rules} ${file} in ${page}.md prints what the page shows`, async () => {
      using recipe = new Recipe(page);
      const shown = blockAfter(page, file);
      if (shown === undefined) await recipe.assertPrintsComments(file, env);
      else assert.equal(await recipe.run(file, env).waitForExit(), shown);
    });
