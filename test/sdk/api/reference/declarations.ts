/**
 * Reads signatures, options and doc comments from the declarations of the built package, with the
 * compiler. It leaves out the members that are marked `@internal`.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Node } from "typescript/ast";
import {
  API,
  NodeBuilderFlags,
  SignatureKind,
  SymbolFlags,
  type Checker,
  type NodeHandle,
  type Signature,
  type Symbol as Named,
  type Type,
  type TypeReference,
} from "typescript/sync";
import { must } from "../../../../src/base/assert.ts";

export interface Field {
  readonly name: string;
  readonly type: string;
  readonly isOptional: boolean;
  readonly isInternal?: boolean;
  readonly doc: string;
}

export interface Member extends Field {
  /** One for each overload. A member that is not a function has none. */
  readonly signatures: readonly string[];
  readonly options: readonly Field[];
  /** What the declarations say about the options as a whole. */
  readonly optionDocs: readonly string[];
  /** The forms of a result that has `ok`. */
  readonly results: readonly string[];
  /** What the declarations of those results say about them and their fields. */
  readonly resultDocs: readonly string[];
  /** Returns the overloads one by one, if each has a comment of its own. */
  overloads(): Member[];
  /** Returns the comment of the type that it returns. */
  returnedDoc(): string;
  /** Returns the members of what it returns. */
  members(): Member[];
  /** Returns the type of the package that `name` means here. */
  typeNamed(name: string): NamedType | undefined;
}

export interface NamedType {
  readonly name: string;
  readonly doc: string;
  /** What an alias stands for. An object type has `members` instead. */
  readonly text: string | undefined;
  readonly members: readonly Member[];
}

const FORMAT = NodeBuilderFlags.NoTruncation | NodeBuilderFlags.UseAliasDefinedOutsideCurrentScope;
const SELF_EVIDENT = new Set(["ok", "why", "duplicate"]);
const known = <T>(value: T | undefined): T => must(value, "the compiler knows it");
const unique = <T>(items: readonly T[]): T[] => [...new Set(items)];
const variantsOf = (type: Type): readonly Type[] => (type.isUnionType() ? type.getTypes() : [type]);

function cached<K, V>(map: Map<K, V>, key: K, compute: () => V): V {
  if (!map.has(key)) map.set(key, compute());
  return map.get(key) as V;
}

function leadingComment(source: string): string {
  const [, comment = ""] = /^\s*\/\*\*([^]*?)\*\//.exec(source) ?? [];
  return comment.replaceAll(/^ *\* ?/gm, "").trim();
}

/** Returns the text of a declaration, with its comment. */
function sourceOf(declaration: NodeHandle | undefined): string {
  const node = declaration?.resolve();
  return node?.getSourceFile().text.slice(node.pos, node.end) ?? "";
}

/** Removes what only the compiler needs from the text of a type. */
function simplify(text: string): string {
  return text
    .replaceAll(/readonly |\$\d+\b|<ArrayBufferLike>|, void, any(?=>)|\bthis\b(?=:)/g, "")
    .replaceAll(/(`\$\{number\}\/[^`]*`( \| (?=`))?)+/g, "Rate")
    .replaceAll(/(?<=\?: [^;]*) \| undefined(?=;)/g, "")
    .replaceAll(/NoInfer<(\w+)>/g, "$1")
    .replaceAll(/(\w+<[\w, ]+>) & \1/g, "$1")
    .replaceAll(/(?<=<Out, |With<)object\b/g, "R") // the results of the earlier steps of a saga
    .replaceAll("ChildJobs<Children, T>", "ChildJob[]")
    .replaceAll(/StepResults<SchemasOf<Signals>, SchemasOf<Results>>/g, "JsonOf<Results>")
    .replaceAll("InputOf<SchemasOf<Signals>[N]>", "Signals[N]")
    .replaceAll(/SchemasOf<(\w+)>| & Declared<[^>]*>/g, "$1")
    .replaceAll(/CheckedBatchHandler<(.*?), Returned, Reason>/g, "(batch: $1[]) => unknown")
    .replace(/ & \(Computed<StepContext<Out, R>, Marked<Mark>>.*/, "")
    .replaceAll("HasPeers", "Mesh")
    .replaceAll("OnCommitment", "Quorate")
    .replaceAll("; }", " }");
}

export class Declarations implements Disposable {
  readonly #folder: string;
  readonly #api: API;
  readonly #checker: Checker;
  readonly #entries: Named;
  /** Each question to the compiler is a call to another process, so the results are kept. */
  readonly #fieldOf = new Map<Named, Field>();
  readonly #propertiesOf = new Map<Type, Named[]>();

