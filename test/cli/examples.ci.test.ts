/**
 * Runs the examples from the help in order, against one server. The long tier runs all examples.
 * Other tiers run the first example of each command, unless it only prepares the next one with
 * another command.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { COMMANDS } from "../../src/cli/catalogue/commands.ts";
import { helpOf } from "../../src/cli/program.ts";
import { isLong } from "../support/effort.ts";
import { Shell } from "./shell.ts";

/** Matches the output of commands that run until interrupted. */
const UNTIL_INTERRUPTED = /; \^C \w+s\n|Try next|ready to serve/;
/** Commands whose examples are allowed to exit with 1. */
const MAY_EXIT_WITH_1 =
  /^quorate (doctor|schedule|once|outbox|\S+ jobs explain|cluster (promote|status))\b/;
/** The default URL in the examples. It is replaced with the test server's URL. */
const DEFAULT_URL = "quorate://127.0.0.1:2379";

function examplesOf(help: string): readonly string[] {
  const section = help.slice(help.indexOf("\nExamples:\n"));
  return [...section.matchAll(/^ {2}\$ (.+)$/gm)].map((match) => match[1] ?? "");
}

const ROOT = { path: "", examples: examplesOf(helpOf(COMMANDS, [], {}) ?? "") };

test("[CLI-8] the help of each command has two to four examples", () => {
  for (const { path, examples } of [ROOT, ...COMMANDS])
    assert.ok(examples.length >= 2 && examples.length <= 4, path);
  const { examples } = COMMANDS.find(({ path }) => path === "lease grant") ?? assert.fail();
  assert.deepEqual(examplesOf(helpOf(COMMANDS, ["lease", "grant"], {}) ?? ""), examples);
});

function chosen({ path, examples }: typeof ROOT): readonly string[] {
  if (isLong) return examples;
  // test/system/cluster/up.ci.test.ts runs `up`. Two at once could choose the same ports.
  return examples.slice(0, 1).filter((each) => path !== "up" && each.includes(`quorate ${path}`));
}

describe("help examples", () => {
  const shell = new Shell();
  before(async () => {
    await shell.serve("--data-dir ./served --name m1 --peer-listen 127.0.0.1:0");
  });
  after(() => shell.close());

  for (const command of [ROOT, ...COMMANDS]) {
    for (const example of chosen(command)) {
      // These examples run in test/backends, test/mechanisms/going-back, test/protocol and mesh.ci.test.ts.
      if (/(postgres|redis|etcd):\/\/|conformance http|mesh members/.test(example)) continue;
      test(`[CLI-8] the example works: ${example}`, async () => {
        const url = shell.environment["QUORATE_URL"] ?? "";
        const anyPort = example.startsWith("quorate console") ? " --listen 127.0.0.1:0" : "";
        const running = shell.start(example.replace(DEFAULT_URL, url) + anyPort);
        const endless = !/--(events|looks)\b/.test(example);
        const interrupted = running.until(UNTIL_INTERRUPTED).then(
          () => endless && running.signal("SIGINT"),
          () => {},
        );
        const { code, stdout, stderr } = await running.ended;
        await interrupted;
        const allowed = MAY_EXIT_WITH_1.test(example) ? [0, 1] : [0];
        assert.ok(allowed.includes(code ?? -1), `exit code ${code}: ${stdout}${stderr}`);
        assert.notEqual(stdout + stderr, "");
        if (!example.includes("--output json")) return;
        for (const line of stdout.trimEnd().split("\n"))
          assert.doesNotThrow(() => JSON.parse(line), line);
      });
    }
  }
});
