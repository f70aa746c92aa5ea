/**
 * Bundles the console's application into the module `dist/src/console/assets.js`. The files are
 * inside JavaScript, so that they survive the bundler of a user who mounts the console.
 *
 * Invariants:
 * - I1 The page refers to its files as `?asset=NAME`. Such a URL is right under any path prefix,
 *   with or without a trailing slash.
 * - I2 The name of a file contains a hash of its content, so a browser may keep it for ever.
 */
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { basename, extname, join } from "node:path";
import { gzipSync } from "node:zlib";
import { build, type Metafile } from "esbuild";

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".svg": "image/svg+xml",
};

/** Writes the module. Returns the description of the bundle, which names its libraries. */
export async function buildConsole(root: string): Promise<Metafile> {
  const source = join(root, "src", "console", "app");
  const { outputFiles, metafile } = await build({
    absWorkingDir: root,
    entryPoints: ["main.tsx", "styles/main.css", "icon.svg"].map((file) => join(source, file)),
    outdir: "assets",
    entryNames: "[name]",
    loader: { ".svg": "copy" },
    bundle: true,
    minify: true,
    format: "esm",
    target: "es2025",
    define: { "process.env.NODE_ENV": '"production"' },
    write: false,
    metafile: true,
    logLevel: "warning",
  });
  let page = readFileSync(join(source, "index.html"), "utf8");
  const files = outputFiles.map(({ path, contents }): [string, Uint8Array | string] => {
    const hash = createHash("sha256").update(contents).digest("hex").slice(0, 12);
    const name = `${hash}-${basename(path)}`;
    page = page.replace(`?asset=${basename(path)}`, `?asset=${name}`);
    return [name, contents];
  });
  const assets = [...files, ["index.html", page] as const].map(([name, contents]) => [
    name,
    { type: TYPES[extname(name)], gzip: gzipSync(contents, { level: 9 }).toString("base64") },
  ]);
  const module = `export const ASSETS = new Map(${JSON.stringify(assets)});\n`;
  writeFileSync(join(root, "dist", "src", "console", "assets.js"), module);
  return metafile;
}
