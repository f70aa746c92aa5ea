/**
 * Writes the page of one primitive, and collects the gaps in its sources.
 *
 * - Each method and each option needs a doc comment.
 * - An optional number, or a choice of strings, needs a sentence `Default: …`.
 * - An asynchronous method needs a paragraph that ends with `Cost: …`, or a cost in its `Api`.
 */
import type { ErrorCode } from "../../../../src/base/errors.ts";
import type { Api } from "../../../../src/mechanisms/kit/methods/method.ts";
import { backendSection } from "./backends.ts";
import type { Field, Member, NamedType } from "./declarations.ts";
import type { Facts, Introduction } from "./introductions.ts";
import {
  blocks,
  bullets,
  capital,
  CODE,
  code,
  oneLine,
  prose,
  phrase,
  sentence,
  series,
  table,
} from "./markdown.ts";

export interface Subject extends Introduction {
  readonly name: string;
  readonly facts: Facts;
  readonly api: Api | undefined;
  /** The method or function that returns the handle. */
  readonly factory: Member;
  /** The functions of `Introduction.functions`. */
  readonly others: readonly Member[];
  readonly hasDefinition: boolean;
}

/** The errors of every call to a backend. primitives.md describes them once. */
const COMMON_ERRORS = ["INVALID", "CLOSED", "TIMEOUT", "UNAVAILABLE", "ABORTED", "QUOTA"];
/** The types that primitives.md describes, or that a user only passes on. */
const SHARED_TYPES =
  /^(Name|Listed|JsonOf|StandardSchema|SqlTransaction|Compare|Quorate|FencingToken|CallOptions|Optional|InputOf|Result|Logger|Policy|Mesh|MeshTransport|MeshRegistry|Refused|Accepted|Instant|Delay|Work|ErrorListener|RetryOptions|Wait|Activity|Steps|Promise|AsyncGenerator|AbortSignal|Date|Readonly|Record|\w+(Definition|Handle))$/;
/** The fields of every explanation, which primitives.md describes. */
const EXPLAINED = /^(kind|name|summary|since|trouble|wait|activity|holders|waiters)$/;
/** Matches a type that computes another one. Only the compiler needs its text. */
const COMPUTED = /\bextends\b|\[\w+ in /;
const DEFAULT = /\s*\bDefault:?\s((?:[^.]|\.(?=\S))+)\.(?=\s|$)/;
const COST = /\s*\bCost( (?:per|for|of) [^:.]+)?:\s([^]*?)(?=\n\n|\s+(?:Errors:|Throws )|$)/;
/** The signatures that need a cost. Loops on a mesh do no I/O of their own. */
const DOES_IO = {
  backend: /\): (Promise|Async)/,
  mesh: /\): Promise<(?!void)/,
  structures: undefined,
};
/** A comment on a whole type is worth showing if it names a member, and no type parameter. */
const isNote = (doc: string): boolean => /`[a-z]/.test(doc) && !/`(In|Out|[A-Z])`/.test(doc);

const anchorOf = (name: string): string => `#${name.toLowerCase().replace(".", "")}`;

export class Page {
  readonly gaps: string[] = [];
  readonly text: string;
  readonly #subject: Subject;
  /** The place of each option, and each note on a result, that the page has described. */
  readonly #described = new Map<string, string>();
  /** The texts that may name types, each with the member in whose scope it stands. */
  readonly #mentions: (readonly [string, Member])[] = [];

