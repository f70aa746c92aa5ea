/**
 * Bundles the package into `dist/package`, with one ES module per subpath and shared code in
 * chunks. Each backend has its own chunk, which loads when a URL selects that backend. `cjs` holds
 * the same files as CommonJS. The CLI shares the library's chunks, so that no code is shipped again.
 *
 * Node loads a small file in about 0.3 ms, so unbundled sources would make the first lock several
 * times slower.
 *
 * Invariants:
 * - I1 The package imports only `node:` modules and the libraries that `package.json` declares.
 * - I2 Only the console's files for the browser contain libraries. The package has their licences.
 * - I3 Names are not minified, so stack traces stay readable.
 * - I4 The CommonJS build never calls `import()`, because jest rejects it.
 * - I5 The edge bundle imports only croner.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, posix, relative, sep } from "node:path";
import { build, type BuildOptions, type Metafile, type Plugin } from "esbuild";
import { buildConsole } from "./build-console.ts";
import { writeDeclarations } from "./declarations.ts";

const root = join(import.meta.dirname, "..", "..");
const compiled = join(root, "dist", "src");
const target = join(root, "dist", "package");
const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
  readonly dependencies: object;
  readonly peerDependencies: object;
};
const LIBRARIES = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies });
/** Maps each subpath of the package to its compiled module. `index` is the main entry point. */
const entryPoints = {
  index: join(compiled, "sdk", "index.js"),
  structures: join(compiled, "sdk", "structures", "index.js"),
  mesh: join(compiled, "sdk", "mesh.js"),
  postgres: join(compiled, "sdk", "postgres.js"),
  redis: join(compiled, "sdk", "redis", "index.js"),
  etcd: join(compiled, "sdk", "etcd.js"),
  protocol: join(compiled, "protocol", "index.js"),
  metrics: join(compiled, "sdk", "metrics", "index.js"),
  console: join(compiled, "console", "index.js"),
  server: join(compiled, "server", "index.js"),
  testing: join(compiled, "testing", "index.js"),
  backend: join(compiled, "sdk", "own-backend.js"),
  conformance: join(compiled, "conformance", "index.js"),
};
/**
 * These entry points are bundled separately. If they shared code with the main entry point, the
 * bundler would split that code into many small files.
 */
