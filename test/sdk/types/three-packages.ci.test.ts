/** Compiles three packages one by one, so that each sees only the declarations of the others. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { root } from "../package/installed.ts";
import {
  BATCH_WORKER,
  DEFINITIONS,
  MISTAKES,
  PRELUDE,
  PRODUCER,
  WORKER,
} from "./three-packages.ts";

const compilerOptions = {
  target: "ES2025",
  module: "NodeNext",
  lib: ["ES2025", "ESNext.Disposable", "WebWorker"],
  types: [],
  strict: true,
  declaration: true,
  skipLibCheck: false,
  outDir: "dist",
};

const folder = mkdtempSync(join(tmpdir(), "quorate-packages-"));
const modules = join(folder, "node_modules");
after(() => rmSync(folder, { recursive: true }));
// With a link, the compiler could name a private type by its relative path.
for (const part of ["package.json", "dist/package"])
  cpSync(join(root, part), join(modules, "quorate", part), { recursive: true });
symlinkSync(join(root, "node_modules", "zod"), join(modules, "zod"));

/** Compiles a package, and installs it for the next ones. Returns the compiler's errors. */
function compile(name: string, source: string): string {
  const cwd = join(folder, name);
  mkdirSync(cwd);
  symlinkSync(cwd, join(modules, name));
  const manifest = { name, type: "module", exports: "./dist/index.js" };
  writeFileSync(join(cwd, "package.json"), JSON.stringify(manifest));
  writeFileSync(join(cwd, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  writeFileSync(join(cwd, "index.ts"), source);
  const args = [join(root, "node_modules", "typescript", "bin", "tsc"), "--pretty", "false"];
  const { stdout, stderr } = spawnSync(process.execPath, args, { cwd, encoding: "utf8" });
  return stdout + stderr;
}

test("[TYP-1] the types of a definition reach a producer and a worker in other packages", () => {
  const sources = {
    definitions: DEFINITIONS,
    producer: PRELUDE + PRODUCER,
    worker: PRELUDE + WORKER,
  };
  for (const [name, source] of Object.entries(sources)) {
    assert.doesNotMatch(source, /(?<!\*) as |\bany\b|@ts-/);
    assert.equal(compile(name, source), "");
    const declarations = readFileSync(join(folder, name, "dist", "index.d.ts"), "utf8");
    assert.doesNotMatch(declarations, /\bany\b|node_modules|"quorate\//);
  }
});

test("[TYP-2] a wrong payload, result, child or signal does not compile, and the error says why", () => {
  const output = compile("mistakes", PRELUDE + MISTAKES.map(([line]) => line).join(";\n"));
  const [errors, firstLine] = [output.split(/^(?=\S)/m), PRELUDE.split("\n").length];
  const missed = MISTAKES.flatMap(([line, message], at) => {
    const error = errors.find((each) => each.startsWith(`index.ts(${firstLine + at},`));
    return message.test(error ?? "") ? [] : `${line}\n${error ?? "compiles"}`;
  });
  assert.equal(missed.join("\n"), "");
});

test("[QUE-25] batch handlers compile if their data cannot be read as a rejection", () => {
  assert.equal(compile("batches", PRELUDE + BATCH_WORKER), "");
});