  /** `results` is the text of docs/reference/backends.md. */
  constructor(subject: Subject, results: string) {
    this.#subject = subject;
    const { name, facts, api, factory, others, guide, see, entry, afterLoss } = subject;
    const isHandle = factory.results.length === 0;
    const methods = [...(isHandle ? this.#ordered(factory.members()) : [factory]), ...others];
    const options = isHandle && factory.signatures.length > 0 && this.#factory();
    const body = blocks(
      options && `## Options\n\n${options}`,
      "## Methods",
      isHandle && isNote(factory.returnedDoc()) && prose(factory.returnedDoc()),
      methods.length > 3 && this.#overview(methods),
      ...methods.map((method) => `### ${method.name}\n\n${this.#method(method)}`),
      this.#types(),
    );
    const withTx = methods.filter((each) => each.options.some((one) => one.name === "tx"));
    // Of the primitives without a descriptor, only `kv` runs on a backend of any consistency.
    const requires =
      api?.descriptor.requires ?? (name === "kv" ? {} : { consistency: "linearizable" });
    const needs = { requires, afterLoss, withTx: withTx.map((each) => each.name) };
    this.text = `${blocks(
      `# ${capital(name.replace("-", " "))}`,
      sentence(facts.summary) +
        (guide === undefined ? "" : ` Start with [the guide](../../guide/${guide}.md).`) +
        (see === undefined ? "" : ` ${see}`) +
        " See also [how to read this page](../primitives.md#how-to-read-a-page).",
      `\`\`\`ts\n${this.#example()}\n\`\`\``,
      `**Guarantee.** ${sentence(facts.guarantee)}`,
      api && `**How it works.** ${sentence(api.descriptor.answers.how)}`,
      api && `**If a process fails.** ${sentence(api.descriptor.answers.failure)}`,
      body,
      this.#errors(body),
      `## What can go wrong\n\n${bullets(facts.failureModes.map(sentence))}`,
      entry === undefined && `## On each backend\n\n${backendSection(results, needs)}`,
      api && `## What is stored\n\n\`\`\`text\n${api.descriptor.layout.join("\n")}\n\`\`\``,
    )}\n`;
  }

  #example(): string {
    const { entry, example, factory } = this.#subject;
    const names = new Set([entry === "mesh" ? entry : factory.name, factory.name]);
    const imported = `import { ${[...names].join(", ")} } from "quorate/${entry}";\n\n`;
    return (entry === undefined ? "" : imported) + example;
  }

  /** Puts first the methods of the example, and last those that only observe. */
  #ordered(members: readonly Member[]): Member[] {
    const { example, api } = this.#subject;
    const first = [
      ...[...example.matchAll(/\.(\w+)\(/g)].map(([, name]) => name),
      ...Object.keys({ ...api?.sdkOnly, ...api?.methods }),
    ];
    const rank = ({ name }: Member): number => {
      if (first.includes(name)) return first.indexOf(name);
      return first.length + 1 + ["explain", "watch"].indexOf(name);
    };
    return members.filter(({ name }) => !/^names?$/.test(name)).sort((a, b) => rank(a) - rank(b));
  }

  #factory(): string {
    const { factory, entry, hasDefinition } = this.#subject;
    const call = `${entry === undefined ? "q." : ""}${factory.name}`;
    const defined =
      hasDefinition &&
      ` To share them, call \`define.${factory.name}(name, options)\`, and pass its result instead.`;
    const before =
      /\((.*)\{/.exec(factory.signatures.find((each) => each.includes("{")) ?? "")?.[1] ?? "";
    const names = [...before.matchAll(/(\w+):/g)].map(
      ([, name]) => `${name === "given" ? "name" : name}, `,
    );
    const form = `${call}(${names.join("")}options)`;
    if (factory.options.length === 0) return "";
    return blocks(
      `These are the options of ${code(form)}.${defined || ""}`,
      entry !== undefined && prose(factory.doc),
      this.#options(factory, "#options"),
    );
  }

  #overview(methods: readonly Member[]): string {
    const { api } = this.#subject;
    const links = methods.map(({ name }) => `[${code(name)}](${anchorOf(name)})`);
    if (api === undefined) return links.join(" · ");
    const rows = methods.map(({ name, doc }, index) => {
      const summary =
        (api.methods[name] ?? api.streams?.[name])?.summary ?? api.sdkOnly?.[name]?.[0];
      const isRemote = name === "explain" ? api.explanation !== undefined : name in api.methods;
      const own = name === "explain" ? "show the state" : phrase(doc);
      return [
        links[index] ?? "",
        prose(summary ?? own),
        isRemote ? "CLI, HTTP" : api.streams?.[name] ? "CLI" : "",
      ];
    });
    return table(["method", "what it does", "also in"], rows);
  }

  #method(method: Member): string {
    const { name, doc, signatures, type } = method;
    const { api, entry } = this.#subject;
    const listed = (api?.methods[name] ?? api?.streams?.[name])?.cost ?? api?.sdkOnly?.[name]?.[1];
    const isPaged = /Listed</.test(type) && /^\d round trips?$/.test(listed ?? "");
    const [, per = "", cost = listed && `${listed}${isPaged ? " per page" : ""}.`] =
      COST.exec(doc) ?? [];
    if (doc === "") this.#gap(name, "has no doc comment");
    if (cost === undefined && DOES_IO[entry ?? "backend"]?.test(signatures.join()))
      this.#gap(name, "has no cost");
    const overloads = method.overloads();
    return blocks(
      ...(overloads.length > 0 ? overloads : [method]).map((each) => this.#call(each)),
      this.#result(overloads.at(-1) ?? method),
      cost !== undefined && `**Cost${per}:** ${oneLine(cost)}`,
    );
  }

  #call(method: Member): string {
    const { name, doc, signatures, results, type } = method;
    const forms = signatures.length === 0 ? [`${name}: ${type}`] : signatures;
    // The name of a result that is spelt out needs no entry of its own.
    const named =
      results.length === 0 ? forms : forms.map((each) => each.replace(/\): [^)]*$/, ""));
    this.#mentions.push([[...named, ...results].join(" "), method]);
    return blocks(
      ...forms.map(code),
      prose(doc.replace(COST, "")),
      this.#options(method, anchorOf(name)),
    );
  }

  #result({ name, results, resultDocs }: Member): string {
    if (!results.some((each) => each.startsWith("{"))) return "";
    const notes = resultDocs.filter((note) => this.#describe(note, name) === undefined).map(prose);
    const isList = (note: string): boolean => /^- /m.test(note);
    // A mapped type only refines another form, and is too hard to read.
    const plain = results.filter((each) => !each.includes(" in keyof "));
    const forms = `**Result:** ${plain.map(code).join(" or ")}.`;
    return blocks(
      [forms, ...notes.filter((note) => !isList(note))].join(" "),
      ...notes.filter(isList),
    );
  }

  /** Records that `what` is described at `place`. Returns the earlier place, if there is one. */
  #describe(what: string, place: string): string | undefined {
    const earlier = this.#described.get(what);
    if (earlier === undefined) this.#described.set(what, place);
    return earlier;
  }

  #options(owner: Member, place: string): string {
    const isCommon = ({ name, doc }: Field): boolean =>
      (name === "signal" && /^(Aborts the call|$)/.test(doc)) ||
      (name === "timeoutMs" && doc.startsWith("How long to wait for the backend"));
    const rows: string[][] = [];
    const repeated = new Map<string, string[]>();
    for (const option of owner.options.filter((each) => !isCommon(each))) {
      const row = this.#option(owner, option);
      const earlier = this.#describe(row.join(), place);
      if (earlier === undefined) rows.push(row);
      else repeated.set(earlier, [...(repeated.get(earlier) ?? []), code(option.name)]);
    }
    const links = [...repeated].map(
      ([anchor, names]) => `For ${series(names)}, see [above](${anchor}).`,
    );
    const notes = owner.optionDocs.filter(
      (note) => isNote(note) && this.#describe(note, place) === undefined,
    );
    return blocks(
      table(["option", "type", "default", "meaning"], rows),
      [...notes.map(oneLine), ...links].join(" "),
    );
  }

  #option(owner: Member, { name, type, isOptional, doc }: Field): string[] {
    // A method's comment may state its own default for an option that it shares with others.
    const own = new RegExp(
      `\`${name}\`\\s(?:\\(default:?\\s([^)]+)\\)|[^.]*?\\bis\\s(\\S+)\\sby\\sdefault)`,
    ).exec(owner.doc);
    const chosen = /`([\w-]+)` \(default\)/.exec(doc)?.[1];
    const stated = own?.[1] ?? own?.[2] ?? DEFAULT.exec(doc)?.[1] ?? (chosen && `\`"${chosen}"\``);
    const isAlternative =
      /\bone of `/.test([doc, ...owner.optionDocs].join()) || owner.signatures.length > 1;
    if (doc === "") this.#gap(`${owner.name}.${name}`, "has no doc comment");
    else if (
      isOptional &&
      stated === undefined &&
      /^(number$|"|RetryOptions)/.test(type) &&
      !isAlternative
    )
      this.#gap(`${owner.name}.${name}`, "has no default");
    this.#mentions.push([type, owner]);
    const fallback = type === "boolean" ? "`false`" : "none";
    return [
      code(name),
      code(type) + (name.endsWith("Ms") ? " (ms)" : ""),
      isOptional
        ? oneLine(stated?.replace(/, unless the method says otherwise/, "") ?? fallback)
        : "required",
      oneLine(doc.replace(DEFAULT, "").replaceAll(/, in ms\b| \(default\)/g, "")).trim(),
    ];
  }

  /** Describes the types that the page names, and those that they name. */
  #types(): string {
    const seen = new Set<string>();
    const entries: string[] = [];
    // The loop also visits the mentions that it adds.
    for (const [text, scope] of this.#mentions)
      for (const [name] of text.matchAll(/(?<!["\w-])[A-Z]\w+/g)) {
        const found = seen.has(name) || SHARED_TYPES.test(name) ? undefined : scope.typeNamed(name);
        seen.add(name);
        if (found === undefined) continue;
        if (COMPUTED.test(found.text ?? "")) {
          if (found.doc !== "") entries.push(`**${name}**. ${oneLine(found.doc)}`);
          continue;
        }
        if (found.text !== undefined) this.#mentions.push([found.text, scope]);
        entries.push(this.#type(found));
      }
    return entries.length === 0 ? "" : blocks("## Types", ...entries);
  }

  #type({ name, doc, text, members }: NamedType): string {
    if (text !== undefined)
      return `**${name}**${text === name ? "" : ` is ${code(text)}`}. ${oneLine(doc)}`.trim();
    const isExplanation = name.endsWith("Explanation");
    const plain: string[] = [];
    const lines: string[] = [];
    const repeated = new Map<string, string[]>();
    for (const member of members) {
      if (isExplanation && EXPLAINED.test(member.name)) continue;
      const { signatures, isOptional, type } = member;
      const form = signatures.join(", ") || `${member.name}${isOptional ? "?" : ""}: ${type}`;
      const earlier = member.doc === "" ? undefined : this.#describe(form + member.doc, name);
      this.#mentions.push([form, member]);
      if (earlier !== undefined)
        repeated.set(earlier, [...(repeated.get(earlier) ?? []), code(member.name)]);
      else if (member.doc === "") plain.push(code(form));
      else lines.push(`${code(form)}: ${oneLine(member.doc)}`);
    }
    const inherited = [...repeated].map(([other, names]) => `${series(names)}, as in ${other}`);
    return blocks(
      isExplanation
        ? `**${name}** has the [common fields](../primitives.md#explanations)${members.every((each) => EXPLAINED.test(each.name)) ? "." : ", and:"}`
        : `**${name}**. ${oneLine(doc)}`.trim(),
      bullets([plain.join(", "), ...lines, ...inherited].filter(Boolean)),
    );
  }

  #errors(body: string): string {
    const hasBackend = this.#subject.entry === undefined;
    const named = new Set(body.match(CODE) as ErrorCode[] | null);
    const links = [...named]
      .filter((each) => !hasBackend || !COMMON_ERRORS.includes(each))
      .map((each) => `[\`${each}\`](../errors.md#${each.toLowerCase()})`);
    if (hasBackend) links.push("the [common errors](../primitives.md#common-errors)");
    return links.length === 0 ? "" : `## Errors\n\nSee ${series(links)}.`;
  }

  #gap(what: string, problem: string): void {
    this.gaps.push(`${this.#subject.name}: ${what} ${problem}`);
  }
}
