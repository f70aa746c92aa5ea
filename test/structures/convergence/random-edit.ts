/** Random operations on a text, each with its result as an array of code points gives it. */
import type { TextOperation } from "../../../src/sdk/structures/index.ts";

const WORDS = ["", "a", "bc", "é", "😀", "🚀x", "😀🚀"];

/** The operation is not normalised: it has empty steps, and neighbours of one kind. */
export function randomEdit(
  text: string,
  below: (bound: number) => number,
): [TextOperation, string] {
  const rest = Array.from(text);
  const operation: (number | string)[] = [];
  let result = "";
  for (let steps = 1 + below(6); steps > 0; steps--) {
    const kind = below(3);
    const count = below(
      1 + (kind === 0 || rest.length > 30 ? rest.length : Math.min(rest.length, 2)),
    );
    const word = WORDS[below(WORDS.length)] ?? "";
    const passed = kind === 2 ? word : rest.splice(0, count).join("");
    operation.push([count, 0 - count, word][kind] ?? 0);
    if (kind !== 1) result += passed;
  }
  return [operation, result + rest.join("")];
}
