/** Turns a recorded call into an attack whose arguments and records are valid, but very large. */
import { text, utf8 } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Attack } from "./mutate.ts";
import type { Sample, StoredRecord } from "./samples.ts";
import { HOME } from "./shared-store.ts";

const RECORDS_MAX = 3;
const COPIES = 3_000;

export function largeAttack(sample: Sample, random: Prng): Attack {
  const inflated = (json: string): unknown =>
    inflate(JSON.parse(json), random.pick([30_000, 300_000, 1_000_000]), random);
  const enlarge = (record: StoredRecord): readonly StoredRecord[] => {
    const { key, value } = record;
    if (!random.chance(RECORDS_MAX, sample.records.length + RECORDS_MAX)) return [record];
    if (value.length < 1_000 && random.chance(1, 4))
      return Array.from({ length: COPIES }, (_, at) => ({ ...record, key: vary(key, at) }));
    try {
      return [{ ...record, value: utf8(JSON.stringify(inflated(text(value)))) }];
    } catch {
      return [record];
    }
  };
  return {
    prefix: HOME,
    args: random.chance(1, 2) ? inflated(sample.args) : JSON.parse(sample.args),
    records: sample.records.flatMap(enlarge),
    lateMs: random.pick([0, 1_500, 3_600_000]),
  };
}

/** Lengthens the lists of `data`, and now and then a text or a table, by about `bytes` in all. */
function inflate(data: unknown, bytes: number, random: Prng): unknown {
  if (typeof data === "string") return random.chance(1, 12) ? data.padEnd(bytes / 4, "x") : data;
  if (typeof data !== "object" || data === null) return data;
  const isList = Array.isArray(data);
  let entries = Object.entries(data as Record<string, unknown>);
  if (entries.length > 0 && random.chance(isList ? 8 : 1, 12)) {
    const [name, item] = random.pick(entries);
    const length = Math.min(
      random.pick([250, 1_000, Infinity, Infinity]),
      bytes / (JSON.stringify(item).length + 12),
    );
    const differ = random.chance(3, 4);
    entries = entries.concat(
      Array.from({ length }, (_, at) => [vary(name, at + 1), differ ? vary(item, at + 1) : item]),
    );
  } else {
    const parts = Math.max(1, entries.filter(([, each]) => typeof each === "object").length);
    entries = entries.map(([name, each]) => [name, inflate(each, bytes / parts, random)]);
  }
  return isList ? entries.map(([, each]) => each) : Object.fromEntries(entries);
}

/** Fields that select a variant or an object. A copy stays valid only if they stay. */
const FIXED = /^(do|is|kind|state|prefix|lease|mode)$/;

/** Returns the copy number `at` of a value, with other names and numbers. */
function vary<T>(value: T, at: number): T {
  if (at === 0 || value === null) return value;
  if (typeof value === "string") return (value + at.toString().padStart(5, "0")) as T;
  if (typeof value === "number") return (value + at) as T;
  if (Array.isArray(value)) return value.map((each: unknown) => vary(each, at)) as T;
  if (typeof value !== "object") return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, each]) => [name, FIXED.test(name) ? each : vary(each, at)]),
  ) as T;
}
