/**
 * Definitions of windows jobs. A definition is a plain value. It includes the definitions of the
 * topics that the job publishes to, so that their readers get typed payloads.
 */
import { fail } from "../../../base/errors.ts";
import {
  formatValue,
  type OptionNames,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import { YEAR_MS } from "../../kit/values/arguments.ts";
import { REFUSED_MS } from "../../kit/worker/attempt-history.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import type { Kind } from "../../kit/object/object.ts";
import * as is from "../../kit/records/schema.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { defineTopic, type TopicDefinition } from "../../ordering/topic/definition.ts";
import { withSchemas } from "../../kit/values/typed-values.ts";
import { type Aggregate, type Aggregates, aggregatesOf, combine } from "./aggregates.ts";
import type { Plan } from "./computation.ts";
import type { Form } from "./layout.ts";
import type { LateEvent, Output, WindowResult, WindowsFailure } from "./outputs.ts";
import type { Window } from "./shapes.ts";

export const WINDOWS: Kind & { readonly name: "windows" } = {
  name: "windows",
  itemName: "window",
  requires: { consistency: "linearizable" },
};

export type AggregatesByName<T> = Readonly<Record<string, Aggregate<T, unknown>>>;

/** The value of a window: the result of each aggregate, under its name. */
export type WindowValue<A> = {
  readonly [N in keyof A]: A[N] extends Aggregate<never, infer R> ? R : never;
};

/** `T` is the payload type of the source, and `A` is the type of the named aggregates. */
export interface WindowsOptions<T, A> {
  /** The topic to read. A new job starts at its oldest event. */
  readonly source: TopicDefinition<unknown, T>;
  /** How events are grouped in time. */
  readonly window: Window;
  /** Returns the aggregates by name, such as `({ count }) => ({ clicks: count() })`. */
  readonly aggregate: (aggregates: Aggregates<T>) => A;
  /** Each key has its own windows. At most 256 characters. Default: one key for all events. */
  readonly key?: ((payload: T) => string) | undefined;
  /**
   * Returns when an event happened: ms since 1970, a `Date`, or ISO 8601 text with an offset.
   * Default: when it was published.
   */
  readonly time?: ((payload: T) => number | Date | string) | undefined;
  /**
   * How far events may be out of order within a partition. A window closes this much later.
   * Required with `time`. Default: 1,000 without `time`.
   */
  readonly delayMs?: number | undefined;
  /**
   * A partition that has had no event for this long no longer holds the watermark back. `Infinity`
   * waits for every partition. Default: 60,000 with `time`, and 0 without.
   */
  readonly idleMs?: number | undefined;
  /**
   * What the watermark does while all partitions are idle: wait for the next event, or advance with
   * the clock. Default: `wait` with `time`, and `advance` without.
   */
  readonly whenQuiet?: "wait" | "advance" | undefined;
  /**
   * An event whose time is further ahead of its publishing goes to `failed`. It would otherwise
   * keep a window open until that time. Default: 60,000.
   */
  readonly maxAheadMs?: number | undefined;
  /** What each of the topics `results`, `late` and `failed` keeps. Default: 7 days. */
  readonly retention?:
    | { readonly ageMs?: number | undefined; readonly sizeBytes?: number | undefined }
    | undefined;
}

/** `Value` is the type of a window's value, and `T` is the payload type of the source. */
export interface WindowsDefinition<Value = unknown, T = unknown> {
  readonly kind: "windows";
  readonly name: string;
  readonly options: WindowsOptions<never, unknown>;
  /** The topic `<name>/results`. It has each window once, in the order of their ends. */
  readonly results: TopicDefinition<never, WindowResult<Value>>;
  /** The topic `<name>/late`. */
  readonly late: TopicDefinition<never, LateEvent<T>>;
  /** The topic `<name>/failed`. */
  readonly failed: TopicDefinition<never, WindowsFailure>;
}

const NAMES: OptionNames<WindowsOptions<never, unknown>> = {
  source: true,
  window: true,
  aggregate: true,
  key: true,
  time: true,
  delayMs: true,
  idleMs: true,
  whenQuiet: true,
  maxAheadMs: true,
  retention: true,
};

const WINDOW_FIELDS = new Map([
  ["tumbling", ["sizeMs"]],
  ["hopping", ["sizeMs", "everyMs"]],
  ["sliding", ["sizeMs"]],
  ["session", ["gapMs"]],
]);
/** One event causes at most this many results. */
const OVERLAP_MAX = 10_000;

/** Defines a windows job. Throws INVALID for an invalid name or option. */
export function defineWindows<T, A extends AggregatesByName<T>>(
  name: Name,
  options: WindowsOptions<T, A>,
): WindowsDefinition<WindowValue<A>, T> {
  const named = { kind: "windows", name: nameText(name, "windows") } as const;
  const plain = { ...named, options: options as unknown as WindowsDefinition["options"] };
  parseDefinition(plain);
  const topicOf = <Out>(output: Output, source?: StandardSchema): TopicDefinition<never, Out> => {
    const payload = outputSchema(source) as StandardSchema<never, Out>;
    const { retention } = options;
    return defineTopic(`${named.name}/${output}`, { payload, partitions: 1, retention });
  };
  return {
    ...plain,
    results: topicOf("results"),
    late: topicOf("late", options.source.payload),
    failed: topicOf("failed"),
  };
}

/** Restores the dates of an output, and applies `source` to its copy of a payload. */
function outputSchema(source: StandardSchema | undefined): StandardSchema {
  return {
    "~standard": {
      version: 1,
      vendor: "quorate",
      validate: async (stored) => {
        const value: Record<string, unknown> = { ...(stored as object) };
        for (const name of ["startAt", "endAt", "at", "watermarkAt"])
          if (name in value) value[name] = is.date.read(value[name]);
        return {
          value: "payload" in value ? await withSchemas(value, { payload: source }) : value,
        };
      },
    },
  };
}

export interface ParsedDefinition extends Plan {
  readonly form: Form;
  readonly maxAheadMs: number;
}

/** Applies the defaults, and creates the aggregates. Throws INVALID for an invalid option. */
export function parseDefinition({
  name,
  options,
}: Pick<WindowsDefinition, "name" | "options">): ParsedDefinition {
  const object = `windows ${name}`;
  const invalid = (what: string, given: unknown, remedy: string): Error =>
    fail("INVALID", { object, what: `${what} is ${formatValue(given)}`, remedy });
  const requireMs = (what: string, given: unknown, min: number): void => {
    if (is.integerBetween(min, YEAR_MS).read(given) !== undefined) return;
    throw invalid(what, given, `Give whole milliseconds, from ${min} to a year.`);
  };
  requireKnownOptions(object, options, NAMES);
  const { source, window, key, time, retention = {}, maxAheadMs = 60_000 } = options;
  if (source?.kind !== "topic") throw invalid("source", source, "Give a result of define.topic.");
  requireKnownOptions(`${object}, retention`, retention, { ageMs: true, sizeBytes: true });

  const fields = WINDOW_FIELDS.get(window?.type);
  if (fields === undefined)
    throw invalid("window.type", window?.type, `Use ${[...WINDOW_FIELDS.keys()].join(", ")}.`);
  const sizes: Readonly<Record<string, unknown>> = window;
  const known = Object.fromEntries(["type", ...fields].map((field) => [field, true]));
  requireKnownOptions(`${object}, window`, sizes, known);
  for (const field of fields) requireMs(`window.${field}`, sizes[field], 1);
  const overlap = window.type === "hopping" ? window.sizeMs / window.everyMs : 1;
  if (overlap < 1 || overlap > OVERLAP_MAX)
    throw invalid("window.everyMs", sizes["everyMs"], "Give from sizeMs / 10,000 to sizeMs.");

  for (const [what, given] of Object.entries({ key, time, aggregate: options.aggregate ?? null }))
    if (given !== undefined && typeof given !== "function")
      throw invalid(what, options[what as "key"], "Give a function.");
  const hasTime = time !== undefined;
  const { delayMs = hasTime ? undefined : 1_000, idleMs = hasTime ? 60_000 : 0 } = options;
  const { whenQuiet = hasTime ? "wait" : "advance" } = options;
  if (delayMs === undefined)
    throw invalid("delayMs", delayMs, "With time, say how far events may be out of order.");
  requireMs("delayMs", delayMs, 0);
  if (idleMs !== Infinity) requireMs("idleMs", idleMs, 0);
  if (maxAheadMs !== Infinity) requireMs("maxAheadMs", maxAheadMs, 0);
  if (whenQuiet !== "wait" && (whenQuiet !== "advance" || idleMs === Infinity))
    throw invalid("whenQuiet", whenQuiet, 'Use "wait", or "advance" with a finite idleMs.');

  const named = (options.aggregate(aggregatesOf()) ?? {}) as AggregatesByName<never>;
  const names = Object.keys(named).toSorted();
  const parts = names.map((each) => named[each] as Aggregate<never, unknown>);
  if (parts.length === 0 || parts.some((part) => typeof part?.merge !== "function"))
    throw invalid("the result of aggregate", named, "Return an object, as in { clicks: count() }.");
  const aggregates = parts.map((part, at) => `${names[at]}: ${part.name}`).join(", ");
  return {
    window,
    names,
    aggregate: combine(parts),
    policy: { delayMs, idleMs: idleMs === Infinity ? undefined : idleMs, whenQuiet },
    maxAheadMs,
    schemaWaitMs: source.schemaWaitMs ?? REFUSED_MS,
    form: { source: source.name, window, aggregates, hasKey: key !== undefined, hasTime },
  };
}
