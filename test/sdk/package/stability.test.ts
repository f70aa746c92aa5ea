/** Compares docs/reference/stability.md with the repository. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { entryPoints, root } from "./installed.ts";

const read = (...path: readonly string[]): string => readFileSync(join(root, ...path), "utf8");

test("[PKG-12] the page on stability lists each entry point once, and the engines of package.json", () => {
  const page = read("docs", "reference", "stability.md");
  const rows = page.match(/^\| (stable|experimental) \|.*/gm)?.join("") ?? "";
  const listed = [...rows.matchAll(/`quorate(\/[\w-]+)?`/g)].map(([, path = ""]) => `.${path}`);
  assert.deepEqual(listed.sort(), entryPoints().toSorted());
  const { engines } = JSON.parse(read("package.json")) as { engines: { node: string } };
  assert.ok(page.includes(`Node ${engines.node.replace(">=", "")} or later`));
});
