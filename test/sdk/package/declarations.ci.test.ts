/** Checks that the types of every entry point survive in the declarations of a user's package. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { SignatureKind, type Symbol as Named, type Type } from "typescript/sync";
import { entryPoints, root, specifierOf } from "./installed.ts";
import { known, PublicTypes } from "./public-types.ts";

const types = new PublicTypes();
const { checker } = types;
after(() => types[Symbol.dispose]());

/** These let a generated program use any member, without arguments and without naming a type. */
const PRELUDE = `
  declare function member<T, K extends string>(of: T, key: K): T extends unknown ? T[K & keyof T] : never;
  declare function result<T>(of: T): T extends (...given: never) => infer R ? Awaited<R> : never;
  declare function item<T>(of: T): T extends AsyncIterable<infer I> | Iterable<infer I> ? I : never;`;

/** Returns a program that exports each result and field that the values of `entry` lead to. */
async function programFor(entry: string): Promise<string> {
  const lines = [`import * as entry from "${specifierOf(entry)}";`, PRELUDE];
  const seen = new Set<unknown>();
  const typeOf = (symbol: Named): Type => known(checker.getTypeOfSymbol(symbol));
  const visit = (expression: string, given: Type): void => {
    const type = known(checker.getNonNullableType(given));
    const kind = type.getSymbol()?.name ?? "";
    const [content] = type.isTypeReference() ? checker.getTypeArguments(type) : [];
    if (kind === "Promise") return visit(expression, known(content));
    const call = checker.getSignaturesOfType(type, SignatureKind.Call).at(-1);
    const name = `value${lines.length}`;
    lines.push(`${call === undefined ? "export " : ""}const ${name} = ${expression};`);
    if (call !== undefined) visit(`result(${name})`, known(checker.getReturnTypeOfSignature(call)));
    if (content !== undefined && /^(Async|(Readonly)?Array$)/.test(kind))
      visit(`item(${name})`, content);
    for (const member of types.membersOf(type)) {
      // Each instance of a generic type has members of its own, but they share a declaration.
      const declaration = member.declarations[0]?.resolve();
      if (seen.has(declaration)) continue;
      seen.add(declaration);
      visit(`member(${name}, "${member.name}")`, typeOf(member));
    }
  };
  for (const name of Object.keys((await import(specifierOf(entry))) as object))
    visit(`entry.${name}`, typeOf(known(types.exportsOf(entry).get(name))));
  return lines.join("\n");
}

function compile(folder: string, files: readonly string[], options: object): void {
  const compilerOptions = { strict: true, module: "NodeNext", lib: ["ES2025"], ...options };
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions, files }));
  const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
  const { status, stdout } = spawnSync(process.execPath, [compiler, "-p", folder], {
    encoding: "utf8",
  });
  assert.equal(status, 0, stdout);
}

test("[PKG-20] each entry point exports the types that its calls take and return", () => {
  const ofMain = new Set(types.exportsOf(".").values());
  const missing: string[] = [];
  for (const entry of entryPoints()) {
    const reached = new Set(types.exportsOf(entry).values());
    for (const symbol of reached) {
      // The methods of a connection or a handle are calls of the main entry point.
      if (entry !== "." && ofMain.has(symbol)) continue;
      for (const named of types.typesNamedBy(symbol)) {
        if (!reached.has(named))
          missing.push(`${specifierOf(entry)}: ${named.name}, for ${symbol.name}`);
        reached.add(named);
      }
    }
  }
  assert.deepEqual(missing, []);
});

test("[PKG-21] a package that exports the result of every call emits declarations that resolve", async (t) => {
  // The folder is inside the repository, so that the compiler finds the peer dependencies.
  const folder = mkdtempSync(join(root, "dist", "exporter-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "package.json"), "{}");
  for (const path of ["package.json", "dist/package"])
    cpSync(join(root, path), join(folder, "node_modules", "quorate", path), { recursive: true });

  const emitted: string[] = [];
  for (const entry of entryPoints()) {
    const name = specifierOf(entry).replace("/", "-");
    const program = await programFor(entry);
    // Each is compiled alone. Otherwise it could borrow a name from the import of another.
    for (const extension of ["mts", "cts"]) {
      writeFileSync(join(folder, `${name}.${extension}`), program);
      compile(folder, [`${name}.${extension}`], {
        declaration: true,
        outDir: "out",
        skipLibCheck: true,
      });
      emitted.push(join(folder, "out", `${name}.d.${extension}`));
    }
  }
  const text = emitted.map((file) => readFileSync(file, "utf8")).join("");
  assert.match(text, /\.QueueDefinition</);
  assert.match(text, /\.TopicEvent</);
  const paths = new Set(text.match(/(?<=import\(")[^"]*quorate[^"]*/g));
  for (const entry of entryPoints()) paths.delete(specifierOf(entry));
  assert.deepEqual([...paths], []);
  compile(folder, emitted, {
    noEmit: true,
    skipLibCheck: false,
    lib: ["ESNext", "DOM"],
    types: ["node"],
  });
});
