/**
 * Parses and validates the flags of a command.
 *
 * Invariants:
 * - I1 An invalid value throws INVALID and names the flag.
 * - I2 No flag is parsed in two different ways.
 */
import { fail, type QuorateError } from "../base/errors.ts";
import { parseDuration } from "./setting-values.ts";

/** The maximum delay of a Node timer. With a longer delay, the timer would fire immediately. */
export const DELAY_MAX_MS: number = 2 ** 31 - 1;

/** The flags that were passed to a command. */
export class Flags {
  readonly #values: Readonly<Record<string, unknown>>;

  constructor(values: Readonly<Record<string, unknown>>) {
    this.#values = values;
  }

  /** Reports whether the boolean flag is set. */
  on(name: string): boolean {
    return this.#values[camelCase(name)] === true;
  }

  /** Reports whether the flag was given, with or without a value. */
  has(name: string): boolean {
    return this.#values[camelCase(name)] !== undefined;
  }

  text(name: string): string | undefined {
    const value = this.#values[camelCase(name)];
    return typeof value === "string" ? value : undefined;
  }

  /** Parses an integer between `min` and `max`. Throws INVALID. */
  integer(name: string, min = 0, max?: number): number | undefined {
    const value = this.text(name);
    return value === undefined ? undefined : parseInteger(`--${name}`, value, min, max);
  }

  /** Parses a timer delay in ms, up to `DELAY_MAX_MS`. Throws INVALID. */
  delayMs(name: string, min = 0): number | undefined {
    return this.integer(name, min, DELAY_MAX_MS);
  }

  /** Parses a duration such as `10m` into ms, up to `DELAY_MAX_MS`. Throws INVALID. */
  durationMs(name: string): number | undefined {
    const value = this.text(name);
    if (value === undefined) return undefined;
    const ms = parseDurationMs(value);
    if (ms > 0 && ms <= DELAY_MAX_MS) return ms;
    throw invalidValue(`--${name}`, value, "a duration from 1s to 24d, such as 90s, 10m or 2h");
  }

  /** Returns the unparsed values of the named flags. */
  only(names: readonly string[]): Readonly<Record<string, unknown>> {
    return Object.fromEntries(names.map((name) => [name, this.#values[name]]));
  }

  /** Parses a hexadecimal lease id. Throws INVALID. */
  id(name: string): bigint | undefined {
    const value = this.text(name);
    return value === undefined ? undefined : parseId(`--${name}`, value);
  }
}

/** Parses an integer between `min` and `max`. Throws INVALID. */
export function parseInteger(
  object: string,
  value: string,
  min: number,
  max: number = Number.MAX_SAFE_INTEGER,
): number {
  const number = Number(value);
  if (/^\d+$/.test(value) && number >= min && number <= max) return number;
  const isBounded = max < Number.MAX_SAFE_INTEGER;
  const range = isBounded ? `from ${min} to ${max}` : `of at least ${min}`;
  throw invalidValue(object, value, `a whole number ${range}`);
}

/** Parses a hexadecimal 64-bit id. Throws INVALID. */
export function parseId(object: string, value: string): bigint {
  if (/^[0-9a-fA-F]{1,16}$/.test(value)) return BigInt.asIntN(64, BigInt(`0x${value}`));
  throw invalidValue(object, value, "a hexadecimal number of at most 16 digits");
}

/** Returns NaN if `value` is not a duration. */
function parseDurationMs(value: string): number {
  try {
    return parseDuration(value) * 1_000;
  } catch {
    return Number.NaN;
  }
}

function invalidValue(object: string, value: string, expected: string): QuorateError {
  return fail("INVALID", {
    object,
    what: `${JSON.stringify(value)} is not ${expected}`,
    remedy: `Give ${expected}.`,
  });
}

/** Returns the key under which `Flags` finds a flag: `dataDir` for `data-dir`. */
function camelCase(name: string): string {
  return name.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());
}
