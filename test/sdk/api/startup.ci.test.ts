/**
 * Tests that a simple program exits by itself and loads only the modules that it uses.
 * `npm run bench -- startup` measures the startup time.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { startServer } from "../../../src/server/index.ts";

const run = promisify(execFile);
const here = import.meta.dirname;
/** The URL of the compiled sources. */
const SOURCES: string = new URL("../../../src/", import.meta.url).href;

/**
 * Runs `script` in a new process. Returns the Node modules and the files under `src` that it
 * loaded.
 */
async function listLoadedModules(script: string): Promise<readonly string[]> {
  const coverage = mkdtempSync(join(tmpdir(), "quorate-loaded-"));
  const instrumented = `${script}; process.on("exit", () => console.log(JSON.stringify(process.moduleLoadList)))`;
  const { stdout } = await run(process.execPath, ["--input-type=module", "-e", instrumented], {
    env: { ...process.env, NODE_V8_COVERAGE: coverage },
  });
  const own = readdirSync(coverage).flatMap((name) => {
    const { result } = JSON.parse(readFileSync(join(coverage, name), "utf8")) as {
      readonly result: readonly { readonly url: string }[];
    };
    return result.map(({ url }) => url).filter((url) => url.startsWith(SOURCES));
  });
  rmSync(coverage, { recursive: true });
  return [...(JSON.parse(stdout) as string[]), ...own.map((url) => url.slice(SOURCES.length))];
}

describe("startup", { timeout: 240_000 }, () => {
  test("[API-1] a program on memory: or file: exits without calling close", async () => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-first-"));
    for (const url of ["memory:", `file:${directory}`]) {
      const { stdout } = await run(process.execPath, [join(here, "first-program.js"), url], {
        timeout: 120_000,
      });
      assert.match(stdout, /^built with token \d+\n$/);
    }
    rmSync(directory, { recursive: true });
  });

  test("[API-1] a watch loop keeps the process alive only until the loop ends", async () => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    const loops = ["lock.watch", "election.observe", "latch.watch", "barrier.watch"];
    try {
      for (const url of ["memory:", server.url]) {
        for (const loop of loops) {
          const program = [join(here, "waiting-program.js"), url, loop];
          const { stdout } = await run(process.execPath, program, { timeout: 120_000 });
          assert.match(stdout, /^saw \d\n$/, `${loop} over ${url}`);
        }
      }
    } finally {
      await server.close();
    }
  });

  test("[API-2] importing the SDK and connecting to memory: load no server or network modules", async () => {
    const index = `${SOURCES}sdk/index.js`;
    const forbidden =
      /^NativeModule (http2|https?|tls|net|dns|zlib|child_process|worker_threads)$|^(server|testing|cli|wire|store\/service\/peers|backends\/(remote|etcd|optimistic))\//;
    for (const script of [
      `await import("${index}")`,
      `const { connect } = await import("${index}"); await connect("memory:")`,
    ]) {
      const all = await listLoadedModules(script);
      assert.ok(
        all.includes("NativeModule crypto") && all.includes("sdk/index.js"),
        "modules were recorded",
      );
      assert.deepEqual(
        all.filter((name) => forbidden.test(name)),
        [],
        script,
      );
    }
  });
});