  /** `entries` are the entry points to read, such as `mesh` for `quorate/mesh`. */
  constructor(root: string, entries: readonly string[]) {
    // The folder is inside the package, so that imports of `quorate` resolve to the package itself.
    this.#folder = mkdtempSync(join(root, "dist", "reference-"));
    const [config, file] = [join(this.#folder, "tsconfig.json"), join(this.#folder, "entries.ts")];
    const compilerOptions = { strict: true, module: "NodeNext", lib: ["ES2025"], types: [] };
    writeFileSync(config, JSON.stringify({ compilerOptions, files: [file] }));
    writeFileSync(
      file,
      entries.map((each) => `export * as ${each} from "quorate/${each}";`).join(""),
    );
    this.#api = new API({ cwd: this.#folder });
    const project = known(
      this.#api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config),
    );
    this.#checker = project.checker;
    this.#entries = known(
      this.#checker.getSymbolAtLocation(known(project.program.getSourceFile(file))),
    );
  }

  /** Describes a value that an entry point exports. */
  exported(entry: string, name: string): Member {
    const find = (module: Named, wanted: string): Named =>
      this.#resolve(known(this.#checker.getMemberInModuleExports(module, wanted)));
    const symbol = find(find(this.#entries, entry), name);
    const member = this.#member(symbol, []);
    // The comment of a constant belongs to its statement, not to its declaration.
    return { ...member, doc: member.doc || this.#doc(symbol) };
  }

  #resolve(symbol: Named): Named {
    return symbol.flags & SymbolFlags.Alias ? this.#checker.getAliasedSymbol(symbol) : symbol;
  }

  #typeOf(symbol: Named): Type {
    return known(this.#checker.getTypeOfSymbol(symbol));
  }

  #text(type: Type, flags = 0): string {
    return simplify(this.#checker.typeToString(type, undefined, FORMAT | flags));
  }

  #doc(symbol: Named | undefined): string {
    return symbol?.getDocumentationComment(this.#checker).trim() ?? "";
  }

  #isOwn({ declarations, name }: Named): boolean {
    return /\/dist\/package\//.test(declarations[0]?.path ?? "") && !/^(__|#)/.test(name);
  }

  #properties(type: Type): Named[] {
    const isListed = (each: Named): boolean => this.#isOwn(each) && !this.#field(each).isInternal;
    return cached(this.#propertiesOf, type, () =>
      this.#checker.getPropertiesOfType(type).filter(isListed),
    );
  }

  #field(symbol: Named): Field {
    return cached(this.#fieldOf, symbol, () => {
      const source = sourceOf(symbol.declarations[0]);
      const isOptional = (symbol.flags & SymbolFlags.Optional) !== 0 || /^\s*\w+\?:/.test(source);
      const text = this.#text(this.#typeOf(symbol));
      return {
        name: (/^\s*\.\.\./.test(source) ? "..." : "") + simplify(symbol.name),
        type: isOptional ? text.replace(/ \| undefined$/, "").replace(/^\((\(.*)\)$/, "$1") : text,
        isOptional,
        isInternal: leadingComment(source).includes("@internal"),
        doc: source.includes("/**") || symbol.declarations.length > 1 ? this.#doc(symbol) : "",
      };
    });
  }

