/**
 * Reads what the entry points of the built package export, with the compiler. It leaves out the
 * members that are marked `@internal`.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as ast from "typescript/ast";
import {
  API,
  SymbolFlags,
  type Checker,
  type Project,
  type Symbol as Named,
  type Type,
} from "typescript/sync";
import { must } from "../../../src/base/assert.ts";
import { entryPoints, root } from "./installed.ts";

const FOLDER = join(root, "dist", "package", "types");

export const known = <T>(value: T | undefined): T => must(value, "the compiler knows it");
const fileOf = (entry: string): string => join(FOLDER, `${entry === "." ? "index" : entry}.d.ts`);

function isInternal(node: ast.Node): boolean {
  const source = node.getSourceFile().text.slice(node.pos, node.end);
  return /^\s*\/\*\*[^]*?\*\//.exec(source)?.[0].includes("@internal") === true;
}

/** Reports whether a member of a class is out of reach for the user of an instance. */
function isHidden(node: ast.Node): boolean {
  const { ProtectedKeyword, StaticKeyword } = ast.SyntaxKind;
  const hides = ({ kind }: ast.Node): boolean =>
    kind === ProtectedKeyword || kind === StaticKeyword;
  return ast.isConstructorDeclaration(node) || node.forEachChild(hides) === true;
}

/** Reports whether `node` is the type of a parameter or a result, or of what a result promises. */
function isTakenOrReturned({ parent }: ast.Node): boolean {
  const { Parameter, MethodSignature, MethodDeclaration, FunctionDeclaration } = ast.SyntaxKind;
  if (ast.isUnionTypeNode(parent)) return isTakenOrReturned(parent);
  if (ast.isTypeReferenceNode(parent) && ast.isIdentifier(parent.typeName))
    return /^(Promise|Async)/.test(parent.typeName.text) && isTakenOrReturned(parent);
  return [Parameter, MethodSignature, MethodDeclaration, FunctionDeclaration].includes(parent.kind);
}

/** Returns the declarations of `symbol` that are in the package, and not internal. */
function declarationsOf(symbol: Named): ast.Node[] {
  return symbol.declarations
    .filter(({ path }) => path.includes("/dist/package/") && !path.endsWith("globals.d.ts"))
    .map((each) => known(each.resolve()))
    .filter((node) => !isInternal(node));
}

export class PublicTypes implements Disposable {
  readonly checker: Checker;
  readonly #folder = mkdtempSync(join(tmpdir(), "quorate-types-"));
  readonly #api = new API({ cwd: this.#folder });
  readonly #project: Project;
  /** Each question to the compiler is a call to another process, so the results are kept. */
  readonly #exported = new Map<ast.SourceFile, Map<string, Named>>();

  constructor() {
    const config = join(this.#folder, "tsconfig.json");
    const compilerOptions = { strict: true, module: "NodeNext", lib: ["ES2025"], types: [] };
    writeFileSync(config, JSON.stringify({ compilerOptions, files: entryPoints().map(fileOf) }));
    this.#project = known(
      this.#api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config),
    );
    this.checker = this.#project.checker;
  }

  /** Returns the types and values that an entry point such as `./redis` exports, by name. */
  exportsOf(entry: string): Map<string, Named> {
    return this.#exportsOf(known(this.#project.program.getSourceFile(fileOf(entry))));
  }

  /** Returns the members of a type that the package declares. For a union, those of each variant. */
  membersOf(type: Type): Named[] {
    return (type.isUnionType() ? type.getTypes() : [type])
      .flatMap((variant) => this.checker.getPropertiesOfType(variant))
      .filter((each) => !/^(__|#)/.test(each.name) && declarationsOf(each).length > 0);
  }

  /**
   * Returns the types of the package for which a user of `symbol` needs a name. It looks through
   * base types, `typeof`, `T["field"]` and the aliases that the compiler spells out. `onNode` sees
   * each node on the way.
   */
  typesNamedBy(symbol: Named, onNode?: (node: ast.Node) => void): Set<Named> {
    const named = new Set<Named>();
    const parts = new Set([symbol]);
    const find = (name: ast.Node): Named[] => {
      const found = this.checker.getSymbolAtLocation(name);
      return found === undefined || found.flags & SymbolFlags.TypeParameter
        ? []
        : [this.#resolve(found)];
    };
    const visit = (node: ast.Node): void => {
      if (isInternal(node) || isHidden(node)) return;
      onNode?.(node);
      if (ast.isExpressionWithTypeArguments(node))
        for (const each of find(node.expression)) parts.add(each);
      if (ast.isTypeQueryNode(node)) for (const each of find(node.exprName)) parts.add(each);
      if (ast.isTypeReferenceNode(node))
        for (const each of find(node.typeName)) {
          const isPart =
            ast.isIndexedAccessTypeNode(node.parent) ||
            ast.isHeritageClause(node.parent) ||
            (this.#isSpeltOut(each) && !isTakenOrReturned(node));
          (isPart ? parts : named).add(each);
        }
      // The type arguments of a base class describe its protected state.
      if (!ast.isExpressionWithTypeArguments(node) || !ast.isClassDeclaration(node.parent.parent))
        node.forEachChild(visit);
    };
    for (const part of parts) declarationsOf(part).forEach(visit);
    return new Set([...named].filter((each) => declarationsOf(each).length > 0));
  }

  /** The compiler spells out an alias that no file exports, not even a chunk. */
  #isSpeltOut(symbol: Named): boolean {
    const [node] = declarationsOf(symbol);
    if (node === undefined || !ast.isTypeAliasDeclaration(node)) return false;
    return ![...this.#exportsOf(node.getSourceFile()).values()].includes(symbol);
  }

  #exportsOf(file: ast.SourceFile): Map<string, Named> {
    let exported = this.#exported.get(file);
    if (exported === undefined) {
      const all = this.checker.getExportsOfModule(known(this.checker.getSymbolAtLocation(file)));
      exported = new Map(all.map((each) => [each.name, this.#resolve(each)]));
      this.#exported.set(file, exported);
    }
    return exported;
  }

  #resolve(symbol: Named): Named {
    return symbol.flags & SymbolFlags.Alias ? this.checker.getAliasedSymbol(symbol) : symbol;
  }

  [Symbol.dispose](): void {
    this.#api.close();
    rmSync(this.#folder, { recursive: true });
  }
}
