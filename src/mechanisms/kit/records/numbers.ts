/** Reads stored values that consist of numbers with spaces between them. */

/**
 * Returns the first `countMax` numbers of `text`, or undefined if one of them is missing or not
 * finite. This takes a fraction of the time of `split`, which calls into the engine's runtime.
 */
export function parseNumbers(text: string, countMax: number = Infinity): number[] | undefined {
  const numbers: number[] = [];
  for (let start = 0; start <= text.length && numbers.length < countMax;) {
    const space = text.indexOf(" ", start);
    const end = space < 0 ? text.length : space;
    const number = parseNumber(text, start, end);
    if (!Number.isFinite(number)) return undefined;
    numbers.push(number);
    start = end + 1;
  }
  return numbers;
}

/** A double holds every whole number with this many digits exactly. */
const DIGITS_MAX = 15;
const ZERO = "0".charCodeAt(0);

function parseNumber(text: string, start: number, end: number): number {
  if (start === end) return NaN;
  let whole = 0;
  for (let at = start; at < end; at++) {
    const digit = text.charCodeAt(at) - ZERO;
    if (digit < 0 || digit > 9 || at - start === DIGITS_MAX) return Number(text.slice(start, end));
    whole = whole * 10 + digit;
  }
  return whole;
}
