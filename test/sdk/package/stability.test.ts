/** Compares docs/reference/stability.md with the repository. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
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

test("[PKG-12] each primitive that the page calls stable has a swarm test", () => {
  const rows = read("docs", "reference", "stability.md").match(/^\| `.*\| stable \|$/gm) ?? [];
  const stable = [...rows.join("").matchAll(/`([\w-]+)`/g)].map(([, name = ""]) => name);
  const files = readdirSync(join(root, "test", "mechanisms"), {
    recursive: true,
    encoding: "utf8",
  });
  // The primitives that are held like a lock share one swarm.
  const ofLocks = read("test/mechanisms/selection/contention/swarm.test.ts");
  const hasSwarm = (name: string): boolean =>
    files.some((file) => file.endsWith(`/${name}/swarm.test.ts`)) || ofLocks.includes(`.${name}(`);
  assert.ok(stable.includes("queue"));
  assert.deepEqual(
    stable.filter((name) => !hasSwarm(name)),
    [],
  );
});
