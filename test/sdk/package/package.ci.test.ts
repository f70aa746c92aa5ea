/** Tests the size, imports, types and CLI of the published package. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createRequire, isBuiltin } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { after, before, describe, test } from "node:test";
import { buildSync } from "esbuild";
import { LIBRARIES, root } from "./installed.ts";

const PACKED_BYTES_MAX = 5 << 20;
const UNPACKED_BYTES_MAX = 15 << 20;

/** A typical user program. It must compile with the strictest settings. */
const CONSUMER = `import { createServer } from "node:http";
import { connect, QuorateError, guard } from "quorate";
import type { Guarantee } from "quorate";
import { etcd } from "quorate/etcd";
import { protocolHandler } from "quorate/protocol";
import { collectMetrics } from "quorate/metrics";
import { openTelemetry } from "quorate/otel";
import { startServer } from "quorate/server";
import { simulate, virtual } from "quorate/testing";
import type { World } from "quorate/testing";

await using made = await virtual();
await made.clock.runUntil(made.q.lock("b").lease({ ttlMs: 1_000 }));
const worlds = await simulate({ faults: [], faultsMs: 1_000 }, (world: World) => {
  world.process("one", ({ q: own }) => own.lock("a").tryRun(() => world.note("ran")));
});
const server = await startServer({ listen: "127.0.0.1:0" });
const q = await connect(server.url, { service: "consumer", tracer: openTelemetry() });
using metrics = collectMetrics({ objects: q });
const given: Guarantee["consistency"] = q.commitment.keyspace.guarantee.consistency;
const held = await q.lock("a").acquire();
const token: number = held.token;
await held.release();
const handler = protocolHandler(q, {
  authorize: ({ headers }) => (headers.has("cookie") ? { access: "read" } : undefined),
});
createServer(handler.node);
if (!(await metrics.text()).includes("quorate_releases_total{")) throw new Error("no metrics");
await q.close();
await server.close();
const refused: unknown = await connect("nonsense:").catch((error: unknown) => error);
console.log(worlds.runs, given, token > 0, QuorateError.is(refused), typeof guard, etcd().label);
`;

const TSCONFIG = {
  compilerOptions: {
    ...{
      target: "ES2025",
      module: "NodeNext",
      lib: ["ES2025", "ESNext.Disposable"],
      types: ["node"],
    },
    ...{
      strict: true,
      skipLibCheck: false,
      exactOptionalPropertyTypes: true,
      verbatimModuleSyntax: true,
    },
  },
  files: ["program.ts"],
};

interface Packed {
  readonly size: number;
  readonly unpackedSize: number;
  readonly files: readonly { readonly path: string }[];
}

/**
 * Returns the files and external modules that `entry` imports, directly or indirectly. Ignores
 * dynamic imports.
 */
