/** Tests `quorate topic` from a shell. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { upTo } from "../support/shorthands.ts";
import { Shell } from "./shell.ts";

test("[TOP-16] the CLI publishes the lines of its input in order, and tails them", async () => {
  await using shell = new Shell();
  await shell.serve();
  const tail = shell.start("quorate topic orders tail --from beginning --output json");
  const lines = upTo(3_000).map((n) => JSON.stringify({ user: n % 3, n, text: "é".repeat(20) }));
  assert.equal((await shell.run("quorate topic orders create --partitions 1")).code, 0);
  const published = await shell.run(
    "quorate topic orders publish --key-field user",
    lines.join("\n"),
  );
  assert.deepEqual(published, { code: 0, stdout: "lines 3000\n", stderr: "" });

  const refused = await shell.run("quorate topic orders publish", "plain text\n\n{oops\nnever\n");
  assert.match(refused.stderr, /line 3: .* is not valid; 1 other line was done/);
  assert.equal(refused.code, 4, "a script must not take this for an error without effect");
  const rounded = await shell.run("quorate topic orders publish", '{"id":1234567890123456789}\n');
  assert.deepEqual([rounded.code, /2\^53/.test(rounded.stderr)], [2, true]);
  await tail.until(/plain text/);
  tail.signal("SIGINT");
  const events = (await tail.ended).stdout.trimEnd().split("\n");
  assert.deepEqual(
    events
      .map((line) => JSON.parse(line))
      .map(({ key, payload }) => [key, JSON.stringify(payload)]),
    [...lines.map((line, n) => [String(n % 3), line]), [undefined, '"plain text"']],
  );
});
