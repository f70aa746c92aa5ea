/** Tests `quorate queue` from a shell. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Shell } from "./shell.ts";

test("[QUE-46] add rejects malformed JSON and accepts other text unchanged", async (context) => {
  const shell = new Shell();
  context.after(() => shell.close());
  const run = (line: string) => shell.run(`quorate --url file:./data queue emails ${line}`);
  for (const broken of ["{to:ann}", " [1,"]) {
    const { code, stderr } = await run(`add '${broken}'`);
    assert.notEqual(code, 0);
    assert.match(stderr, /begins like JSON/);
  }
  await run("add 'to {ann}'");
  await run(`add '"[draft]"'`);
  const { stdout } = await run("list -o json");
  const { found } = JSON.parse(stdout) as { found: { payload: unknown }[] };
  assert.deepEqual(
    found.map(({ payload }) => payload),
    ["to {ann}", "[draft]"],
  );
});
