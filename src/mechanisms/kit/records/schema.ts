/**
 * Schemas for stored records and the arguments of procedures. A schema validates an untrusted
 * value and returns a typed copy.
 */

import { dateOf } from "../values/date-of.ts";

export interface Schema<T> {
  /** Describes the accepted values in messages, such as `a whole number`. */
  readonly accepts: string;
  /** Returns a typed copy of `value`, or undefined if `value` does not match. */
  readonly read: (value: unknown) => T | undefined;
  /** Lists the fields or items of a refused value, so that a message can name the wrong one. */
  readonly parts?: ((value: unknown) => readonly Part[]) | undefined;
  /** True if an object may omit this field. */
  readonly optional?: true | undefined;
}

type Part = readonly [name: string | number, schema: Schema<unknown>, value: unknown];

/** The type of the values that a schema accepts. */
export type Read<S> = S extends Schema<infer T> ? T : never;

type Fields = Readonly<Record<string, Schema<unknown>>>;
type OptionalNames<F extends Fields> = {
  [N in keyof F]: F[N] extends { readonly optional: true } ? N : never;
}[keyof F];

/** The type of an object with these fields. Mapping over `keyof F` keeps their comments. */
export type Shape<F extends Fields> = {
  readonly [N in keyof F as Exclude<N, OptionalNames<F>>]: Read<F[N]>;
} & { readonly [N in keyof F as Extract<N, OptionalNames<F>>]?: Read<F[N]> | undefined };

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

export function between(min: number, max: number): Schema<number> {
  return schema(
    `a number from ${min} to ${max}`,
    (value): value is number => Number.isFinite(value) && isWithin(value as number, min, max),
  );
}

export function integerBetween(min: number, max: number): Schema<number> {
  return schema(
    `a whole number from ${min} to ${max}`,
    (value): value is number => Number.isInteger(value) && isWithin(value as number, min, max),
  );
}

function isWithin(value: number, min: number, max: number): boolean {
  return value >= min && value <= max;
}

export const count: Schema<number> = integerBetween(0, Number.MAX_SAFE_INTEGER);
export const positive: Schema<number> = integerBetween(1, Number.MAX_SAFE_INTEGER);
export const durationMs: Schema<number> = between(0, Number.MAX_SAFE_INTEGER);
/** A time in ms since 1970 that a `Date` can hold. */
export const instantMs: Schema<number> = between(-8.64e15, 8.64e15);

export const shortText: Schema<string> = where(
  text,
  "text of at most 2,000 characters",
  ({ length }) => length <= 2_000,
);