const separateEntryPoints = {
  lab: join(compiled, "lab", "index.js"),
  otel: join(compiled, "sdk", "otel.js"),
  hocuspocus: join(compiled, "sdk", "hocuspocus", "index.js"),
  fetch: join(compiled, "sdk", "http", "fetch.js"),
  hono: join(compiled, "sdk", "http", "hono.js"),
  express: join(compiled, "sdk", "http", "express.js"),
  fastify: join(compiled, "sdk", "http", "fastify.js"),
};
const COMMAND_LINE = join(compiled, "cli", "main.js");
/** These modules must load quickly, and need no connection. */
const WITHOUT_CORE = [
  entryPoints.structures,
  COMMAND_LINE,
  join(compiled, "cli", "catalogue", "commands.js"),
];
/** A group is what a module loads from some folders. A program that needs a part of it usually needs all. */
const GROUPS: readonly (readonly [module: string, folders: RegExp])[] = [
  ["sdk/embedded", /src\/store\/(?!driver\/version)/],
  ["backends/redis/redis", /src\/backends\/(commands|executor)\//],
  ["sdk/embedded", /src\/upgrade\//],
  ["sdk/embedded", /src\/(base|contract)\//],
];

const common = {
  absWorkingDir: root,
  bundle: true,
  splitting: true,
  format: "esm",
  platform: "node",
  target: "node26",
  external: LIBRARIES,
  metafile: true,
  // Keep side-effect imports, which `sharedCorePlugin` relies on.
  ignoreAnnotations: true,
  logLevel: "warning",
} satisfies BuildOptions;

/** Removes whitespace and comments from the copies of the library. The ES modules stay readable. */
const compact = { minifyWhitespace: true, lineLimit: 160 } satisfies BuildOptions;

/** Returns `start`, and all that it imports statically. */
function loadedBy(
  graph: Metafile["inputs" | "outputs"],
  ...start: readonly string[]
): ReadonlySet<string> {
  const loaded = new Set(start);
  for (const each of loaded)
    for (const { kind, path } of graph[each]?.imports ?? [])
      if (kind === "import-statement") loaded.add(path);
  return loaded;
}

/**
 * Keeps the code of `index` and of each group in a few files. esbuild creates a chunk for each set of entry points
 * that share a module. To avoid that split, this plugin adds imports to each lazily
 * loaded module and to each subpath that needs a connection: `index`, and the rest of each group that it uses.
 */
function sharedCorePlugin({ inputs, outputs }: Metafile): Plugin {
  const nameOf = (path: string): string => relative(root, path).replaceAll(sep, "/");
  const core = loadedBy(inputs, nameOf(entryPoints.index));
  const groups = GROUPS.map(([module, pattern]) =>
    [...loadedBy(inputs, `dist/src/${module}.js`)].filter(
      (each) => pattern.test(each) && !core.has(each),
    ),
  );
  const added = new Map<string, string>();
  for (const { entryPoint } of Object.values(outputs)) {
    if (entryPoint === undefined || core.has(entryPoint)) continue;
    const path = join(root, entryPoint);
    if (!path.startsWith(compiled) || WITHOUT_CORE.includes(path)) continue;
    const modules = [nameOf(entryPoints.index)];
    for (const group of groups) {
      const loaded = loadedBy(inputs, entryPoint, ...modules);
      if (group.some((each) => loaded.has(each)))
        modules.push(...group.filter((each) => !loaded.has(each)));
    }
    // An import cycle would change the order in which modules start.
    const acyclic = modules.filter((each) => !loadedBy(inputs, each).has(entryPoint));
    added.set(
      path,
      acyclic.map((each) => `import ${JSON.stringify(join(root, each))};\n`).join(""),
    );
  }
  return {
    name: "one-core",
    setup: (bundler) =>
      bundler.onLoad({ filter: /\.js$/ }, ({ path }) =>
        added.has(path) ? { contents: added.get(path) + readFileSync(path, "utf8") } : undefined,
      ),
  };
}

/**
 * Removes two costs of loading the files.
 * - esbuild lets an entry point import every chunk below it, and Node resolves each import anew.
 * - One character beyond ASCII makes Node decode a file slowly, and can double its size in memory.
 *   esbuild leaves such characters in comments.
 */
function trimFiles({ outputs }: Metafile): void {
  const escape = (character: string): string => `\\u{${character.codePointAt(0)?.toString(16)}}`;
  for (const [file, { imports }] of Object.entries(outputs)) {
    const direct = imports.filter(({ kind }) => kind === "import-statement");
    const indirect = new Set(direct.flatMap(({ path }) => [...loadedBy(outputs, path)].slice(1)));
    const text = readFileSync(join(root, file), "utf8")
      .replaceAll(/^import "(\..*)";\n/gm, (line, path: string) =>
        indirect.has(posix.join(file, "..", path)) ? "" : line,
      )
      .replaceAll(/^ *\/?\*.*/gm, (comment) => comment.replaceAll(/\P{ASCII}/gu, escape));
    writeFileSync(join(root, file), text);
  }
}

/** Returns the names of the packages that the bundles contain. */
function bundledPackages(...bundles: readonly Metafile[]): readonly string[] {
  const ofPackage = /(?:^|\/)node_modules\/((?:@[^/]+\/)?[^/]+)\//;
  const names = bundles
    .flatMap(({ inputs }) => Object.keys(inputs))
    .map((path) => ofPackage.exec(path)?.[1]);
  return [...new Set(names.filter((name) => name !== undefined))].sort();
}

function requireNoLibraries(what: string, ...bundles: readonly Metafile[]): void {
  const names = bundledPackages(...bundles);
  if (names.length > 0) throw new Error(`${what} must not contain ${names.join(", ")}`);
}

function formatLicences(packages: readonly string[]): string {
  return packages
    .map((name) => {
      const folder = join(root, "node_modules", name);
      const { version, license } = JSON.parse(
        readFileSync(join(folder, "package.json"), "utf8"),
      ) as {
        readonly version: string;
        readonly license: string;
      };
      return `${name} ${version} (${license})\n\n${readFileSync(join(folder, "LICENSE"), "utf8")}`;
    })
    .join(`\n${"-".repeat(80)}\n\n`);
}

/**
 * Converts the library's bundles to CommonJS file by file, so that both formats have the same
 * chunks.
 */
async function writeCommonJs(files: readonly string[]): Promise<void> {
  const folder = join(target, "cjs");
  await build({
    ...compact,
    absWorkingDir: root,
    entryPoints: [...files],
    outbase: target,
    outdir: folder,
    format: "cjs",
    platform: "node",
    target: "node26",
    supported: { "dynamic-import": false },
    logLevel: "warning",
  });
  writeFileSync(join(folder, "package.json"), '{ "type": "commonjs" }\n');
  await addCopyOfHono(folder, files);
}

/** Hono is only an ES module, which Jest cannot require. Such a loader gets a copy, and Node the real one. */
async function addCopyOfHono(folder: string, files: readonly string[]): Promise<void> {
  const [copy, loader] = [join(folder, "hono-copy.js"), join(folder, "hono-loader.js")];
  await build({
    ...compact,
    stdin: {
      contents: 'export { Hono } from "hono"; export { cors } from "hono/cors";',
      resolveDir: root,
    },
    banner: { js: `/*!\n${formatLicences(["hono"])}*/` },
    outfile: copy,
    bundle: true,
    format: "cjs",
    logLevel: "warning",
  });
  const real = '{ Hono: require("hono").Hono, cors: require("hono/cors").cors }';
  const fallback =
    'if (error.code !== "ERR_REQUIRE_ESM") throw error; module.exports = require("./hono-copy.js");';
  writeFileSync(loader, `try { module.exports = ${real}; } catch (error) { ${fallback} }\n`);
  for (const file of files.map((each) => join(folder, relative(target, join(root, each))))) {
    const path = JSON.stringify(`./${relative(dirname(file), loader).replaceAll(sep, "/")}`);
    writeFileSync(
      file,
      readFileSync(file, "utf8").replaceAll(/(?<=require\()"hono(\/cors)?"/g, path),
    );
  }
}

/** Bundles three entry points for edge runtimes. `NAME.edge.ts` takes the place of `NAME.ts`. */
async function writeEdge(): Promise<void> {
  const replacing: Plugin = {
    name: "edge",
    setup: (bundler) =>
      bundler.onLoad({ filter: /\.js$/ }, ({ path }) => {
        const edge = path.replace(/js$/, "edge.js");
        return existsSync(edge) ? { contents: readFileSync(edge, "utf8") } : undefined;
      }),
  };
  const { metafile } = await build({
    ...compact,
    absWorkingDir: root,
    entryPoints: {
      index: entryPoints.index,
      fetch: separateEntryPoints.fetch,
      structures: entryPoints.structures,
    },
    outdir: join(target, "edge"),
    bundle: true,
    format: "esm",
    // On this platform, an import from `node:` fails the build.
    platform: "browser",
    target: "es2025",
    external: ["croner"],
    plugins: [replacing],
    metafile: true,
    logLevel: "warning",
  });
  requireNoLibraries("the edge bundle", metafile);
}

/** Returns the output files that the library's entry points load. The others belong to the CLI. */
function libraryFiles({ outputs }: Metafile): readonly string[] {
  const files = new Set(
    Object.keys(outputs).filter((path) => dirname(join(root, path)) === target),
  );
  for (const file of files)
    for (const { path, external } of outputs[file]?.imports ?? [])
      if (external !== true) files.add(path);
  return [...files];
}

async function main(): Promise<void> {
  rmSync(target, { recursive: true, force: true });
  const pages = await buildConsole(root);
  const output = { ...common, outdir: target, chunkNames: "chunks/[name]-[hash]" };
  const together = { ...output, entryPoints: { ...entryPoints, "cli/main": COMMAND_LINE } };
  const draft = await build({ ...together, write: false });
  const plugins = [sharedCorePlugin(draft.metafile)];
  const library = await build({ ...together, plugins });
  const separate = await build({ ...output, entryPoints: separateEntryPoints });
  const bundles = [library.metafile, separate.metafile];
  for (const each of bundles) trimFiles(each);
  await writeCommonJs([...new Set(bundles.flatMap(libraryFiles))]);
  await writeEdge();
  await writeDeclarations({
    root,
    target,
    entryPoints: { ...entryPoints, ...separateEntryPoints },
  });
  requireNoLibraries("the bundles for Node", ...bundles);
  writeFileSync(join(target, "LICENSES.txt"), formatLicences(bundledPackages(pages)));
  console.log("bundled into dist/package");
}

await main();
