/**
 * Parses the subset of EDN that operation logs use: nil, numbers, strings, keywords, symbols,
 * vectors, lists, sets and maps. Tags are skipped. Characters, ratios, discarded forms and
 * namespaced maps are not supported.
 *
 * Source: the edn format (edn-format.org).
 */

import { NESTED_MAX, invalidHistory } from "./fields.ts";

/**
 * A parsed value. Keywords and symbols become `{ word }`, and keywords keep their colon. Map keys
 * are strings such as `:type`.
 */
export type Edn =
  | null
  | boolean
  | number
  | string
  | { readonly word: string }
  | { readonly items: readonly Edn[] }
  | { readonly map: ReadonlyMap<string, Edn> };

const SPACE = /[\s,]/;
const ENDS_WORD = /[\s,()[\]{}"]/;
const CLOSING: Readonly<Record<string, string>> = { "(": ")", "[": "]", "{": "}" };

class Reader {
  readonly #text: string;
  readonly #where: string;
  #at = 0;
  #depth = 0;

  constructor(text: string, where: string) {
    this.#text = text;
    this.#where = where;
  }

  /** Parses the next value. Returns undefined if no value starts here. */
  value(): Edn | undefined {
    if (this.#depth > NESTED_MAX)
      throw invalidHistory(this.#where, `is nested more than ${NESTED_MAX} deep`);
    this.#depth++;
    const value = this.#next();
    this.#depth--;
    return value;
  }

  #next(): Edn | undefined {
    this.#skip();
    const first = this.#text[this.#at];
    if (first === undefined) return undefined;
    if (first === '"') return this.#string();
    if (first === "#") return this.#tagged();
    if (first === "{") return this.#map();
    if (first === "[" || first === "(")
      return { items: this.#itemsUntil(CLOSING[first] as string) };
    return ENDS_WORD.test(first) ? undefined : parseAtom(this.#word());
  }

  #skip(): void {
    while (SPACE.test(this.#text[this.#at] ?? "x")) this.#at++;
  }

  #word(): string {
    const from = this.#at;
    while (this.#at < this.#text.length && !ENDS_WORD.test(this.#text[this.#at] as string))
      this.#at++;
    return this.#text.slice(from, this.#at);
  }

  /** Parses a set or a tagged value. */
  #tagged(): Edn | undefined {
    this.#at++;
    if (this.#text[this.#at] === "{") return { items: this.#itemsUntil("}") };
    this.#word();
    return this.value();
  }

  #string(): string | undefined {
    const end = /"(?:[^"\\]|\\.)*"/y;
    end.lastIndex = this.#at;
    const found = end.exec(this.#text)?.[0];
    if (found === undefined) return undefined;
    this.#at += found.length;
    return found
      .slice(1, -1)
      .replaceAll(/\\(.)/g, (_, each: string) =>
        each === "n" ? "\n" : each === "t" ? "\t" : each === "r" ? "\r" : each,
      );
  }

  #itemsUntil(close: string): Edn[] {
    this.#at++;
    const items: Edn[] = [];
    for (;;) {
      this.#skip();
      if (this.#text[this.#at] === close) break;
      const item = this.value();
      if (item === undefined) throw new SyntaxError(`missing ${close}`);
      items.push(item);
    }
    this.#at++;
    return items;
  }

  #map(): Edn {
    const items = this.#itemsUntil("}");
    const map = new Map<string, Edn>();
    for (let at = 0; at + 1 < items.length; at += 2)
      map.set(formatEdn(items[at] as Edn), items[at + 1] as Edn);
    return { map };
  }
}

function parseAtom(word: string): Edn {
  if (word === "nil") return null;
  if (word === "true" || word === "false") return word === "true";
  if (/^[-+]?\d+(\.\d+)?([eE][-+]?\d+)?[NM]?$/.test(word)) return Number(word.replace(/[NM]$/, ""));
  return { word };
}

/**
 * Parses the value at the start of `text`, or returns undefined if there is none. Throws INVALID if
 * the value is nested too deeply. `where` is the location to show in that error.
 */
export function readEdn(text: string, where: string): Edn | undefined {
  try {
    return new Reader(text, where).value();
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Formats a value as text, for use as a register value, key or name. */
export function formatEdn(edn: Edn): string {
  if (edn === null) return "nil";
  if (typeof edn !== "object") return String(edn);
  if ("word" in edn) return edn.word;
  if ("items" in edn) return `[${edn.items.map(formatEdn).join(" ")}]`;
  return `{${[...edn.map].map(([key, value]) => `${key} ${formatEdn(value)}`).join(", ")}}`;
}
