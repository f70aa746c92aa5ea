/** The page docs/reference/cli.md against the tables in the code, and the small pure parts of the verbs. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fc } from "../../test/support/properties.ts";
import { COMMANDS } from "./catalogue/catalogue.ts";
import { wanted } from "./commands/explain.ts";
import { EXIT } from "./exit-codes.ts";
import { suggest } from "./suggest.ts";
import { flagOf, SETTINGS, variableOf } from "./settings.ts";

const page = readFileSync(new URL("../../../docs/reference/cli.md", import.meta.url), "utf8");

test("[CLI-8] docs/reference/cli.md names every verb with its summary (no server)", () => {
  for (const { path, operands, summary } of COMMANDS) {
    const row = `| \`${`${path} ${operands}`.trim()}\` | ${summary} |`;
    assert.ok(page.includes(row), row);
  }
});

test("[CLI-1] docs/reference/cli.md names every setting as the table has it (no server)", () => {
  for (const { key, operand, usual, meaning } of SETTINGS) {
    const flag = `${flagOf(key)}${operand === undefined ? "" : ` ${operand}`}`;
    const row = `| \`${flag}\` | \`${variableOf(key)}\` | \`${key}\` | ${usual} | ${meaning} |`;
    assert.ok(page.includes(row), row);
  }
});

test("[CLI-6] docs/reference/cli.md names every exit code (no server)", () => {
  for (const code of Object.values(EXIT)) assert.match(page, new RegExp(`^\\| ${code} \\|`, "m"));
});

test("[CLI-2] a word is nearest to itself, and to itself with one letter wrong (no server)", () => {
  const words = ["listen", "dataDir", "quotaBytes", "historyKeep"];
  fc.assert(
    fc.property(fc.constantFrom(...words), fc.nat(), (word, at) => {
      const cut = at % word.length;
      assert.equal(suggest(word, words), word);
      assert.equal(suggest(word.slice(0, cut) + word.slice(cut + 1), words), word);
      assert.equal(suggest(`${word.slice(0, cut)}#${word.slice(cut)}`, words), word);
    }),
  );
  assert.equal(suggest("colour", words), undefined);
});

test("[CLI-16] explain reads a kind from the front of a name, else takes every kind (no server)", () => {
  assert.deepEqual(wanted("lock/orders/42"), { primitive: "lock", name: "orders/42" });
  assert.deepEqual(wanted("orders/42"), { primitive: undefined, name: "orders/42" });
  assert.equal(wanted("lock").name, "lock");
});