function staticGraph(entry: string): {
  readonly files: ReadonlySet<string>;
  readonly modules: ReadonlySet<string>;
} {
  const files = new Set<string>();
  const modules = new Set<string>();
  const visit = (path: string): void => {
    if (files.has(path)) return;
    files.add(path);
    const source = readFileSync(path, "utf8");
    for (const [, target = ""] of source.matchAll(
      /^(?:import|export)\b(?:[^"';]*?\bfrom)?\s*"([^"]+)";$/gm,
    )) {
      if (target.startsWith(".")) visit(join(dirname(path), target));
      else modules.add(target);
    }
  };
  visit(entry);
  return { files, modules };
}

describe("the package", { timeout: 480_000 }, () => {
  let folder = "";
  let packed: Packed | undefined;

  before(() => {
    // The folder is inside the repository, so that the compiler finds the repository's Node types.
    folder = mkdtempSync(join(root, "dist", "consumer-"));
    const packOutput = execFileSync(
      "npm",
      ["pack", "--json", "--ignore-scripts", "--pack-destination", folder],
      {
        cwd: root,
        encoding: "utf8",
        stdio: ["ignore", "pipe", "ignore"],
      },
    );
    packed = (JSON.parse(packOutput) as readonly Packed[])[0];
    const installed = join(folder, "node_modules", "quorate");
    for (const { path } of packed?.files ?? []) cpSync(join(root, path), join(installed, path));
  });

  after(() => rmSync(folder, { recursive: true, force: true }));

  test("[PKG-1] the tarball is at most 5 MiB, 15 MiB unpacked, and contains only bundles, types and documents", () => {
    assert.ok(
      (packed?.unpackedSize ?? Infinity) <= UNPACKED_BYTES_MAX,
      `${packed?.unpackedSize ?? 0} bytes`,
    );
    assert.ok((packed?.size ?? Infinity) <= PACKED_BYTES_MAX, `${packed?.size ?? 0} bytes`);
    const allowed =
      /^(package\.json|(README|CHANGELOG|SECURITY)\.md|LICENSE|docs\/README\.md|docs\/(guide|lab|reference)\/.*\.(md|svg|png|yml|json)|dist\/package\/.*)$/;
    assert.deepEqual(
      packed?.files.map((file) => file.path).filter((path) => !allowed.test(path)),
      [],
    );
    assert.deepEqual(
      packed?.files.map((file) => file.path).filter((path) => /\.test\./.test(path)),
      [],
    );
  });

  test("[PKG-2] importing the package loads at most 20 files and no store, network or third-party modules", () => {
    const entry = join(root, "dist", "package", "index.js");
    const { files, modules } = staticGraph(entry);
    const names = [...files].map((path) => relative(root, path));
    assert.ok(files.size <= 20, `${files.size} files: ${names.join(" ")}`);
    const sources = [...files].map((path) => readFileSync(path, "utf8"));
    assert.ok(!sources.some((each) => each.includes("SimulationError")), "the simulator is loaded");
    assert.ok(!sources.some((each) => each.includes("// dist/src/store/")), "the store is loaded");
    const structures = sources.flatMap(
      (each) => each.match(/(?<=src\/structures\/)[\w/-]+/g) ?? [],
    );
    assert.deepEqual([...new Set(structures)].sort(), [
      "aggregation/dd-sketch",
      "aggregation/hyper-log-log",
      "aggregation/top-k",
      "arguments",
      "convergence/crdt",
      "convergence/ot/client",
      "convergence/ot/text",
      "hash",
      "stored",
    ]);
    const heavy =
      /^node:(http|https|http2|net|tls|dgram|worker_threads|child_process|cluster|inspector)$/;
    assert.deepEqual(
      [...modules].filter((name) => !isBuiltin(name) || heavy.test(name)),
      [],
    );
  });

  test("[PKG-2] the package and its store load at most 20 files, all ASCII, through at most 65 imports", () => {
    const chunks = join(root, "dist", "package", "chunks");
    const store = readdirSync(chunks).find((name) => name.startsWith("embedded-"));
    const { files } = staticGraph(join(chunks, String(store)));
    assert.ok(files.size <= 20, `${files.size} files`);
    const source = [...files].map((path) => readFileSync(path, "utf8")).join("");
    assert.deepEqual(source.match(/\P{ASCII}.*/gu), null);
    const imports = source.match(/ "\.\/.*\.js";$/gm)?.length ?? Infinity;
    assert.ok(imports <= 65, `${imports} imports`);
  });

  test("[PKG-23] quorate/structures loads no connection code and no library", () => {
    const { files, modules } = staticGraph(join(root, "dist", "package", "structures.js"));
    const sources = [...files].flatMap(
      (path) => readFileSync(path, "utf8").match(/(?<=^\/\/ dist\/src\/).*(?=\.js$)/gm) ?? [],
    );
    const others = sources.filter((path) => !/^(base|contract|(sdk\/)?structures)\//.test(path));
    assert.deepEqual([...new Set(others)].sort(), [
      "host/clock",
      "host/entropy",
      "mechanisms/kit/values/error-text",
      "mesh/scatter",
      "sdk/environment",
    ]);
    assert.deepEqual([...modules].sort(), ["node:async_hooks", "node:crypto", "node:timers"]);
  });

  test("[PKG-3] the package declares its libraries, and works without any other", () => {
    const declared = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
      readonly dependencies: object;
    };
    assert.deepEqual(Object.keys(declared.dependencies), LIBRARIES);
    // Copy the package out of the repository, so that it cannot use the repository's node_modules.
    const alone = mkdtempSync(join(tmpdir(), "quorate-alone-"));
    try {
      cpSync(join(folder, "node_modules"), join(alone, "node_modules"), { recursive: true });
      for (const name of LIBRARIES) {
        const link = join(alone, "node_modules", name);
        mkdirSync(dirname(link), { recursive: true });
        symlinkSync(join(root, "node_modules", name), link);
      }
      const command = join(alone, "node_modules", "quorate", "dist", "package", "cli", "main.js");
      const version = execFileSync(process.execPath, [command, "version", "--output", "json"], {
        encoding: "utf8",
      });
      const { version: expected } = JSON.parse(
        readFileSync(join(root, "package.json"), "utf8"),
      ) as {
        readonly version: string;
      };
      assert.equal((JSON.parse(version) as { readonly quorate: string }).quorate, expected);
      const help = execFileSync(process.execPath, [command, "help", "TIMEOUT"], {
        encoding: "utf8",
      });
      assert.match(help, /TIMEOUT/);
      const missing = `
        const { connect } = await import("quorate");
        await import("quorate/redis");
        for (const url of ["etcd://127.0.0.1:1", "redis://127.0.0.1:1"]) {
          const { code, outcome, failure } = await connect(url).catch((e) => e);
          console.log(code, outcome, failure.remedy);
        }
      `;
      const output = execFileSync(process.execPath, ["--input-type=module", "-e", missing], {
        cwd: alone,
        encoding: "utf8",
      });
      const lines = ["@grpc/grpc-js", "ioredis"].map(
        (name) => `BACKEND_MISSING definite Run npm install ${name}.\n`,
      );
      assert.equal(output, lines.join(""));
    } finally {
      rmSync(alone, { recursive: true, force: true });
    }
  });

  test("[PKG-4] a user program compiles in strict mode with skipLibCheck off, and runs", () => {
    writeFileSync(join(folder, "package.json"), JSON.stringify({ type: "module" }));
    writeFileSync(join(folder, "program.ts"), CONSUMER);
    writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(TSCONFIG));
    const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
    execFileSync(process.execPath, [compiler, "-p", folder], { encoding: "utf8" });
    const printed = execFileSync(process.execPath, [join(folder, "program.js")], {
      encoding: "utf8",
    });
    assert.equal(printed, "1 linearizable true true function etcd://127.0.0.1:2379\n");
  });

  test("[PKG-9] the type declarations compile without Node or DOM types, as ES modules and CommonJS", () => {
    const source = `
      import { connect, QuorateError } from "quorate";
      import { etcd } from "quorate/etcd";
      import * as express from "quorate/express";
      import * as fastify from "quorate/fastify";
      import * as fetched from "quorate/fetch";
      import * as hono from "quorate/hono";
      import { protocolHandler } from "quorate/protocol";
      import { redis } from "quorate/redis";
      import { startServer } from "quorate/server";
      import { virtual } from "quorate/testing";
      export const used = [QuorateError, etcd, redis, protocolHandler, startServer, virtual];
      export const http = [express, fastify, fetched, hono].map(({ idempotent }) => idempotent);
      export async function isLost(): Promise<boolean> {
        const q = await connect("memory:", { closeOn: ["SIGTERM"] });
        const held = await q.lock("a").acquire();
        return held.signal.aborted;
      }
    `;
    const options = { ...TSCONFIG.compilerOptions, types: [], module: "Node16", noEmit: true };
    const files = ["bare.mts", "bare.cts"];
    for (const name of files) writeFileSync(join(folder, name), source);
    const config = join(folder, "bare.json");
    const compilerOptions = { ...options, verbatimModuleSyntax: false };
    writeFileSync(config, JSON.stringify({ compilerOptions, files }));
    const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
    const result = spawnSync(process.execPath, [compiler, "-p", config], { encoding: "utf8" });
    assert.equal(result.stdout, "");
    assert.equal(result.status, 0);
  });

  test("[PRO-21] quorate/protocol works in both module formats, with a connection of either", () => {
    const program = `Promise.all([import("quorate"), import("quorate/protocol")]).then(async ([sdk, protocol]) => {
      for (const { connect } of [sdk, require("quorate")])
        for (const { protocolHandler } of [protocol, require("quorate/protocol")]) {
          const q = await connect("memory:");
          const { fetch } = protocolHandler(q, { authorize: () => ({ access: "write" }) });
          const headers = { "content-type": "application/json" };
          const init = { method: "POST", headers, body: '{"name":"a","by":2}' };
          const response = await fetch(new Request("http://localhost/v1/counter/add", init));
          console.log(response.status, await q.counter("a").get());
          await q.close();
        }
    })`;
    const output = execFileSync(process.execPath, ["--input-type=commonjs", "-e", program], {
      cwd: folder,
      encoding: "utf8",
    });
    assert.equal(output, "200 2\n".repeat(4));
  });

  test("[PRO-21] no declaration imports the libraries of the protocol", () => {
    const built = join(root, "dist", "package");
    // `declare module "hono"` is no import: the compiler ignores it if Hono is not installed.
    const IMPORT = /(?<!declare module )"(zod|hono)["/]/;
    const importing = readdirSync(built, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".d.ts"))
      .filter((name) => IMPORT.test(readFileSync(join(built, name), "utf8")));
    assert.deepEqual(importing, []);
  });

  test("[CONSOLE-11] quorate/console serves its page after a user's bundler has made one file", () => {
    const contents = `import { connect } from "quorate";
      import { consoleHandler } from "quorate/console";
      const q = await connect("memory:");
      const { fetch } = consoleHandler(q, { authorize: () => undefined });
      console.log(await (await fetch(new Request("http://localhost/"))).text());`;
    const { outputFiles } = buildSync({
      stdin: { contents, resolveDir: folder },
      ...{ bundle: true, minify: true, format: "esm", platform: "node", write: false },
      external: ["pg", "ioredis", "@grpc/grpc-js"],
    });
    const run = { cwd: tmpdir(), input: outputFiles?.[0]?.text, encoding: "utf8" } as const;
    assert.match(execFileSync(process.execPath, ["--input-type=module"], run), /<title>Quorate/);
    const licences = readFileSync(join(root, "dist", "package", "LICENSES.txt"), "utf8");
    for (const name of ["react", "uplot"]) assert.match(licences, new RegExp(`^${name} \\d`, "m"));
  });

  test("[PKG-10] the CommonJS build contains no `import()`, because jest rejects it", () => {
    const built = join(root, "dist", "package", "cjs");
    const files = readdirSync(built, { recursive: true, encoding: "utf8" });
    const sources = files.filter((name) => name.endsWith(".js"));
    assert.ok(sources.length > 0);
    const importing = sources.filter((name) =>
      /^[^/*]*\bimport\(/m.test(readFileSync(join(built, name), "utf8")),
    );
    assert.deepEqual(importing, []);
  });

  test("[PKG-7] [PKG-10] `instanceof QuorateError` works between the ESM and CommonJS builds", () => {
    const program = `import("quorate").then(async (esm) => {
      const cjs = require("quorate");
      for (const [from, { QuorateError }] of [[esm, cjs], [cjs, esm]]) {
        const error = await from.connect("nonsense:").catch((e) => e);
        class Own extends QuorateError {}
        console.log(error instanceof QuorateError, error instanceof Own, Error() instanceof QuorateError);
      }
    })`;
    const output = execFileSync(process.execPath, ["--input-type=commonjs", "-e", program], {
      cwd: folder,
      encoding: "utf8",
    });
    assert.equal(output, "true false false\n".repeat(2));
  });

  test("[PKG-5] package.json is exported, and typesVersions has no fallback for unknown paths", () => {
    const { typesVersions } = createRequire(import.meta.url)("quorate/package.json") as {
      readonly typesVersions: Readonly<Record<string, unknown>>;
    };
    assert.deepEqual(typesVersions["*"], {
      "dist/package/types/index.d.ts": ["./dist/package/types/index.d.ts"],
      "*": ["./dist/package/types/*.d.ts"],
    });
  });

  test("[PKG-5] internal modules cannot be imported", async () => {
    const folders = readdirSync(join(root, "dist", "package"), { withFileTypes: true });
    for (const { name } of folders.filter((entry) => entry.isDirectory())) {
      const path = `quorate/${name}/index`;
      await assert.rejects(import(path), { code: "ERR_PACKAGE_PATH_NOT_EXPORTED" }, path);
    }
    for (const path of ["quorate/dist/package/index.js", "quorate/dist/src/base/errors.js"])
      await assert.rejects(import(path), { code: "ERR_MODULE_NOT_FOUND" }, path);
  });
});
