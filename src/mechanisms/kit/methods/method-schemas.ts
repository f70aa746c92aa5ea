/** The schemas that the methods of all primitives share. */
import * as z from "zod";
import { DURATION_MS_MAX } from "../../../contract/retry-options.ts";
import { dateOf } from "../values/date-of.ts";
import { date } from "../records/schema.ts";
import { NAME_LENGTH_MAX } from "../values/name.ts";

type Strict<Shape extends z.ZodRawShape> = z.ZodObject<Shape, z.core.$strict>;
type Optional<S extends z.ZodType> = z.ZodOptional<S>;

/** An object that refuses unknown fields, so that a misspelt option is never ignored. */
export function object<Shape extends z.ZodRawShape>(fields: Shape): Strict<Shape> {
  return z.strictObject(fields) as Strict<Shape>;
}

/** A value of the user, such as a payload. Lists shorten it, and `redact` hides its fields. */
export const userValue: z.ZodUnknown = z.unknown().meta({ "x-user-value": true });

/** A `Date`, which is ISO 8601 text in JSON. */
export const instant: z.ZodCodec<z.ZodString, z.ZodDate> = z.codec(
  z
    .string()
    .max(64)
    .refine((text) => date.read(text) !== undefined, `expected ${date.accepts}`)
    .meta({ format: "date-time" }),
  z.date(),
  { decode: (text) => date.read(text) ?? dateOf(0), encode: (at) => at.toISOString() },
);

export const count: z.ZodNumber = z.int().min(0);
export const ifMatch: z.ZodOptional<z.ZodString> = z
  .string()
  .max(256)
  .optional()
  .describe("act only if the item still has this etag, which get and list show");
export const positive: z.ZodNumber = z.int().min(1);
export const durationMs: z.ZodNumber = z.number().min(0).max(Number.MAX_SAFE_INTEGER);
/** Names and ids become parts of keys, which indexes, caches and deadlines repeat. */
export const WORD_LENGTH_MAX = 1_024;
/** Short text that may be empty. */
export const key: z.ZodString = z.string().max(WORD_LENGTH_MAX);
/** Short text that is not empty, such as an id. */
export const word: z.ZodString = key.min(1);
/** The name of an object. */
export const objectName: z.ZodString = z.string().min(1).max(NAME_LENGTH_MAX);
/** Text for people, such as an error or a reason. */
export const text: z.ZodString = z.string().max(65_536);
/** The most items in a list of the input, unless a method says otherwise. */
export const ITEMS_MAX = 1_000;

/** The input field of a method that waits. If it is absent, the method waits without a limit. */
export const waitMs: Optional<z.ZodNumber> = durationMs
  .optional()
  .describe("how long to wait for other processes");

export const slowMs: Optional<z.ZodNumber> = z
  .number()
  .min(1)
  .max(DURATION_MS_MAX)
  .optional()
  .describe("a longer wait is trouble; default 15 minutes");

/** A result with `ok: true`. */
export function ok<Shape extends z.ZodRawShape = Record<never, never>>(
  fields?: Shape,
): Strict<{ ok: z.ZodLiteral<true> } & Shape> {
  return object({ ok: z.literal(true), ...(fields as Shape) });
}

/** A result with `ok: false`. */
export function refused<
  const Reason extends string,
  Shape extends z.ZodRawShape = Record<never, never>,
>(
  reasons: readonly Reason[],
  fields?: Shape,
): Strict<
  { ok: z.ZodLiteral<false>; reason: z.ZodEnum<{ [R in Reason]: R }>; why: z.ZodString } & Shape
> {
  const reason = z.enum(reasons) as unknown as z.ZodEnum<{ [R in Reason]: R }>;
  return object({ ok: z.literal(false), reason, why: z.string(), ...(fields as Shape) });
}

/** The result of a change that returns no data. */
export const accepted: Strict<{ ok: z.ZodLiteral<true>; duplicate: z.ZodBoolean }> = ok({
  duplicate: z.boolean().describe("an earlier call had already made this change"),
});

/** The fields of every holder and waiter. */
export const party: {
  readonly who: z.ZodString;
  readonly sinceMs: Optional<z.ZodNumber>;
  readonly expiresAt: Optional<typeof instant>;
  readonly token: Optional<z.ZodNumber>;
  readonly position: Optional<z.ZodNumber>;
  readonly why: Optional<z.ZodString>;
} = {
  who: z.string(),
  sinceMs: durationMs.optional(),
  expiresAt: instant.optional(),
  token: z.int().optional(),
  position: positive.optional(),
  why: z.string().optional(),
};

/** The fields of an attempt that has ended. */
export const attempt: {
  readonly attempt: z.ZodNumber;
  readonly by: z.ZodString;
  readonly startedAt: typeof instant;
  readonly endedAt: typeof instant;
  readonly error: Optional<z.ZodString>;
  readonly stack: Optional<z.ZodString>;
} = {
  attempt: count,
  by: z.string().describe("the process that ran it"),
  startedAt: instant,
  endedAt: instant,
  error: z.string().optional().describe("absent if the attempt succeeded"),
  stack: z.string().optional(),
};

export const wait = object({ longestMs: durationMs, slowMs: durationMs })
  .optional()
  .describe("the longest current wait, and the threshold above which it is trouble");

export const activity = object({
  addedPerMin: z.number().describe("the mean of about 5 minutes"),
  endedPerMin: z.number(),
  ended: z.array(count).describe("for each of the last 30 minutes, oldest first"),
  etaMs: durationMs.optional().describe("how long the backlog needs to drain, if it shrinks"),
})
  .optional()
  .describe("absent if nothing has happened for 30 minutes");

/** The fields of every explanation. */
export const explanation: {
  readonly kind: z.ZodString;
  readonly name: z.ZodString;
  readonly summary: z.ZodString;
  readonly since: Optional<typeof instant>;
  readonly trouble: Optional<z.ZodString>;
  readonly wait: typeof wait;
  readonly activity: typeof activity;
  readonly holders: z.ZodArray<Strict<typeof party>>;
  readonly waiters: z.ZodArray<Strict<typeof party>>;
} = {
  kind: z.string(),
  name: z.string(),
  summary: z.string().describe("the state in one line"),
  since: instant.optional().describe("when the object entered this state"),
  trouble: z.string().optional().describe("what needs a person; absent if nothing does"),
  wait,
  activity,
  holders: z.array(object(party)),
  waiters: z.array(object(party)),
};
