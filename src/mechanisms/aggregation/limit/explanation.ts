/** Reads the rates of a limit, and the keys that are at their limit, from its entries. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { plural } from "../../../base/plural.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Explanation, explanationOf, joinFacts } from "../../kit/methods/explanation.ts";
import { type Listed, listItems, type ListOptions } from "../../kit/object/list.ts";
import { decodeKeyPart } from "../../kit/values/name.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { formatRate } from "../../kit/values/rate.ts";
import * as is from "../../kit/records/schema.ts";
import { backendTime } from "../../suppression/once/inspect.ts";
import { RULES } from "./algorithms.ts";
import { DAY_MS, edgesOfEnds, type LimitedRate, MONTH_MS } from "./calendar.ts";
import { parseEntry } from "./entry.ts";
import { CLOCK_SKEW_MS_MAX } from "./procedures.ts";
import type { Algorithm } from "./rules.ts";

/** The options with which a key was last counted. */
export interface LimitRate {
  readonly rate: LimitedRate;
  /** Absent if it is the default. */
  readonly burst?: number | undefined;
  readonly algorithm: Algorithm;
  /** True for the rate of `within`, and for a group of keys that it counts. */
  readonly isGroup: boolean;
}

export interface LimitKey extends LimitRate {
  /** The parts of the key. A long key is shortened. */
  readonly key: readonly string[];
  /** "limited": a call would be refused now, by this rate or by a block. */
  readonly state: "limited" | "free";
  readonly remaining: number;
  /** When a limited key admits its next call. */
  readonly retryAt?: Date | undefined;
}

export interface LimitExplanation extends Explanation<"limit"> {
  /** The number of keys with recorded usage. */
  readonly keys: number;
  /** Up to 20 of the rates in use. */
  readonly rates: readonly LimitRate[];
  /** Up to 20 of the keys that are at their limit. Those that must wait longest come first. */
  readonly limited: readonly LimitKey[];
  /** False if further keys may be at their limit. `list` finds them all. */
  readonly isComplete: boolean;
}

export const ALGORITHMS = Object.keys(RULES) as Algorithm[];
const SHOWN = 20;
/** An entry can reach 32 kB, so the page size adapts to the sizes of the entries already read. */
const PAGE = { first: 16, most: 512, bytes: 128 << 10 };
/** `explain` stops when it has read this much. */
const EXPLAINED = { keys: 1_000, bytes: 256 << 10 };

export function listKeys(
  on: PrimitiveObject,
  options: ListOptions<LimitKey["state"]> = {},
): AsyncGenerator<Listed<LimitKey>, void> {
  const paging = { limit: PAGE.first, isSnapshot: false };
  const read = async (kvs: readonly KeyValue[], call: CallOptions) => {
    const now = await backendTime(on, call);
    paging.limit = nextPageSize(kvs);
    return kvs.map((kv) => keyOf(on, kv, now));
  };
  return listItems(on, options, { states: ["limited", "free"], part: "", paging, read });
}

export async function explainLimit(
  on: PrimitiveObject,
  call: CallOptions = {},
): Promise<LimitExplanation> {
  const keys = await on.count(on.key("a"), on.key("{"), call);
  // The entries of `within` begin with a capital letter.
  const [now, ...samples] = await Promise.all([
    backendTime(on, call),
    sample(on, "a", "{", call),
    sample(on, "A", "[", call),
  ]);
  const found = samples.flatMap(({ kvs }) => kvs.flatMap((kv) => keyOf(on, kv, now) ?? []));
  const byText = new Map(
    found.map(({ key: _key, state: _state, remaining: _left, retryAt: _at, ...rate }) => [
      JSON.stringify(rate),
      rate,
    ]),
  );
  const rates = [...byText.values()].slice(0, SHOWN);
  const limited = found
    .filter(({ retryAt }) => retryAt)
    .sort((a, b) => Number(b.retryAt) - Number(a.retryAt));
  const isPartial = samples.some(({ more }) => more);
  const summary = joinFacts(
    ...rates.slice(0, 3).map(({ rate, isGroup }) => (isGroup ? `within ${rate}` : rate)),
    `${plural(keys, "key")} in use`,
    isPartial
      ? `${limited.length} of the first ${found.length} at the limit`
      : limited.length > 0 && `${limited.length} at the limit`,
  );
  const isComplete = !isPartial && limited.length <= SHOWN;
  return {
    ...explanationOf("limit", on, summary),
    keys,
    rates,
    limited: limited.slice(0, SHOWN),
    isComplete,
  };
}

async function sample(on: PrimitiveObject, from: string, to: string, call: CallOptions) {
  const kvs: KeyValue[] = [];
  const range = { kind: "range", end: on.withNamespace(on.key(to)), skipCount: true } as const;
  for (let limit = PAGE.first; ; limit = Math.min(nextPageSize(kvs), EXPLAINED.keys - kvs.length)) {
    const key = `${kvs.at(-1)?.key ?? on.withNamespace(on.key(from))}\0` as Bytes;
    const { more, ...page } = await on.call({ ...range, key, limit }, call);
    if (kvs.push(...page.kvs) >= EXPLAINED.keys || bytesOf(kvs) >= EXPLAINED.bytes || !more)
      return { kvs, more };
  }
}

function bytesOf(kvs: readonly KeyValue[]): number {
  return kvs.reduce((sum, { value }) => sum + value.length, 1);
}

function nextPageSize(kvs: readonly KeyValue[]): number {
  return Math.min(PAGE.most, Math.ceil((PAGE.bytes * kvs.length) / bytesOf(kvs)) || 1);
}

/** Describes a stored key. Returns undefined unless it is a valid entry. */
function keyOf(on: PrimitiveObject, kv: KeyValue, time: number): LimitKey | undefined {
  const rest = text(kv.key.slice(on.withNamespace(on.prefix).length) as Bytes);
  const [, letter = "?", seconds, path = ""] = /^(\w)([1-9]\d{0,7})\/(.*)$/s.exec(rest) ?? [];
  const algorithm = ALGORITHMS.find((each) => each.endsWith(letter.toLowerCase()));
  const { state = [], blockedUntil = 0, count = 0, burst = 0 } = parseEntry(kv.value) ?? {};
  const now = Math.max(time, state[1] ?? 0);
  if (
    !algorithm ||
    !is.positive.read(count) ||
    !is.positive.read(burst) ||
    now > time + CLOCK_SKEW_MS_MAX
  )
    return undefined;
  const [rules, periodMs] = [RULES[algorithm], Number(seconds) * 1_000];
  const mayBeCalendar =
    algorithm === "fixed-window" && (periodMs === DAY_MS || periodMs === MONTH_MS);
  const ends = state.filter((_, i) => i >= 2 && i % 2 === 0);
  const edges = mayBeCalendar ? edgesOfEnds(ends, now, periodMs) : undefined;
  const policy = { algorithm, count, burst, periodMs, edges };
  const at = is.instantMs.read(rules.availableAt(state, Math.max(now, blockedUntil), policy, 1));
  if (at === undefined) return undefined;
  return {
    key: path === "" ? [] : path.split("/").map(decodeKeyPart),
    ...(at > now
      ? { state: "limited", remaining: 0, retryAt: dateOf(Math.ceil(at)) }
      : {
          state: "free",
          remaining: Math.max(1, Math.floor(rules.free(state, now, policy) + 1e-6)),
        }),
    rate: periodMs === MONTH_MS ? `${count}/month` : formatRate(count, periodMs),
    ...(burst !== count && { burst }),
    algorithm,
    isGroup: letter < "a",
  };
}
