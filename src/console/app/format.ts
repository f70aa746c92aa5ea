/** Turns numbers, durations and identifiers into text for people. */

export function formatCount(count: number): string {
  return count.toLocaleString("en-US", { maximumFractionDigits: 1 });
}

/** Such as `1 job` or `1,200 jobs`. */
export function countOf(count: number, noun: string): string {
  return `${formatCount(count)} ${count === 1 ? noun : plural(noun)}`;
}

const IRREGULAR = new Map([
  ["once", "once records"],
  ["rwlock", "read/write locks"],
  ["shards", "shards"],
  ["windows", "windows"],
  ["two-phase", "two\u2010phase commits"], // `words` would replace a plain hyphen.
]);

export function plural(noun: string): string {
  const irregular = IRREGULAR.get(noun);
  if (irregular !== undefined) return irregular;
  return /(x|ch)$/.test(noun) ? `${noun}es` : `${noun.replace(/(?<![aeiou])y$/, "ie")}s`;
}

/** Such as `340 ms`, `4.2 s`, `12 min`, `3 h` or `5 d`. */
export function formatMs(ms: number): string {
  if (ms < 1_000) return `${Math.max(0, Math.round(ms))} ms`;
  const s = ms / 1_000;
  if (s < 10) return `${formatCount(s)} s`;
  if (s < 120) return `${Math.round(s)} s`;
  if (s < 7_200) return `${Math.round(s / 60)} min`;
  return s < 172_800 ? `${Math.round(s / 3_600)} h` : `${Math.round(s / 86_400)} d`;
}

export function formatBytes(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${formatCount(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** The time between two instants of the protocol, in ms. */
export function msBetween(from: string, to: string): number {
  return Date.parse(to) - Date.parse(from);
}

/** Turns `retryAll` into `retry all`, and `needs-attention` into `needs attention`. */
export function words(identifier: string): string {
  return identifier.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`).replaceAll("-", " ");
}

export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Turns `retryAll` into `Retry all`. */
export function label(identifier: string): string {
  return capitalize(words(identifier));
}
