/** Packs the package and installs it, as a user would get it from the registry. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

export const root: string = join(import.meta.dirname, "../../../..");

export function npm(cwd: string, ...args: readonly string[]): string {
  return execFileSync("npm", args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}

/** Writes the tarball into a new temporary folder. Returns its path. */
export function pack(): string {
  const folder = mkdtempSync(join(tmpdir(), "quorate-installed-"));
  npm(root, "pack", "--ignore-scripts", "--pack-destination", folder);
  return join(folder, readdirSync(folder)[0] ?? "");
}

/** Returns a new temporary project whose only dependency is the package. */
export function install(): string {
  const archive = pack();
  const folder = join(archive, "..");
  writeFileSync(join(folder, "package.json"), "{}");
  npm(folder, "install", "--offline", "--no-audit", archive);
  return folder;
}

/** Returns the subpaths that users can import, such as `.` and `./redis`. */
export function entryPoints(): readonly string[] {
  return readdirSync(join(root, "dist", "package"))
    .filter((name) => name.endsWith(".js"))
    .map((name) => (name === "index.js" ? "." : `./${name.slice(0, -".js".length)}`));
}

/** Returns what a user imports for a subpath: `quorate/redis` for `./redis`. */
export function specifierOf(entry: string): string {
  return `quorate${entry.slice(1)}`;
}
