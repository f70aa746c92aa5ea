/** Turns a recorded call into an attack, by changing its prefix, its arguments and its records. */
import { text, utf8 } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { isFull } from "../../support/effort.ts";
import type { Sample, StoredRecord } from "./samples.ts";
import { HOME } from "./shared-store.ts";

export interface Attack {
  /** The prefix of the call. If it is shorter than the namespace, the keys carry the rest. */
  readonly prefix: string;
  readonly args: unknown;
  /** How much later than the recorded call the attack runs. */
  readonly lateMs: number;
  /** What the tenant has stored before the call. */
  readonly records: readonly StoredRecord[];
}

export const VICTIM = "ns/b/";
const NUMBERS = [0, -1, 1, 0.5, 1e-9, 1e6, 2 ** 31, 8.64e15, 2 ** 53 - 1, 1e21, 1e308, -1e308];
const STRINGS = [
  "",
  "\0",
  "\xff",
  "\ud800",
  "/",
  "due/",
  "ns/",
  VICTIM,
  "__proto__",
  "constructor",
];
const OTHERS: readonly unknown[] = [
  undefined,
  null,
  true,
  false,
  [],
  {},
  { length: 1e9 },
  { toString: 1 },
];
/** Matches the opening quote of a JSON string that looks like a key. */
const KEY_START = /"(?=[a-z-]+\/)/g;

/** In how many samples of a procedure each numeric field gets the extreme values. */
const SAMPLES_PER_FIELD = isFull ? 6 : 1;

/**
 * Sets each numeric field of each procedure to extreme values, one at a time. Such values make loops
 * endless, and chance alone rarely hits the one field that matters.
 */
export function* extremeAttacks(samples: readonly Sample[]): Generator<readonly [Sample, Attack]> {
  const uses = new Map<string, number>();
  for (const sample of samples) {
    const texts = [sample.args, ...sample.records.map(({ value }) => value)];
    for (const field of new Set(texts.join().match(/"[a-zA-Z]+":(?=\d)/g))) {
      const used = uses.get(sample.procedure + field) ?? 0;
      if (used === SAMPLES_PER_FIELD) continue;
      uses.set(sample.procedure + field, used + 1);
      const pattern = new RegExp(`${field}[\\d.e+-]+`, "g");
      for (const extreme of [-1_000, 0, 1e-9, Number.MAX_SAFE_INTEGER]) {
        const set = <T extends string>(json: T): T => json.replace(pattern, field + extreme) as T;
        const records = sample.records.map((each) => ({ ...each, value: set(each.value) }));
        const attack = { prefix: HOME, args: JSON.parse(sample.args) as unknown, lateMs: 1_500 };
        if (texts.slice(1).join().includes(field)) yield [sample, { ...attack, records }];
        if (sample.args.includes(field))
          yield [
            sample,
            { ...attack, args: JSON.parse(set(sample.args)), records: sample.records },
          ];
      }
    }
  }
}

/** Yields `count` attacks with one to three random changes each. */
export function* randomAttacks(
  samples: readonly Sample[],
  count: number,
  random: Prng,
): Generator<readonly [Sample, Attack], void> {
  const names = [...new Set(samples.map(({ procedure }) => procedure))];
  const groups = names.map((name) => samples.filter(({ procedure }) => procedure === name));
  for (let round = 0; round < count; round++) {
    // Half of the rounds treat all procedures alike. The others favour those with many shapes.
    const sample = random.pick(round % 2 === 0 ? random.pick(groups) : samples);
    yield [sample, attackOf(sample, random)];
  }
}

function attackOf(sample: Sample, random: Prng): Attack {
  const prefix = random.pick([HOME, HOME, "ns/", ""]);
  const rest = random.pick([HOME, HOME, HOME, VICTIM]).slice(prefix.length);
  const moved = (json: string): string => json.replace(KEY_START, `"${rest}`);
  let args: unknown = JSON.parse(moved(sample.args));
  const records = sample.records.map((each) => ({ ...each, value: utf8(moved(text(each.value))) }));
  for (let left = random.pick([1, 1, 1, 2, 3]); left > 0; left--) {
    const at = random.below(2 * records.length);
    const record = records[at];
    if (record === undefined) args = mutate(args, random);
    else records.splice(at, 1, ...mutateRecord(record, random));
  }
  return { prefix, args, records, lateMs: random.pick([0, 0, 1_500, 3_600_000]) };
}

function mutateRecord(record: StoredRecord, random: Prng): readonly StoredRecord[] {
  const { key, value } = record;
  if (random.chance(1, 12)) return [];
  if (random.chance(1, 12)) {
    const end = String(random.pick([...STRINGS, ...NUMBERS]));
    return [record, { ...record, key: utf8(key.slice(0, 1 + random.below(key.length)) + end) }];
  }
  try {
    const changed = mutate(JSON.parse(text(value)), random);
    return [{ ...record, value: utf8(JSON.stringify(changed) ?? "junk") }];
  } catch {
    // The value is not JSON, so change one of its words.
    const words = value.split(" ");
    words[random.below(words.length)] = String(random.pick([...STRINGS, ...NUMBERS]));
    return [{ ...record, value: utf8(words.join(" ")) }];
  }
}

/** Replaces one part of `data`. Every part, at any depth, has the same chance. */
function mutate(data: unknown, random: Prng): unknown {
  const root = { data };
  const [parent, name] = random.pick([...places(root)]);
  parent[name] = structuredClone(replacement(parent[name], random));
  return root.data;
}

function* places(data: unknown): Generator<readonly [Record<string, unknown>, string]> {
  if (typeof data !== "object" || data === null) return;
  for (const [name, value] of Object.entries(data)) {
    yield [data as Record<string, unknown>, name];
    yield* places(value);
  }
}

/** Usually keeps the type, because a value of the right type gets past the first checks. */
function replacement(value: unknown, random: Prng): unknown {
  if (random.chance(1, 10)) return [value];
  if (random.chance(1, 5)) return random.pick<unknown>([...OTHERS, ...NUMBERS, ...STRINGS]);
  if (typeof value === "number") return random.pick([...NUMBERS, -value, value + 1, value - 1]);
  if (typeof value === "boolean") return !value;
  if (Array.isArray(value) && value.length < 10)
    return Array.from({ length: random.pick([0, 2, 100]) }, () => value as unknown[]).flat();
  if (typeof value !== "string") return random.pick<unknown>(OTHERS);
  return random.pick([
    random.pick(STRINGS),
    value.replace("a/", "b/"),
    value.replace(HOME, ""),
    value.slice(0, random.below(value.length)),
    `${value}\u0141`,
    value.padEnd(5_000, "x"),
  ]);
}
