/**
 * Installs the npm tarball in an empty project. Loads it as an ES module, as CommonJS, and as both
 * in one process.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { buildSync } from "esbuild";
import { assertFirstStepsWork, install, LIBRARIES, npm, USES_LIBRARIES } from "./installed.ts";

const HOLD = `
  const q = await connect("memory:");
  const run = await q.lock("a").tryRun(() => "held");
  await q.close();
  console.log(run.value);
`;
const BOTH = `
  import { createRequire } from "node:module";
  import * as module from "quorate";
  const common = createRequire(import.meta.url)("quorate");
  const failed = ({ connect }) => connect("nonsense:").catch((error) => error);
  console.log(module.QuorateError === common.QuorateError);
  console.log(module.QuorateError.is(await failed(common), "CONFIG"));
  console.log(common.QuorateError.is(await failed(module), "CONFIG"));
`;

const LOSES_LIBRARY = `
  import { renameSync } from "node:fs";
  import { startServer } from "quorate/server";
  const warnings = [];
  const server = await startServer({ listen: "127.0.0.1:0", warn: (line) => warnings.push(line) });
  const get = () => fetch(server.clientUrls[0] + "/v1/objects");
  renameSync("node_modules/hono", "away");
  await get().finally(() => renameSync("away", "node_modules/hono"));
  const response = await get();
  console.log([response.status, await response.text(), ...warnings].join("\\n"));
  await server.close();
`;

describe("the installed package", { timeout: 480_000 }, () => {
  let folder = "";
  let installed = "";

  /** Runs `source` in the project as the given module `type`, and returns its output. */
  const run = (type: "module" | "commonjs", source: string): string => {
    const file = type === "module" ? "program.mjs" : "program.cjs";
    writeFileSync(join(folder, file), source);
    return execFileSync(process.execPath, [file], { cwd: folder, encoding: "utf8" });
  };

  before(() => {
    folder = install();
    installed = join(folder, "node_modules", "quorate");
  });

  after(() => rmSync(folder, { recursive: true, force: true }));

  test("[PKG-6] a minimal program runs as an ES module and as CommonJS", () => {
    assert.equal(run("module", `import { connect } from "quorate";${HOLD}`), "held\n");
    const common = `const { connect } = require("quorate");(async () => {${HOLD}})();`;
    assert.equal(run("commonjs", common), "held\n");
  });

  test("[PKG-13] the README's first program and the command run", () =>
    assertFirstStepsWork(folder));

  test("[PKG-3] npm ls shows the libraries, so a user's audit and overrides reach them", () => {
    const tree = npm(folder, "ls", "--depth=1");
    for (const name of LIBRARIES) assert.match(tree, new RegExp(` ${name}@\\d`));
  });

  const program = `(async () => {${USES_LIBRARIES} console.log(outcome); })();`;

  test("[PKG-10] the CommonJS build needs no library that is only an ES module", () => {
    const args = [
      "--no-experimental-require-module",
      "-e",
      program.replaceAll("await import", "require"),
    ];
    assert.equal(
      execFileSync(process.execPath, args, { cwd: folder, encoding: "utf8" }),
      "200 true true\n",
    );
  });

  test("[PKG-6] a user's bundle runs without node_modules, in both formats", () => {
    // Prometheus's client is CommonJS, and esbuild gives it no `require` in an ES module.
    const js = `import { createRequire } from "node:module"; const require = createRequire(import.meta.url);`;
    for (const [type, options] of [
      ["commonjs", { format: "cjs" }],
      ["module", { format: "esm", banner: { js } }],
    ] as const) {
      const { outputFiles } = buildSync({
        stdin: { contents: program, resolveDir: folder },
        bundle: true,
        platform: "node",
        write: false,
        ...options,
      });
      const elsewhere = { cwd: tmpdir(), input: outputFiles[0]?.text, encoding: "utf8" } as const;
      assert.equal(
        execFileSync(process.execPath, [`--input-type=${type}`], elsewhere),
        "200 true true\n",
      );
    }
  });

  test("[SRV-7] a server whose library is missing says so in its log and its replies", () => {
    const [status, body, ...warnings] = run("module", LOSES_LIBRARY).trim().split("\n");
    assert.equal(status, "503");
    assert.match(String(body), /"outcome":"definite".*restart the server/);
    assert.equal(warnings.length, 1);
    assert.match(String(warnings), /cannot load the HTTP protocol.*hono/);
  });

  test("[PKG-7] the ES module and CommonJS builds recognise each other's errors", () => {
    assert.equal(run("module", BOTH), "false\ntrue\ntrue\n");
  });

  test("[PKG-8] the package includes its licence, and its documents have no broken relative links", () => {
    assert.match(readFileSync(join(installed, "LICENSE"), "utf8"), /Apache License\s+Version 2\.0/);
    const documents = readdirSync(installed, { recursive: true, encoding: "utf8" }).filter((name) =>
      name.endsWith(".md"),
    );
    for (const name of ["README.md", "CHANGELOG.md", "SECURITY.md"])
      assert.ok(documents.includes(name), name);
    const dead = documents.flatMap((name) => {
      const [text = ""] = readFileSync(join(installed, name), "utf8").split("## In the repository");
      const links = text.matchAll(/\]\(([^)\s#]+)[^)]*\)/g);
      return [...links]
        .map(([, link = ""]) => link)
        .filter((link) => !/^[a-z]+:/.test(link))
        .filter((link) => !existsSync(join(installed, dirname(name), link)))
        .map((link) => `${name}: ${link}`);
    });
    assert.deepEqual(dead, []);
  });
});
