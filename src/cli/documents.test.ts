/** Compares docs/reference/cli.md with the tables in the code, and tests small CLI helpers. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { fc } from "../../test/support/properties.ts";
import { HELP_WIDTH } from "./catalogue/catalogue.ts";
import { COMMANDS } from "./catalogue/commands.ts";
import { inSections } from "./catalogue/sections.ts";
import { parseSubject } from "./commands/explain.ts";
import { EXIT } from "./exit-codes.ts";
import { helpOf } from "./program.ts";
import { suggest } from "./suggest.ts";
import { flagOf, SETTINGS, variableOf } from "./settings.ts";

const path = new URL("../../../docs/reference/cli.md", import.meta.url);

/** Checks the rows of the table with this heading. With `--rewrite`, it replaces them. */
function assertTable(heading: string, rows: readonly string[]): void {
  const blocks = readFileSync(path, "utf8").split("\n\n");
  const at = blocks.findIndex((block) => block.startsWith(heading));
  const table = [heading, heading.replaceAll(/[^|]+/g, "---"), ...rows].join("\n");
  if (process.env["QUORATE_REWRITE"] === "1")
    writeFileSync(path, blocks.with(at, table).join("\n\n"));
  else assert.equal(blocks[at], table, "run npm test -- --match cli/documents --rewrite");
}

test("[CLI-8] docs/reference/cli.md lists every command with its summary, in its section", () => {
  const rows = inSections(COMMANDS).flatMap(({ title, specs }) => [
    `| **${title}** | |`,
    ...specs.map(
      ({ path, operands, summary }) => `| \`${`${path} ${operands}`.trim()}\` | ${summary} |`,
    ),
  ]);
  assertTable("| command | what it does |", rows);
});

test("[CLI-39] no line of a list of methods is wrapped", () => {
  for (const { path, details = "" } of COMMANDS)
    for (const line of details.split("Methods:\n")[1]?.split("\n") ?? [])
      assert.ok(line.length <= HELP_WIDTH, `${path}: ${line}`);
});

test("[CLI-39] the help groups all commands by task, and begins with explain and the queue", () => {
  const help = helpOf(COMMANDS, [], {}) ?? "";
  assert.match(
    help,
    /^Usage.*\n\n.*\n\nEveryday primitives:\n {2}queue .*\n( {2}(schedule|once|saga|limit|lock) .*\n){5}\nSee what is happening:\n {2}explain /,
  );
  assert.match(help, /Examples:\n.*quorate queue emails add.*\n.*quorate explain\n/);
  assert.doesNotMatch(help, /^Other:/m, "add the command to sections.ts");
});

test("[CLI-1] docs/reference/cli.md lists every setting with its default and description", () => {
  const rows = SETTINGS.map(({ key, operand, defaultValue, meaning }) => {
    const flag = `${flagOf(key)}${operand === undefined ? "" : ` ${operand}`}`;
    return `| \`${flag}\` | \`${variableOf(key)}\` | \`${key}\` | ${defaultValue} | ${meaning} |`;
  });
  assertTable("| flag | variable | key | default | meaning |", rows);
});

test("[CLI-6] docs/reference/cli.md lists every exit code", () => {
  const page = readFileSync(path, "utf8");
  for (const code of Object.values(EXIT)) assert.match(page, new RegExp(`^\\| ${code} \\|`, "m"));
});

test("[CLI-2] suggest finds a word despite one missing or extra letter", async () => {
  const words = ["listen", "dataDir", "quotaBytes", "historyKeep"];
  await fc.assert(
    fc.property(fc.constantFrom(...words), fc.nat(), (word, at) => {
      const cut = at % word.length;
      assert.equal(suggest(word, words), word);
      assert.equal(suggest(word.slice(0, cut) + word.slice(cut + 1), words), word);
      assert.equal(suggest(`${word.slice(0, cut)}#${word.slice(cut)}`, words), word);
    }),
  );
  assert.equal(suggest("colour", words), undefined);
});

test("[CLI-16] explain parses an optional KIND/ prefix before the name", () => {
  assert.deepEqual(parseSubject("lock/orders/42"), { kind: "lock", name: "orders/42" });
  assert.deepEqual(parseSubject("orders/42"), { kind: undefined, name: "orders/42" });
  assert.equal(parseSubject("lock").name, "lock");
});