const NOT_A_BYTE = /[\u0100-\uffff]/;
export const bytes: Schema<string> = where(
  text,
  "a byte string",
  (value) => !NOT_A_BYTE.test(value),
);
export const key: Schema<string> = where(
  bytes,
  "a byte string that is not empty",
  (value) => value !== "",
);
/** The prefix of an object's keys. The final `/` keeps its range from covering other objects. */
export const prefix: Schema<string> = where(bytes, "a byte string that ends with /", (value) =>
  value.endsWith("/"),
);
export const leaseId: Schema<string> = where(
  text,
  "a 64-bit number in decimal",
  (value) => /^-?\d{1,19}$/.test(value) && BigInt.asIntN(64, BigInt(value)) === BigInt(value),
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

export function oneOf<const T extends string | number | boolean>(
  ...values: readonly T[]
): Schema<T> {
  const isOne = (value: unknown): value is T => values.includes(value as T);
  return schema(values.join(" or "), isOne);
}

export function list<T>(of: Schema<T>, lengthMax: number = Infinity): Schema<readonly T[]> {
  const fits = (value: unknown): value is unknown[] =>
    Array.isArray(value) && value.length <= lengthMax;
  return {
    accepts: `a list${lengthMax === Infinity ? "" : ` of at most ${lengthMax}`}: each ${of.accepts}`,
    parts: (value) => (fits(value) ? value.map((each, at) => [at, of, each]) : []),
    read: (value) => {
      if (!fits(value)) return undefined;
      const items = value.map((each) => of.read(each));
      return items.includes(undefined) ? undefined : (items as readonly T[]);
    },
  };
}

export function optional<T>(of: Schema<T>): Schema<T> & { readonly optional: true } {
  return { ...of, optional: true };
}

/** Returns a schema for an object with these fields. Unknown fields are dropped. */
export function shape<const F extends Fields>(fields: F): Schema<Shape<F>> {
  const all = Object.entries(fields);
  // Schemas differ in their hidden classes. Copies with one class are faster to read in the loop.
  const readers = all.map(([name, each]) => ({
    name,
    isOptional: each.optional === true,
    read: each.read,
  }));
  return {
    accepts: `{ ${all.map(([name, each]) => `${name}: ${each.accepts}`).join(", ")} }`,
    parts: (value) => (isObject(value) ? all.map(([name, each]) => [name, each, value[name]]) : []),
    read: (value) => {
      if (!isObject(value)) return undefined;
      const read: Record<string, unknown> = {};
      for (const field of readers) {
        const { name } = field;
        const given: unknown = Object.hasOwn(value, name) ? value[name] : undefined;
        if (given === undefined && field.isOptional) continue;
        const built = field.read(given);
        if (built === undefined) return undefined;
        read[name] = built;
      }
      return read as Shape<F>;
    },
  };
}

/** A schema for each field of `T`, including the optional ones. */
export type FieldsOf<T> = {
  readonly [N in keyof Required<T>]: Schema<T[N]> &
    (undefined extends T[N] ? { readonly optional: true } : unknown);
};

/**
 * Like `shape`, for a type that is written out because it is public, recursive or changed in place.
 * The compiler checks that the two have the same fields.
 */
export function struct<T>(fields: NoInfer<FieldsOf<T>>): Schema<T> {
  return shape(fields as Fields) as Schema<unknown> as Schema<T>;
}

/** Returns a schema for a union whose field `tag` names the variant. All variants have `shared`. */
export function variants<
  T extends Record<Tag, string>,
  Tag extends string,
  Shared extends keyof T = never,
>(
  tag: Tag,
  shared: FieldsOf<Pick<T, Shared>>,
  cases: { readonly [V in T as V[Tag]]: FieldsOf<Omit<V, Tag | Shared>> },
): Schema<T> {
  const byTag = new Map<unknown, Schema<unknown>>();
  for (const [name, own] of Object.entries(cases))
    byTag.set(name, shape({ [tag]: text, ...(shared as Fields), ...(own as Fields) }));
  const unknown = shape({ [tag]: oneOf(...Object.keys(cases)) });
  const select = (value: unknown): Schema<unknown> =>
    byTag.get(isObject(value) && value[tag]) ?? unknown;
  return {
    accepts: unknown.accepts,
    parts: (value) => select(value).parts?.(value) ?? [],
    read: (value) => select(value).read(value) as T | undefined,
  };
}

/** Adds a condition to a schema. */
export function where<T>(of: Schema<T>, accepts: string, holds: (value: T) => boolean): Schema<T> {
  return {
    accepts,
    parts: of.parts,
    read: (value) => {
      const read = of.read(value);
      return read !== undefined && holds(read) ? read : undefined;
    },
  };
}

/** Accepts a single value such as a number, or else a list or an object. */
export function either<A, B>(single: Schema<A>, other: Schema<B>): Schema<A | B> {
  return {
    accepts: `${single.accepts}, or ${other.accepts}`,
    parts: other.parts,
    read: (value) => single.read(value) ?? other.read(value),
  };
}

export function tuple<T extends readonly unknown[]>(
  ...items: { [I in keyof T]: Schema<T[I]> }
): Schema<Readonly<T>> {
  const fits = (value: unknown): value is unknown[] =>
    Array.isArray(value) && value.length === items.length;
  return {
    accepts: `[${items.map((each) => each.accepts).join(", ")}]`,
    parts: (value) => (fits(value) ? items.map((each, at) => [at, each, value[at]]) : []),
    read: (value) => {
      if (!fits(value)) return undefined;
      const read: readonly unknown[] = items.map((each, at) => each.read(value[at]));
      return read.includes(undefined) ? undefined : (read as T);
    },
  };
}

/** Accepts an object with any field names and a number in each field. */
export const numbersByName: Schema<Record<string, number>> = schema(
  "an object of numbers",
  (value): value is Record<string, number> =>
    isObject(value) && Object.values(value).every(Number.isFinite),
);

/** Says which field of a refused value is wrong. Omits the value, which may be large or secret. */
export function describeMismatch(of: Schema<unknown>, value: unknown, path: string): string {
  for (const [name, each, given] of of.parts?.(value) ?? []) {
    if (given === undefined && each.optional === true) continue;
    if (each.read(given) === undefined) return describeMismatch(each, given, `${path}.${name}`);
  }
  return `${path} must be ${of.accepts}`;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
