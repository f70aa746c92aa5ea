/**
 * Parsers for durations, sizes, URL lists and member lists. They throw `ParseError` for invalid
 * input.
 */
import type { InitialMember } from "../server/cluster/membership.ts";

/** Thrown for an invalid value. The message describes the expected value. */
export class ParseError extends Error {}

const URL_FORM = /^https?:\/\/(\[[0-9a-fA-F:.]+\]|[^:/\s]+):\d{1,5}\/?$/;

/** The length of each unit in seconds. */
const UNIT_SECONDS: Readonly<Record<string, number>> = {
  s: 1,
  "": 1,
  m: 60,
  min: 60,
  h: 3600,
  d: 86_400,
};

/** Parses `90s`, `10m`, `2h`, `1d` or a plain number into seconds. */
export function parseDuration(value: unknown): number {
  return parseWithUnit(value, UNIT_SECONDS, "a duration such as 90s, 10m or 2h");
}

/** Parses an integer with a unit suffix and multiplies it by that unit. */
export function parseWithUnit(
  value: unknown,
  units: Readonly<Record<string, number>>,
  expected: string,
): number {
  const given = typeof value === "string" || typeof value === "number" ? String(value) : "";
  const match = /^(\d+)\s*([a-z]*)$/i.exec(given);
  const unit = units[(match?.[2] ?? "?").toLowerCase()];
  const number = Number(match?.[1]) * (unit ?? Number.NaN);
  if (Number.isSafeInteger(number)) return number;
  throw new ParseError(expected);
}

/** Parses URLs from a comma-separated string or an array. */
export function parseUrls(value: unknown): readonly string[] {
  const all: unknown[] =
    typeof value === "string" ? value.split(",") : Array.isArray(value) ? value : [];
  const read = all.map((each) => (typeof each === "string" ? each.replace(/\/$/, "") : ""));
  if (read.length > 0 && read.every((each) => URL_FORM.test(each))) return read;
  throw new ParseError("a list of URLs such as http://10.0.0.1:2379,http://10.0.0.2:2379");
}

/** Parses `name=url,name=url`. Repeating a name gives that member several URLs. */
export function parseInitialCluster(value: unknown): readonly InitialMember[] {
  const members = new Map<string, string[]>();
  const expected = "a list of members such as m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380";
  for (const each of typeof value === "string" ? value.split(",") : []) {
    const [, name = "", url = ""] = /^([^=\s]+)=(\S+)$/.exec(each) ?? [];
    if (!URL_FORM.test(url)) throw new ParseError(expected);
    members.set(name, [...(members.get(name) ?? []), url.replace(/\/$/, "")]);
  }
  if (members.size === 0) throw new ParseError(expected);
  return [...members].map(([name, peerUrls]) => ({ name, peerUrls }));
}
