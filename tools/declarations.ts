/**
 * Bundles the compiler's type declarations into `dist/package/types`.
 *
 * Invariants:
 * - I1 ES modules and CommonJS share one copy of the types. Two copies would declare incompatible
 *   `Quorate` types. The copy is CommonJS, which both formats can import.
 * - I2 The types compile without Node's types and without the `dom` library. `types/published.d.ts`
 *   declares the globals that they need.
 * - I3 A doc comment begins its line. Otherwise editors attach it to no member.
 * - I4 Each entry point imports the main one. A user's compiler names a type only through a file
 *   that it has loaded, and would otherwise name a chunk.
 */
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { rolldown } from "rolldown";
import { dts } from "rolldown-plugin-dts";

const GLOBALS = "globals.d.ts";
const IMPORT_MAIN = 'import "./index.js";';
/** Matches a relative import specifier that ends in `.ts`. */
const RELATIVE = /(?<=\bfrom ")(\.[^"]+)\.ts(?=")/g;

export interface Declarations {
  /** The root of the repository. */
  readonly root: string;
  /** The folder that contains the bundles. */
  readonly target: string;
  /** Maps each bundle's name to its compiled module. */
  readonly entryPoints: Readonly<Record<string, string>>;
}

/** Writes `types/NAME.d.ts` for CommonJS, and re-exports it from `NAME.d.ts` for ES modules. */
export async function writeDeclarations({
  root,
  target,
  entryPoints,
}: Declarations): Promise<void> {
  const types = join(target, "types");
  const names = Object.keys(entryPoints);
  const declared = Object.entries(entryPoints).map(([name, entry]) => [
    name,
    entry.replace(/\.js$/, ".d.ts"),
  ]);
  const portable = (code: string): string =>
    code.replaceAll(RELATIVE, "$1.js").replaceAll("NodeJS.Signals", "`SIG${string}`");
  const bundle = await rolldown({
    input: Object.fromEntries(declared),
    external: /^(node:|@hocuspocus\/server$|hono$|yjs$|zod$)/,
    plugins: [
      { name: "portable", transform: { order: "pre", handler: portable } },
      dts({ dtsOnly: true, generator: "oxc", tsconfig: false }),
      { name: "comments", renderChunk: (code) => code.replaceAll("; /**", ";\n  /**") },
    ],
    checks: { pluginTimings: false },
  });
  await bundle.write({
    dir: types,
    entryFileNames: "[name].ts",
    chunkFileNames: "chunks/[hash].d.ts",
    postBanner: ({ isEntry }) =>
      isEntry ? `/// <reference path="./${GLOBALS}" />\n${IMPORT_MAIN}` : "",
  });
  cpSync(join(root, "types", "published.d.ts"), join(types, GLOBALS));
  writeFileSync(join(types, "package.json"), '{ "type": "commonjs" }\n');
  for (const name of names)
    writeFileSync(
      join(target, `${name}.d.ts`),
      `${IMPORT_MAIN}\nexport * from ${JSON.stringify(`./types/${name}.js`)};\n`,
    );
}
