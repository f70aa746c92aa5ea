/** Saves the steps of a batch from decoding the same small record again and again. */

/** Longer texts are not kept, so they hold no memory, and always count against a budget. */
const LENGTH_MAX = 2_048;

/** Returns `decode` with a cache of its last result. It must be pure, and nobody may change its results. */
export function rememberLast<S extends string, T>(decode: (text: S) => T): (text: S) => T {
  let last: { readonly text: S; readonly result: T } | undefined;
  return (text) => {
    if (text.length > LENGTH_MAX) return decode(text);
    if (last?.text !== text) last = { text, result: decode(text) };
    return last.result;
  };
}
