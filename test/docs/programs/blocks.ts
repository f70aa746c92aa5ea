/** Finds the TypeScript and JavaScript blocks in the pages that ship with the package. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { join, posix } from "node:path";

export const root = join(import.meta.dirname, "../../../..");

/** This page has only excerpts of examples/saas. Its own test compares them with the source. */
export const TOUR = "docs/guide/hono-drizzle.md";

export interface Block {
  /** The path from the root of the repository. */
  readonly page: string;
  /** The line of the page at which the source begins. */
  readonly line: number;
  readonly language: string;
  /** The name in a first line such as `// worker.ts`. A block without one is a fragment. */
  readonly file: string | undefined;
  readonly source: string;
}

const read = (path: string): string => readFileSync(join(root, path), "utf8");

/** Lists the files below a folder of the repository, without what is built or installed. */
export function filesIn(folder: string): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    if (/^(\.|dist$|node_modules$)/.test(entry.name)) return [];
    const path = posix.join(folder, entry.name);
    return entry.isDirectory() ? filesIn(path) : [path];
  });
}

export function blocksOf(page: string, text: string): Block[] {
  const fences = text.matchAll(/^ *```(tsx?|typescript|m?js|javascript)\n([^]*?)^ *```/gm);
  return [...fences].map(({ 1: language = "", 2: source = "", index }) => ({
    page,
    line: text.slice(0, index).split("\n").length + 1,
    language,
    file: /^\/\/ (\S+\.[cm]?[jt]sx?)\n/.exec(source)?.[1],
    source,
  }));
}

export function importsOf({ source }: Block): string[] {
  const imports = source.matchAll(/(?:\bfrom |\bimport[ (]|\brequire\()"([^"]+)"/g);
  return [...imports].map(([, specifier = ""]) => specifier);
}

/** Whether `block` imports the file `other` of the same page. */
export function imports(block: Block, other: Block): boolean {
  const stem = (path: string): string => path.replace(/\.[cm]?[jt]sx?$/, "");
  const folder = posix.dirname(block.file ?? ".");
  const resolve = (specifier: string): string =>
    specifier.startsWith("@/") ? specifier.slice(2) : posix.join(folder, specifier);
  return (
    other.page === block.page &&
    importsOf(block)
      .filter((specifier) => /^(\.|@\/)/.test(specifier))
      .some((specifier) => stem(resolve(specifier)) === stem(other.file ?? ""))
  );
}

/** Returns the packages that the root does not install, but another `package.json` does. */
function packagesElsewhere(): Set<string> {
  const names = filesIn(".")
    .filter((path) => path.endsWith("/package.json"))
    .flatMap((path) => {
      const manifest = JSON.parse(read(path)) as Record<string, object | undefined>;
      return Object.keys({ ...manifest["dependencies"], ...manifest["devDependencies"] });
    });
  const isAtRoot = (name: string): boolean =>
    name === "quorate" || isBuiltin(name) || existsSync(join(root, "node_modules", name));
  return new Set(names.filter((name) => !isAtRoot(name)));
}

/**
 * Returns all blocks in two lists. A block is `elsewhere` if it imports a package that only another
 * `package.json` of the repository installs, or a file that does. The long test that installs that
 * package compiles and runs the block.
 */
export function allBlocks(): { readonly here: Block[]; readonly elsewhere: Block[] } {
  const isShipped = /^docs\/(README\.md$|(guide|reference|lab)\/.*\.md$)/;
  const pages = ["README.md", ...filesIn("docs").filter((path) => isShipped.test(path))];
  const all = pages.filter((page) => page !== TOUR).flatMap((page) => blocksOf(page, read(page)));
  const packages = packagesElsewhere();
  const packageOf = (specifier: string): string => /^(@[^/]+\/)?[^/]*/.exec(specifier)?.[0] ?? "";
  // Only Next.js resolves `@/`.
  const isElsewhere = (each: string): boolean =>
    each.startsWith("@/") || packages.has(packageOf(each));
  const elsewhere = new Set(all.filter((block) => importsOf(block).some(isElsewhere)));
  // The loop also visits the blocks that it adds.
  for (const other of elsewhere)
    for (const block of all) if (imports(block, other)) elsewhere.add(block);
  return { here: all.filter((block) => !elsewhere.has(block)), elsewhere: [...elsewhere] };
}
