/**
 * Bundles compiled tests, so that each loads a few files and not several hundred. Node spends
 * about 1 ms on each file that it imports, which was a fifth of the time of `npm test`.
 *
 * Invariants:
 * - I1 A test behaves the same when it runs unbundled: `node dist/test/…/NAME.test.js`.
 * - I2 `import.meta` describes the module's own file, so relative paths keep their meaning.
 * - I3 Packages, including `quorate` itself, stay outside the bundle.
 */
import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { build, type Plugin } from "esbuild";
import { DIST } from "./tiers.ts";

const ownLocation: Plugin = {
  name: "own-location",
  setup: (bundler) =>
    bundler.onLoad({ filter: /\.js$/ }, async ({ path }) => {
      const code = await readFile(path, "utf8");
      if (!code.includes("import.meta")) return { contents: code };
      const url = JSON.stringify(pathToFileURL(path).href);
      const { code: body } = await bundler.esbuild.transform(code, {
        define: { "import.meta": "importMeta" },
      });
      const meta = `const importMeta = {
        url: ${url},
        filename: ${JSON.stringify(path)},
        dirname: ${JSON.stringify(dirname(path))},
        resolve: (name) => import.meta.resolve(name.startsWith(".") ? new URL(name, ${url}).href : name),
      };`;
      return { contents: `${meta}\n${body}` };
    }),
};

/** Writes each of `files` to the same place below `folder` as it has below `dist`. */
export async function bundleTests(files: string[], folder: string): Promise<void> {
  await build({
    entryPoints: files,
    outbase: DIST,
    outdir: folder,
    // Code that every test imports goes into one file. Otherwise it would be split into hundreds.
    inject: ["sdk", "testing"].map((name) => join(DIST, "src", name, "index.js")),
    bundle: true,
    splitting: true,
    format: "esm",
    platform: "node",
    packages: "external",
    // A module that is imported only for its effect must stay.
    ignoreAnnotations: true,
    tsconfigRaw: {},
    plugins: [ownLocation],
    logLevel: "error",
  });
}
