/**
 * Type-checks every block of the docs against the declarations of the built package.
 *
 * - A block that begins with `// name.ts` is a file. The files of one page can import each other.
 * - Any other block is a fragment, and is a module of its own.
 * - `left-to-the-reader.d.ts` declares the names and modules that a page uses without showing them.
 * - The options are as strict as those of `tsc --init`.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { test } from "node:test";
import { allBlocks, blocksOf, root, type Block } from "./blocks.ts";

const DECLARATIONS = readFileSync(join(root, "test/docs/programs/left-to-the-reader.d.ts"), "utf8");

const compilerOptions = {
  ...{ target: "ES2025", module: "NodeNext", moduleDetection: "legacy", jsx: "react-jsx" },
  ...{ lib: ["ES2025", "ESNext.Disposable", "DOM"], types: ["node"] },
  ...{ strict: true, noUncheckedIndexedAccess: true, exactOptionalPropertyTypes: true },
  // With these, Node runs the files as they are.
  ...{ erasableSyntaxOnly: true, allowImportingTsExtensions: true },
  ...{ verbatimModuleSyntax: true, noEmit: true, skipLibCheck: true },
};

/** Imports the names of a module of the declarations, except those that `source` declares itself. */
function importOf(module: string, source: string): string {
  const body = DECLARATIONS.split(`declare module "${module}" {`)[1]?.split("\n}")[0] ?? "";
  const declares = (name: string): boolean =>
    new RegExp(
      `^(import .*|(export )?(const|let|(await )?using|(async )?function) )\\b${name}\\b`,
      "m",
    ).test(source);
  const names = [...body.matchAll(/^ {2}(?:const|function) (\w+)/gm)]
    .map(([, name = ""]) => name)
    .filter((name) => !declares(name));
  return names.length === 0 ? "" : `import { ${names.join(", ")} } from "${module}";`;
}

/** Returns the compiler's errors, each with the page and the line. */
function compile(blocks: readonly Block[]): string[] {
  // The folder is inside the package, so that imports of `quorate` resolve to the package itself.
  const folder = mkdtempSync(join(root, "dist", "programs-"));
  try {
    const files = blocks.map((block) => {
      const path = join(folder, block.page, block.file ?? `${block.line}.${block.language}`);
      const modules = block.file ? [] : ["fragment", `page:${basename(block.page, ".md")}`];
      const given = modules.map((module) => importOf(module, block.source)).join("");
      mkdirSync(dirname(path), { recursive: true });
      // Blank lines give the source the line numbers that it has in the page.
      writeFileSync(path, `export {};${given}${"\n".repeat(block.line - 1)}${block.source}`, {
        flag: "wx",
      });
      return path;
    });
    // Not a .d.ts file: `skipLibCheck` would skip it, and a misspelt type would become `any`.
    writeFileSync(join(folder, "left-to-the-reader.ts"), DECLARATIONS);
    const config = { compilerOptions, files: ["left-to-the-reader.ts", ...files] };
    writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(config));
    const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
    const { stdout, stderr } = spawnSync(process.execPath, [compiler, "--pretty", "false"], {
      cwd: folder,
      encoding: "utf8",
    });
    return (stdout + stderr)
      .split(/\n(?! )/)
      .filter((error) => error !== "")
      .map((error) => error.replace(/(?<=^\S+\.md)\/\S+\((\d+),\d+\)/, ":$1"));
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** A page with one mistake. It shows that the compiler has checked the types. */
const WRONG = '```ts\nimport { connect } from "quorate";\nconnect(7);\n```\n';

const isTypeScript = ({ language, file = ".ts" }: Block): boolean =>
  /^tsx?$/.test(language) && /\.m?tsx?$/.test(file);

test("[DOCS-1] no block in the docs is JavaScript", () => {
  const others = Object.values(allBlocks())
    .flat()
    .filter((block) => !isTypeScript(block));
  assert.equal(others.map(({ page, line }) => `${page}:${line} is JavaScript`).join("\n"), "");
});

test("[DOCS-1] every program and fragment in the docs compiles in strict mode", (t) => {
  const { here, elsewhere } = allBlocks();
  for (const { page, line } of elsewhere)
    t.diagnostic(`${page}:${line} needs a package of the long tier, and is checked there`);
  const errors = compile([...here.filter(isTypeScript), ...blocksOf("wrong.md", WRONG)]);
  const isInjected = (error: string): boolean => error.startsWith("wrong.md");
  assert.equal(errors.filter((error) => !isInjected(error)).join("\n"), "");
  assert.deepEqual(
    errors.map((error) => error.split(" ")[0]),
    ["wrong.md:3:"],
  );
});
