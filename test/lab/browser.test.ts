/**
 * Checks that the published `quorate/lab` runs without Node APIs. The long test tier also runs it
 * in Chromium.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { build } from "esbuild";
import { isLong } from "../support/effort.ts";
import { algorithms, run, toSvg } from "../../src/lab/index.ts";

const contents = `import { algorithms, run, toSvg } from "quorate/lab";
  document.title = encodeURIComponent(algorithms.map((each) => toSvg(run(each))).join());`;
const stdin = { contents, resolveDir: import.meta.dirname };
const built = await build({
  stdin,
  bundle: true,
  platform: "browser",
  write: false,
  logLevel: "error",
});
const script = built.outputFiles[0]?.text ?? "";
const expected = encodeURIComponent(algorithms.map((each) => toSvg(run(each))).join());

test("[LAB-1] a browser bundle draws the same diagrams without Node's globals", () => {
  const document = { title: "" };
  runInNewContext(script, { document, TextEncoder, TextDecoder });
  assert.equal(document.title, expected);
});

if (isLong) {
  const skip = spawnSync("chromium", ["--version"]).status !== 0 && "chromium is not installed";
  test("[LAB-1] Chromium draws the same diagrams as Node", { skip }, (t) => {
    const cwd = mkdtempSync(join(tmpdir(), "quorate-lab-"));
    t.after(() => rmSync(cwd, { recursive: true, force: true }));
    writeFileSync(join(cwd, "lab.js"), script);
    writeFileSync(join(cwd, "lab.html"), '<script src="lab.js"></script>');
    const flags = [
      "--headless",
      "--no-sandbox",
      `--user-data-dir=${cwd}`,
      "--dump-dom",
      `file://${cwd}/lab.html`,
    ];
    assert.ok(
      execFileSync("chromium", flags, { stdio: "pipe", timeout: 120_000 }).includes(expected),
    );
  });
}
