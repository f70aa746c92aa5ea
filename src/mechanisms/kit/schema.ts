/**
 * What values must look like: stored records, arguments and results of methods.
 *
 * A schema reads a value that anybody may have written and builds a fresh one of the right type, or nothing.
 */

import { dateOf } from "./date-of.ts";
import type { Name } from "./name.ts";

export interface Schema<T> {
  /** What is accepted, for messages: `a whole number`. */
  readonly accepts: string;
  /** A fresh value; undefined if `value` does not fit. */
  read(value: unknown): T | undefined;
  /** Whether it may be absent from an object. */
  readonly optional?: true | undefined;
  /** What it stands for, for help. An option of a handle without it is for programs only, and no flag. */
  readonly means?: string | undefined;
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
/** Anything that JSON can carry. */
export const json: Schema<unknown> = schema(
  "JSON data",
  (value): value is unknown => value !== undefined,
);

/** A time of day needs its offset: otherwise the time zone of the machine would decide. */
const ISO_8601 = /^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d))?$/;
export const date: Schema<Date> = {
  accepts: "an instant, as 2026-03-01 (00:00 UTC) or 2026-03-01T02:00+01:00",
  read: (value) => {
    // oxlint-disable-next-line no-restricted-globals -- an instant that is known, not the time
    const ms = typeof value === "string" && ISO_8601.test(value) ? Date.parse(value) : NaN;
    return Number.isNaN(ms) ? undefined : dateOf(ms);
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

/** The name of an object or key: text, or its parts. */
export const name: Schema<Name> = schema(
  "text",
  (value): value is Name => typeof value === "string" || Array.isArray(value),
);

/** A schema with what its value stands for. */
export function means<S extends Schema<unknown>>(what: string, of: S): S {
  return { ...of, means: what };
}

export function optional<T>(of: Schema<T>): Schema<T> & { readonly optional: true } {
  return { ...of, optional: true };
}

/** An object with these fields. Others are left out. */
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
