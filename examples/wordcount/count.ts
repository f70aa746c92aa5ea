/** The user's part: a map and a reduce function. Each output has one `COUNT WORD` line per word. */
import { jumpHash } from "quorate/structures";

type Counts = Map<string, number>;

/** A run of ASCII letters, digits and non-ASCII bytes. */
const WORD = /[A-Za-z0-9\x80-\xff]+/g;

/** Counts the words of one split. Returns one part for each reduce task. */
export function map(text: string, reduces: number): string[] {
  const counts: Counts = new Map();
  for (const [word] of text.matchAll(WORD)) counts.set(word, (counts.get(word) ?? 0) + 1);
  const parts = Array.from({ length: reduces }, () => "");
  for (const [word, count] of counts) parts[jumpHash(word, reduces)] += `${count} ${word}\n`;
  return parts;
}

/** Sums one part of each map output. */
export function reduce(parts: readonly string[]): string {
  const counts: Counts = new Map();
  for (const part of parts)
    for (const [, count, word = ""] of part.matchAll(/(\d+) ([^\n]+)/g))
      counts.set(word, (counts.get(word) ?? 0) + Number(count));
  return Array.from(counts, ([word, count]) => `${count} ${word}\n`).join("");
}
