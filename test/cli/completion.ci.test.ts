/**
 * Tests shell completion by pressing Tab in an interactive zsh, and by calling the completion
 * function in bash.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { COMMANDS } from "../../src/cli/catalogue/commands.ts";
import { completionScript } from "../../src/cli/completion.ts";
import { Shell } from "./shell.ts";

const has = (program: string): boolean => spawnSync(program, ["--version"]).status === 0;
const noZsh = !has("zsh") && "zsh is not installed";
const noBash = !has("bash") && "bash is not installed";
const driver = fileURLToPath(new URL("../../../test/cli/completion.zsh", import.meta.url));

/** The typed text, the expected candidates, and the resulting line if Tab changes it. */
type Case = readonly [typed: string, offered: readonly string[], line?: string];

const WORDS: readonly Case[] = [
  ["quorate se", ["semaphore", "sequence", "serve"]],
  ["quorate expl", ["explain"], "quorate explain "],
  ["quorate xyz", []],
  ["quorate lease g", ["grant"], "quorate lease grant "],
  ["quorate auth ", ["disable", "enable", "role", "status", "user"]],
  // Three-word commands.
  ["quorate auth user g", ["grant"], "quorate auth user grant "],
  ["quorate auth role revoke --pre", ["--prefix"], "quorate auth role revoke --prefix "],
  ["quorate lease grant --i", ["--id"], "quorate lease grant --id "],
  // An operand may have the same name as a command.
  ["quorate lock lease --wa", ["--wait-ms"], "quorate lock lease --wait-ms "],
  // A flag's value is not a command, and may contain colons.
  [
    "quorate --url quorate://h:1 --user a:b sta",
    ["status"],
    "quorate --url quorate://h:1 --user a:b status ",
  ],
  ["quorate -o json lease gr", ["grant"], "quorate -o json lease grant "],
  ["quorate status --output ", ["json", "table"]],
  ["quorate status --us", ["--user"], "quorate status --user "],
  ["quorate etcd --enable-v", ["--enable-v2"], "quorate etcd --enable-v2 "],
  ["quorate completion z", ["zsh"], "quorate completion zsh "],
  ["quorate alarm clear N", ["NOSPACE"], "quorate alarm clear NOSPACE "],
  ["quorate alarm clear C", ["CLOCK", "CORRUPT"]],
  ["quorate help lo", ["lock", "log"]],
];

describe("completion", () => {
  const shell = new Shell();
  writeFileSync(join(shell.directory, "a-file.json"), "{}");
  after(() => shell.close());

  /** Types each line and presses Tab, in a zsh that has sourced `prelude`. */
  function pressTab(
    prelude: string,
    typed: readonly string[],
  ): readonly (readonly [offered: readonly string[], line: string])[] {
    const file = join(shell.directory, "prelude.zsh");
    writeFileSync(file, prelude);
    const done = spawnSync("zsh", ["-f", driver, file, ...typed], {
      cwd: shell.directory,
      env: { ...shell.environment, ZDOTDIR: shell.directory, TERM: "dumb", LANG: "C.UTF-8" },
      encoding: "utf8",
      timeout: 240_000,
    });
    assert.equal(done.status, 0, done.stdout + done.stderr);
    return done.stdout
      .split(/^> /m)
      .slice(1)
      .map((each) => {
        const [, ...lines] = each.split("\n").slice(0, -1);
        const line = lines.pop() ?? "";
        assert.ok(line.startsWith("= "), each);
        return [lines.filter((word) => word !== ""), line.slice(2)] as const;
      });
  }

  function assertCompletions(
    cases: readonly Case[],
    got: readonly (readonly [readonly string[], string])[],
  ): void {
    for (const [at, [typed, offered, line = typed]] of cases.entries()) {
      assert.deepEqual(got[at]?.[0], offered, typed);
      assert.equal(got[at]?.[1], line, typed);
    }
  }

  test("[CLI-26] zsh completes commands, flags, values, files and the program after --", (t) => {
    if (noZsh !== false) return t.skip(noZsh);
    const cases: readonly Case[] = [
      ...WORDS,
      ["quorate status --output=j", ["json"], "quorate status --output=json "],
      ["quorate serve --config a-f", ["a-file.json"], "quorate serve --config a-file.json "],
      ["quorate serve --config=a-f", ["a-file.json"], "quorate serve --config=a-file.json "],
      ["quorate check a-f", ["a-file.json"], "quorate check a-file.json "],
      // Files are offered only where a path is expected.
      ["quorate get a-f", []],
      ["quorate lock x --wait-ms ", []],
      // The program after `--` gets its normal completion.
      ["quorate lock x -- quorate stat", ["status"], "quorate lock x -- quorate status "],
      ["quorate get x -- --pref", ["--prefix"], "quorate get x -- --prefix "],
    ];
    const got = pressTab(
      completionScript("zsh", COMMANDS),
      cases.map(([typed]) => typed),
    );
    assertCompletions(cases, got);
    const [[every] = [[]]] = pressTab(completionScript("zsh", COMMANDS), ["quorate "]);
    const first = [...new Set(COMMANDS.map(({ path }) => path.split(" ")[0] ?? ""))].sort();
    assert.deepEqual([...every].sort(), first);
  });

  test("[CLI-26] the zsh script also loads from $fpath, and preserves existing completions", (t) => {
    if (noZsh !== false) return t.skip(noZsh);
    const directory = join(shell.directory, "functions");
    mkdirSync(directory);
    writeFileSync(join(directory, "_quorate"), completionScript("zsh", COMMANDS));
    const begin = "autoload -Uz compinit && compinit -i\n";
    const cases: readonly Case[] = [["quorate lease g", ["grant"], "quorate lease grant "]];
    const typed = cases.map(([each]) => each);
    assertCompletions(cases, pressTab(`fpath=(${directory} $fpath)\n${begin}`, typed));
    const mine = "_mine() { compadd -- theirs }\ncompdef _mine other\n";
    const [[kept] = [[]]] = pressTab(begin + mine + completionScript("zsh", COMMANDS), ["other t"]);
    assert.deepEqual(kept, ["theirs"]);
  });

  test("[CLI-26] bash completes commands, flags and values", (t) => {
    if (noBash !== false) return t.skip(noBash);
    const got = WORDS.map(([typed]) => {
      const script = `${completionScript("bash", COMMANDS)}
COMP_LINE=$1 COMP_POINT=\${#1}
_quorate
printf '%s\\n' "\${COMPREPLY[@]}"`;
      const done = spawnSync("bash", ["-c", script, "bash", typed], { encoding: "utf8" });
      assert.equal(done.status, 0, done.stderr);
      return done.stdout
        .split("\n")
        .filter((word) => word !== "")
        .sort();
    });
    for (const [at, [typed, offered]] of WORDS.entries()) assert.deepEqual(got[at], offered, typed);
  });

  test("[CLI-26] all commands that share a flag agree on whether it takes a value", () => {
    const values = new Map<string, boolean>();
    for (const { path, flags } of COMMANDS)
      for (const { usage } of flags)
        for (const [name] of usage.matchAll(/--[a-z0-9-]+/g)) {
          const takes = usage.includes("<");
          assert.equal(values.get(name) ?? takes, takes, `${path} ${name}`);
          values.set(name, takes);
        }
  });
});