  /** Returns the fields of alternative object types. A field that one of them lacks is optional. */
  #fields(alternatives: readonly Type[]): Field[] {
    const variants = alternatives
      .flatMap((type) => variantsOf(known(this.#checker.getNonNullableType(type))))
      .map((variant) => this.#properties(variant).map((each) => this.#field(each)));
    const all = variants.flat().filter(({ type }) => type !== "undefined");
    return unique(all.map(({ name }) => name)).map((name) => {
      const same = all.filter((field) => field.name === name);
      const types = unique(same.map(({ type }) => type));
      const isChoice = types.length > 1 && types.every((type) => type.startsWith('"'));
      return {
        name,
        type: isChoice
          ? types.join(" | ")
          : types.includes("boolean")
            ? "boolean"
            : known(types[0]),
        isOptional: same.length < variants.length || same.some(({ isOptional }) => isOptional),
        doc: unique(same.map(({ type, doc }) => (isChoice && doc ? `\`${type}\`: ${doc}` : doc)))
          .join(" ")
          .trim(),
      };
    });
  }

  #awaited(type: Type): Type {
    const isPromise = type.getSymbol()?.name === "Promise";
    return isPromise ? known(this.#checker.getTypeArguments(type as TypeReference)[0]) : type;
  }

  /** Describes a result that is only data. One with methods, such as a hold, keeps its name. */
  #result(variant: Type): { readonly form: string; readonly docs: readonly string[] } {
    const fields = this.#fields([variant]);
    if (fields.some(({ type }) => type.includes("=>")))
      return { form: this.#text(variant), docs: [] };
    const first = ["reason", "ok"];
    const parts = fields
      .toSorted((a, b) => first.indexOf(b.name) - first.indexOf(a.name))
      .map(({ name, type, isOptional }) => `${name}${isOptional ? "?" : ""}: ${type}`);
    const docs = fields.filter(({ name, doc }) => doc !== "" && !SELF_EVIDENT.has(name));
    return {
      form: `{ ${parts.join(", ").replace(/\b(why|duplicate): \w+/g, "$1")} }`,
      docs: docs.map(({ name, doc }) => `\`${name}\`: ${doc}`),
    };
  }

  /** Returns the comment of an alias, and the comments on the members of its union. */
  #aliasDocs(type: Type): string[] {
    const alias = type.getAliasSymbol();
    const comments =
      sourceOf(alias?.declarations[0]).match(/(?<=[|=]\s*)\/\*\*(?:[^*]|\*(?!\/))*\*\//g) ?? [];
    return [this.#doc(alias), ...comments.map(leadingComment)];
  }

  /** `scopes` are the declarations around `symbol`, in which the names of types are looked up. */
  #member(symbol: Named, scopes: readonly Node[], only?: Signature): Member {
    const checker = this.#checker;
    const within = [known(symbol.declarations[0]?.resolve()), ...scopes];
    const overloads = only
      ? [only]
      : checker.getSignaturesOfType(this.#typeOf(symbol), SignatureKind.Call);
    const returned = overloads.map((each) => known(checker.getReturnTypeOfSignature(each)));
    const optionsIn = (parameters: readonly Named[]): Type[] =>
      parameters
        .filter(({ name }) => /^(options|event)$/.test(name))
        .map((each) => this.#typeOf(each));
    const signatures = overloads.map((overload, index) => {
      const parameters = overload.getParameters().map((parameter) => {
        const { name, type, isOptional } = this.#field(parameter);
        const options = this.#fields(optionsIn([parameter]));
        const names = options.map((each) => each.name + (each.isOptional ? "?" : ""));
        return options.length > 0
          ? `{ ${names.join(", ")} }`
          : `${name}${isOptional ? "?" : ""}: ${type}`;
      });
      return `${simplify(symbol.name)}(${parameters.join(", ")}): ${this.#text(known(returned[index]))}`;
    });
    const awaited = returned.map((each) => this.#awaited(each));
    const hasOk = (type: Type): boolean => checker.getPropertyOfType(type, "ok") !== undefined;
    const results = awaited
      .filter(hasOk)
      .flatMap(variantsOf)
      .map((each) => this.#result(each));
    const aliasDocs = awaited.filter(hasOk).flatMap((each) => this.#aliasDocs(each));
    const optionTypes = overloads.flatMap((each) => optionsIn(each.getParameters()));
    const optionObjects = optionTypes.map((each) => known(checker.getNonNullableType(each)));
    // The types of options and results are named in the files that declare those.
    const fieldScopes = (): Node[] =>
      [...optionObjects, ...awaited.filter(hasOk)]
        .flatMap(variantsOf)
        .flatMap((each) => this.#properties(each))
        .map((each) => known(each.declarations[0]?.resolve()));
    return {
      ...this.#field(symbol),
      optionDocs: unique(
        optionObjects.map((each) => this.#doc(each.getAliasSymbol() ?? each.getSymbol())),
      ),
      signatures: unique(signatures),
      options: this.#fields(optionTypes),
      results: unique(results.map(({ form }) => form)).sort(
        (a, b) => +a.includes("ok: false") - +b.includes("ok: false"),
      ),
      resultDocs: unique([...aliasDocs, ...results.flatMap(({ docs }) => docs)]).filter(Boolean),
      overloads: () => {
        const docs = overloads.map((each) => leadingComment(sourceOf(each.declaration)));
        if (overloads.length < 2 || docs.includes("")) return [];
        return overloads.map((each, index) => ({
          ...this.#member(symbol, scopes, each),
          doc: known(docs[index]),
        }));
      },
      returnedDoc: () => this.#doc(awaited.at(-1)?.getSymbol()),
      members: () => {
        const types = overloads.length === 0 ? [this.#typeOf(symbol)] : awaited.toReversed();
        const all = types.flatMap((each) => this.#properties(each));
        const isFirst = (each: Named): boolean =>
          all.find(({ name }) => name === each.name) === each;
        return unique(all.filter(isFirst)).map((each) => this.#member(each, within));
      },
      typeNamed: (name) => this.#typeNamed(name, [...within, ...fieldScopes()]),
    };
  }

  #typeNamed(name: string, scopes: readonly Node[]): NamedType | undefined {
    for (const scope of scopes) {
      const found = this.#checker.resolveName(name, SymbolFlags.Type, scope, true);
      if (found === undefined) continue;
      const symbol = this.#resolve(found);
      if (symbol.flags & SymbolFlags.TypeParameter || !this.#isOwn(symbol)) return undefined;
      const type = this.#checker.getDeclaredTypeOfSymbol(symbol);
      const properties =
        type.isObjectType() || type.isIntersectionType() ? this.#properties(type) : [];
      return {
        name,
        doc: this.#doc(symbol),
        text: properties.length > 0 ? undefined : this.#text(type, NodeBuilderFlags.InTypeAlias),
        members: properties.map((property) => this.#member(property, scopes)),
      };
    }
    return undefined;
  }

  [Symbol.dispose](): void {
    this.#api.close();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
