/**
 * Schemas for stored records, and for the arguments and results of methods. A schema validates an
 * untrusted value and returns a typed copy.
 */

import { dateOf } from "./date-of.ts";
import type { Name } from "./name.ts";

export interface Schema<T> {
  /** Describes the accepted values in messages, such as `a whole number`. */
  readonly accepts: string;
  /** Returns a typed copy of `value`, or undefined if `value` does not match. */
  read(value: unknown): T | undefined;
  /** True if an object may omit this field. */
  readonly optional?: true | undefined;
  /** The help text. A handle option without help text gets no CLI flag. */
  readonly help?: string | undefined;
}

export type Read<S> = S extends Schema<infer T> ? T : never;

type Fields = Readonly<Record<string, Schema<unknown>>>;
type OptionalNames<F extends Fields> = {
  [N in keyof F]: F[N] extends { readonly optional: true } ? N : never;
}[keyof F];

/** The type of an object with these fields. */
export type Shape<F extends Fields> = {
  readonly [N in Exclude<keyof F, OptionalNames<F>>]: Read<F[N]>;
} & { readonly [N in OptionalNames<F>]?: Read<F[N]> | undefined };

function schema<T>(accepts: string, fits: (value: unknown) => value is T): Schema<T> {
  return { accepts, read: (value) => (fits(value) ? value : undefined) };
}

export const text: Schema<string> = schema("text", (value) => typeof value === "string");
export const flag: Schema<boolean> = schema("true or false", (value) => typeof value === "boolean");
export const number: Schema<number> = schema("a number", (value): value is number =>
  Number.isFinite(value),
);
export const integer: Schema<number> = schema("a whole number", (value): value is number =>
  Number.isSafeInteger(value),
);
/** Accepts any JSON value. */
export const json: Schema<unknown> = schema(
  "JSON data",
  (value): value is unknown => value !== undefined,
);

/**
 * A time of day must include its UTC offset. Otherwise the result would depend on the machine's
 * time zone.
 */
const ISO_8601 = /^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d))?$/;
export const date: Schema<Date> = {
  accepts: "an instant, such as 2026-03-01 (00:00 UTC) or 2026-03-01T02:00+01:00",
  read: (value) => {
    if (typeof value !== "string" || !ISO_8601.test(value)) return undefined;
    const day = value.slice(0, 10);
    // oxlint-disable-next-line no-restricted-globals -- this parses a given date and reads no clock
    const [ms, dayMs] = [Date.parse(value), Date.parse(day)];
    if (Number.isNaN(ms) || Number.isNaN(dayMs)) return undefined;
    // The parser moves a day that does not exist, such as 30 February, into the next month.
    return dateOf(dayMs).toISOString().startsWith(day) ? dateOf(ms) : undefined;
  },
};

export function oneOf<const T extends string>(...values: readonly T[]): Schema<T> {
  const isOne = (value: unknown): value is T => values.includes(value as T);
  return schema(values.join(" or "), isOne);
}

export function list<T>(of: Schema<T>): Schema<readonly T[]> {
  return {
    accepts: `a list: each ${of.accepts}`,
    read: (value) => {
      if (!Array.isArray(value)) return undefined;
      const items = value.map((each) => of.read(each));
      return items.includes(undefined) ? undefined : (items as readonly T[]);
    },
  };
}

/** Accepts the name of an object or key, as a string or an array of parts. */
export const name: Schema<Name> = schema(
  "text",
  (value): value is Name => typeof value === "string" || Array.isArray(value),
);

/** Returns a copy of a schema with a help text. */
export function withHelp<S extends Schema<unknown>>(what: string, of: S): S {
  return { ...of, help: what };
}

export function optional<T>(of: Schema<T>): Schema<T> & { readonly optional: true } {
  return { ...of, optional: true };
}

/** Returns a schema for an object with these fields. Unknown fields are dropped. */
export function shape<const F extends Fields>(
  fields: F,
): Schema<Shape<F>> & { readonly fields: F } {
  const all = Object.entries(fields);
  return {
    fields,
    accepts: `{ ${all.map(([name, each]) => `${name}: ${each.accepts}`).join(", ")} }`,
    read: (value) => {
      if (typeof value !== "object" || value === null || Array.isArray(value)) return undefined;
      const read: Record<string, unknown> = {};
      for (const [name, each] of all) {
        const given: unknown = Object.hasOwn(value, name)
          ? (value as Record<string, unknown>)[name]
          : undefined;
        if (given === undefined && each.optional === true) continue;
        const built = each.read(given);
        if (built === undefined) return undefined;
        read[name] = built;
      }
      return read as Shape<F>;
    },
  };
}
