/**
 * Describes the methods of a primitive as data. The HTTP protocol, its OpenAPI document, the CLI,
 * the console and the reference are made from these descriptions. The SDK does not load them.
 *
 * Invariants:
 * - I1 The input type of a schema is its JSON form. Its output type is the form in TypeScript.
 * - I2 The compiler checks each `call` against the handle and against both schemas.
 * - I3 A method keeps nothing in its process after it has returned.
 */
import * as z from "zod";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { BulkOptions } from "../object/bulk.ts";
import type { Descriptor } from "./descriptor.ts";
import type { Explanation } from "./explanation.ts";
import { accepted, count, durationMs, instant, object, ok, refused } from "./method-schemas.ts";
import type { Refused } from "../object/object.ts";
import type { PeriodStats, StatsOptions } from "../records/stats.ts";

/** The object that a method is called on. Pass it to a primitive as its connection. */
export interface Target extends OnCommitment {
  readonly name: string;
  /** Pass these on to the handle. `signal` aborts when the caller has gone. */
  readonly options: CallOptions;
  /** True if the caller has a quota. Its background work must then store a bounded amount. */
  readonly isTenant?: boolean | undefined;
  /** Receives the number of items that a bulk method has changed so far. */
  readonly onProgress?: ((count: number) => void) | undefined;
}

/** What a handle may return for a schema's output type `T`. */
export type Returned<T> = unknown extends T
  ? unknown
  : T extends Date | string | number | boolean | null | undefined
    ? T
    : { readonly [K in keyof T]: Returned<T[K]> };

interface Traits<Field extends string> {
  /** A short phrase for the help text and for buttons, such as `add to the value`. */
  readonly summary: string;
  /** The fields that the CLI takes as operands. The others are flags. */
  readonly positional?: readonly Field[] | undefined;
  /** If this first operand is `-` or absent, the CLI calls the method with each line of its input. */
  readonly perLine?: Field | undefined;
  /** The cost in round trips and flushes. Default: 1 round trip, and 1 flush for a write. */
  readonly cost?: string | undefined;
  /** True if the method waits for other processes. Its input then has `waitMs`. */
  readonly waits?: true | undefined;
  /** True if the method cannot be undone. The CLI and the console ask first. */
  readonly destructive?: true | undefined;
  /** True if repeating the same call has no second effect. Every read is idempotent. */
  readonly idempotent?: true | undefined;
  /** True if the method can create the object. The CLI refuses other writes on an unknown name. */
  readonly creates?: true | undefined;
  /**
   * Which storage limit applies to a tenant's call: its `quota`, the `reserve` (twice the quota),
   * or `none`. Default: `quota` with `creates`, `none` with `destructive`, and otherwise `reserve`.
   */
  readonly room?: "quota" | "reserve" | "none" | undefined;
  /** The most that a call stores, if that can be far more than its input and its result. */
  readonly storesBytes?: number | ((input: object) => number) | undefined;
  /** True if the method works page by page and reports to `onProgress`. */
  readonly bulk?: true | undefined;
  /**
   * A read method that shows what this method would change, or `explain`. It gets the input fields
   * that both methods share. The CLI and the console show its result, and ask to confirm.
   */
  readonly preview?: string | undefined;
}

export interface Method extends Traits<string> {
  readonly access: "read" | "write";
  readonly cost: string;
  readonly room: NonNullable<Traits<string>["room"]>;
  /** Never has the fields `name` and `client`, which the protocol adds. */
  readonly input: z.ZodObject;
  /** An object with `ok`, or a union of such objects. */
  readonly result: z.ZodType;
  /** Reports whether the call's record exists. A tenant at its quota may then use the reserve. */
  isStored?(target: Target, input: Readonly<Record<string, unknown>>): Promise<boolean>;
  /** `input` must be an output of the schema `input`. */
  call(target: Target, input: Readonly<Record<string, unknown>>): Promise<{ readonly ok: boolean }>;
}

interface Typed<Input extends z.ZodRawShape, Result extends z.ZodType> extends Traits<
  NoInfer<keyof Input & string>
> {
  readonly input: Input;
  readonly result: Result;
  isStored?(target: Target, input: z.output<z.ZodObject<Input>>): Promise<boolean>;
  call(
    target: Target,
    input: z.output<z.ZodObject<Input>>,
  ): Promise<NoInfer<Returned<z.output<Result>>>>;
}

type ResultSchema = z.ZodType<{ ok: boolean }>;

