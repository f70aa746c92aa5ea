/** Lets a handler wait without failing. */
import { invalidValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { fail } from "../../../base/errors.ts";
import * as is from "../records/schema.ts";
import { abridge, errorText } from "../values/error-text.ts";
import { parseWhen, type When } from "../values/when.ts";

export const PAUSE_SCOPES = ["key", "tenant", "queue"] as const;

/** Give `at` or `delayMs`. */
export interface SnoozeOptions extends When {
  /**
   * Until then, no process starts another job with the same ordering key, of the same tenant, or of
   * the same queue, outbox or saga. Those jobs keep their order. If the job has no key or no tenant,
   * only the job itself waits. A consumer always holds back its partition, and no other.
   * Default: only this work waits.
   */
  readonly pause?: "key" | "tenant" | "queue" | undefined;
  /** Says why, for `get` and `explain`. Up to 200 characters are kept. Default: no reason. */
  readonly reason?: string | undefined;
}

/** A snooze as a procedure argument. */
export const snoozeSchema = is.shape({
  atMs: is.optional(is.instantMs),
  delayMs: is.between(0, 1e13),
  pause: is.optional(is.oneOf(...PAUSE_SCOPES)),
  reason: is.optional(is.shortText),
});
export type SnoozeRequest = is.Read<typeof snoozeSchema>;

export const SNOOZE_OPTIONS = { at: true, delayMs: true, pause: true, reason: true } as const;
const REASON_LENGTH_MAX = 200;
/** Holds the request of a `Snooze`. `instanceof` fails across the ESM and CommonJS builds. */
const REQUEST = Symbol.for("quorate.snooze");

/**
 * Throw this from a handler to run its work again later. That uses no attempt, and is no error in
 * logs, traces and counts. The constructor throws INVALID for invalid options.
 */
export class Snooze extends Error {
  override readonly name = "Snooze";

  constructor(options: SnoozeOptions) {
    requireKnownOptions("Snooze", options, SNOOZE_OPTIONS);
    const request = parseSnooze("Snooze", options);
    super(request.reason ?? "the work is to run again later");
    Object.defineProperty(this, REQUEST, { value: request });
  }
}

/** Throws INVALID for an invalid value. */
export function parseSnooze(object: string, options: SnoozeOptions): SnoozeRequest {
  const { at, delayMs, pause, reason } = options ?? {};
  if (at === undefined && delayMs === undefined)
    throw fail("INVALID", { object, what: "was given no time", remedy: "Give delayMs or at." });
  if (pause !== undefined && !PAUSE_SCOPES.includes(pause))
    throw invalidValue(object, "pause", pause, 'Give "key", "tenant" or "queue".');
  return {
    ...parseWhen(object, options),
    pause,
    reason: reason === undefined ? undefined : abridge(errorText(reason), REASON_LENGTH_MAX),
  };
}

/** Returns undefined unless `thrown` is a `Snooze`. Never throws. */
export function snoozeOf(thrown: unknown): SnoozeRequest | undefined {
  try {
    return snoozeSchema.read((thrown as { readonly [REQUEST]?: unknown } | undefined)?.[REQUEST]);
  } catch {
    return undefined;
  }
}

/** Returns when a snooze that begins `now` ends, in ms. */
export function snoozeEnd({ atMs, delayMs }: SnoozeRequest, now: number): number {
  return Math.ceil(Math.max(now, atMs ?? now + delayMs));
}
