/** Checks that production code cannot enable injected bugs. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const root = join(import.meta.dirname, "../../../..");
/** Matches code that can override the Raft or replica rules, or that imports the injected bugs. */
const OVERRIDES_RULES =
  /(raft|replica)\/rules\.ts"|driver\/factories\.ts"|openDriverWith|support\/injected-bugs\//;

function sources(folder: string): readonly string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts") && !name.endsWith(".test.ts"))
    .map((name) => `${folder}/${name}`);
}

test("[PLANT-3] only src/store/driver and src/lab can override the Raft or replica rules", () => {
  const own = /^src\/(store\/driver\/|lab\/algorithms\/raft\.ts$)/;
  const others = sources("src").filter((path) => !own.test(path));
  assert.ok(others.length > 200 && others.some((path) => path.startsWith("src/server/")));
  for (const path of others)
    assert.doesNotMatch(readFileSync(join(root, path), "utf8"), OVERRIDES_RULES, path);
  const driver = sources("src/store/driver").filter((path) =>
    /openDriverWith/.test(readFileSync(join(root, path), "utf8")),
  );
  assert.deepEqual(driver, ["src/store/driver/driver.ts"]);
});