/** Describes a method that changes nothing. It works for a user who may only read. */
export function read<Input extends z.ZodRawShape, Result extends ResultSchema>(
  method: Typed<Input, Result>,
): Method {
  const { cost = "1 round trip", input } = method;
  return {
    ...method,
    access: "read",
    idempotent: true,
    room: "none",
    cost,
    input: object(input),
  } as Method;
}

/** Describes a method that may change the store. */
export function write<Input extends z.ZodRawShape, Result extends ResultSchema>(
  method: Typed<Input, Result>,
): Method {
  const { cost = "1 round trip, 1 flush", input, creates, destructive } = method;
  const { room = creates ? "quota" : destructive ? "none" : "reserve" } = method;
  return { ...method, access: "write", room, cost, input: object(input) } as Method;
}

interface Deletable {
  delete(options: CallOptions): Promise<{ readonly ok: true } | Refused<"not-found">>;
}

/** Describes `delete`, which removes an object with its data. */
export function deletion(
  summary: string,
  handle: (target: Target) => Deletable,
  traits?: Pick<Traits<never>, "cost" | "preview" | "bulk">,
): Method {
  return write({
    summary,
    ...traits,
    destructive: true,
    input: {},
    result: z.union([ok(), refused(["not-found"])]),
    call: (at) => handle(at).delete(at.options),
  });
}

/** The traits and the result of `delete` for one item that has ended. */
export const itemDeletion = {
  destructive: true,
  preview: "get",
  result: z.union([accepted, refused(["not-found", "open"])]),
} as const;

/** Describes `deleteAll`, which removes the items that have ended. */
export function bulkDeletion(
  summary: string,
  cost: string,
  handle: (target: Target) => { deleteAll(options: BulkOptions): Promise<number> },
): Method {
  return write({
    ...{ summary, cost, bulk: true, destructive: true, preview: "explain" },
    input: {},
    result: ok({ count }),
    call: async (at) => ({
      ok: true,
      count: await handle(at).deleteAll({ onProgress: at.onProgress, ...at.options }),
    }),
  });
}

/** Declares a primitive's `stats` method. Its input is the field `by` plus those in `input`. */
export function statsMethod(
  handle: (target: Target) => { stats(options: StatsOptions): Promise<PeriodStats[]> },
  input: z.ZodRawShape = {},
): Method {
  const by = z.enum(["minute", "hour"]).optional().describe("default: minute");
  const period = object({
    at: instant.describe("the start of the period"),
    ...{ added: count, done: count, failed: count, cancelled: count },
    started: count.describe("the attempts that have begun"),
    waitedMs: durationMs.describe("how long those had waited in all since they were due"),
    attempts: count.describe("the attempts that have ended"),
    workedMs: durationMs.describe("how long those had run in all"),
  });
  return read({
    summary: "show the counts of each minute for 6 hours, or of each hour for 7 days",
    input: { ...input, by },
    result: ok({ periods: z.array(period).describe("oldest first, without the empty ones") }),
    call: async (at, given) => ({
      ok: true,
      periods: await handle(at).stats({ ...given, ...at.options }),
    }),
  });
}

/** A method that yields changes until it ends. Only the CLI has these. */
export interface Stream extends Pick<Traits<string>, "summary" | "positional"> {
  readonly cost: string;
  readonly input: z.ZodObject;
  call(target: Target, input: Readonly<Record<string, unknown>>): AsyncIterable<unknown>;
}

/** Describes a stream, such as `watch` or `follow`. */
export function stream<Input extends z.ZodRawShape>(
  method: Pick<Traits<NoInfer<keyof Input & string>>, "summary" | "positional" | "cost"> & {
    readonly input: Input;
    call(target: Target, input: z.output<z.ZodObject<Input>>): AsyncIterable<unknown>;
  },
): Stream {
  const { cost = "1 round trip, 1 watch", input } = method;
  return { ...method, cost, input: object(input) } as Stream;
}

/** All that a primitive offers outside the SDK. */
export interface Api {
  readonly descriptor: Descriptor;
  /** The schema of the explanation. Absent if another primitive explains the same keys. */
  readonly explanation?: z.ZodType | undefined;
  readonly methods: Readonly<Record<string, Method>>;
  readonly streams?: Readonly<Record<string, Stream>> | undefined;
  /** Summary and cost of each method that only the SDK has, because it needs a session or code. */
  readonly sdkOnly?: Readonly<Record<string, readonly [summary: string, cost: string]>> | undefined;
}

/** Returns `schema`. The compiler checks that it accepts every value of the type `T`. */
export function explains<T extends Explanation>(): <S extends z.ZodType>(
  schema: S & ([T] extends [Returned<z.output<S>>] ? unknown : never),
) => z.ZodType {
  return (schema) => schema;
}
