/** Finds the entry points of a build of Quorate: a built checkout, or an installed package. */
import { existsSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { exitWithError } from "../../tools/command-line.ts";

/** The title of the build that `--against` names. */
export const OTHER_BUILD = "the other build";

/** Both are bundles, as users get them. */
export interface Build {
  /** The URL of the module that `import "quorate"` loads. */
  readonly entry: string;
  /** The path of the command `quorate`. */
  readonly cli: string;
}

interface Manifest {
  readonly bin?: { readonly quorate?: string };
  readonly exports?: { readonly "."?: { readonly import?: { readonly default?: string } } };
}

export function findBuild(directory: string): Build {
  const file = join(directory, "package.json");
  const manifest: Manifest = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : {};
  const find = (path: string | undefined): string => {
    if (path !== undefined && existsSync(join(directory, path))) return resolve(directory, path);
    return exitWithError(`${directory} is not a built checkout or an installed package of Quorate`);
  };
  return {
    entry: pathToFileURL(find(manifest.exports?.["."]?.import?.default)).href,
    cli: find(manifest.bin?.quorate),
  };
}
