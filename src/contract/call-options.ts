/** Validates the common call options at run time, because JavaScript callers can pass anything. */
import { fail, type QuorateError } from "../base/errors.ts";
import type { CallOptions } from "./keyspace.ts";

/** Options of a call that may wait for other processes. */
interface WaitingOptions extends CallOptions {
  readonly waitMs?: number | undefined;
}

/** An object with one key for each option of `O`. A missing key is a compile error. */
export type OptionNames<O> = Readonly<Record<keyof O, unknown>>;

/**
 * Validates an options object. Every method that takes options calls this first, to catch
 * misspelled names. Throws INVALID in these cases:
 * - `options` is not an object.
 * - It has a key that is not in `names`.
 * - Its `signal`, `timeoutMs` or `waitMs` is invalid.
 */
export function requireKnownOptions<O>(object: string, options: O, names: OptionNames<O>): void {
  requireOptions(object, options, names, {});
}

const CALL_OPTIONS: OptionNames<CallOptions> = { signal: true, timeoutMs: true };

/**
 * Like `requireKnownOptions`, but `options` may be undefined, and `signal` and `timeoutMs` are
 * always allowed.
 */
export function requireCallOptions<O extends CallOptions>(
  object: string,
  options: O | undefined,
  names: OptionNames<Omit<O, keyof CallOptions>>,
): void {
  if (options !== undefined) requireOptions(object, options, names, CALL_OPTIONS);
}

function requireOptions(object: string, options: unknown, names: object, common: object): void {
  const problem =
    options === undefined || Array.isArray(options)
      ? notAnObject(options)
      : findInvalidCallOption(options as object);
  if (problem !== undefined) throw fail("INVALID", { object, ...problem });
  for (const name of Object.keys(options as object)) {
    if (Object.hasOwn(common, name)) continue;
    const value = (options as Readonly<Record<string, unknown>>)[name];
    // Unlike other options, `tx` must not be set to undefined. Otherwise a caller that passed
    // undefined by mistake would silently commit outside its transaction.
    if (value === undefined && name === "tx" && Object.hasOwn(names, name)) {
      const remedy = "Give an open transaction. To run without one, leave tx out.";
      throw fail("INVALID", { object, what: "tx is undefined", remedy });
    }
    if (value === undefined || Object.hasOwn(names, name)) continue;
    const known = Object.keys({ ...common, ...names }).join(", ");
    const remedy = known === "" ? "Leave the options out." : `Use ${known}.`;
    throw fail("INVALID", { object, what: `has no option ${name} here`, remedy });
  }
}

function notAnObject(options: unknown): { readonly what: string; readonly remedy: string } {
  return { what: `was given ${formatValue(options)} as options`, remedy: "Give an object." };
}

/** Throws INVALID unless `work` is a function. The error shows `example`. */
export function requireCallback(
  object: string,
  work: unknown,
  example = "async ({ signal, token }) => { … }",
): void {
  if (typeof work === "function") return;
  const remedy = `Give a function, such as ${example}.`;
  throw fail("INVALID", { object, what: `was given ${formatValue(work)} to run`, remedy });
}

/** Describes the first invalid call option. Returns undefined if all options are valid. */
export function findInvalidCallOption(
  options: WaitingOptions | undefined,
): { readonly what: string; readonly remedy: string } | undefined {
  if (options === undefined) return undefined;
  if (typeof options !== "object" || options === null) return notAnObject(options);
  const { signal, timeoutMs, waitMs } = options;
  if (signal !== undefined && !isAbortSignal(signal))
    return invalidOption(
      "signal",
      signal,
      "Give an AbortSignal, such as the signal of an AbortController.",
    );
  if (timeoutMs !== undefined && !(typeof timeoutMs === "number" && timeoutMs > 0))
    return invalidOption("timeoutMs", timeoutMs, "Give milliseconds above 0, or Infinity.");
  if (waitMs !== undefined && !(typeof waitMs === "number" && waitMs >= 0))
    return invalidOption("waitMs", waitMs, "Give milliseconds, 0 or more, or Infinity.");
  return undefined;
}

function invalidOption(
  name: string,
  value: unknown,
  remedy: string,
): { readonly what: string; readonly remedy: string } {
  return { what: `${name} is ${formatValue(value)}`, remedy };
}

/**
 * Reports whether `value` behaves like an AbortSignal. Avoids `instanceof`, because test runners
 * and polyfills have their own classes.
 */
export function isAbortSignal(value: unknown): value is AbortSignal {
  if (typeof value !== "object" || value === null) return false;
  const { aborted, addEventListener } = value as Partial<AbortSignal>;
  return typeof aborted === "boolean" && typeof addEventListener === "function";
}

/** Returns the INVALID error for an option or argument, such as `keepMs is "1"`. */
export function invalidValue(
  object: string,
  name: string,
  value: unknown,
  remedy: string,
): QuorateError {
  return fail("INVALID", { object, ...invalidOption(name, value, remedy) });
}

/** Formats any value briefly for an error message. */
export function formatValue(value: unknown): string {
  if (typeof value === "string")
    return JSON.stringify(value.length > 1_000 ? `${value.slice(0, 1_000)}…` : value);
  if (typeof value === "function") return "a function";
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return "an array";
  const tag = Object.prototype.toString.call(value);
  return tag === "[object Date]" && Number.isNaN(Number(value)) ? "an invalid Date" : tag;
}
