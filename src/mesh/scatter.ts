/**
 * Scatter-gather: runs several parts at once, and collects what arrives before a deadline. Each part
 * is one call of a policy, which provides the deadline, the hedges, the retries and their budget.
 *
 * Invariants:
 * - I1 Each part is in exactly one of `results` and `missing`.
 * - I2 A further attempt goes to a replica that is not working on the part, if there is one.
 * - I3 When the call returns or throws, the signal of every unfinished attempt has aborted.
 *
 * Source: Dean and Barroso, "The Tail at Scale" (2013).
 */
import { must } from "../base/assert.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { requireCallOptions } from "../contract/call-options.ts";
import { errorText } from "../mechanisms/kit/values/error-text.ts";
import { invalid, requireInteger } from "../structures/arguments.ts";
import type { PolicyAttempt } from "../structures/resilience/call.ts";
import type { Policy } from "../structures/resilience/policy.ts";

/** Computes one part. It should stop when `signal` aborts. */
export type ScatterReplica<T> = (attempt: PolicyAttempt) => T | PromiseLike<T>;

/** One function, or the replicas that can each compute the part, in order of preference. */
export type ScatterPart<T> = ScatterReplica<T> | readonly ScatterReplica<T>[];

export interface ScatterOptions {
  /**
   * The deadline. Parts that have not finished by then are missing, with a TIMEOUT error. Default:
   * the timeout of `policy`, or 10,000.
   */
  readonly timeoutMs?: number | undefined;
  /** Returns as soon as this many parts have succeeded, and cancels the rest. Default: all parts. */
  readonly quorum?: number | undefined;
  /** Runs each part. Its hedges and retries go to the part's next replica. Default: neither. */
  readonly policy?: Policy | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** What a scatter has collected. Both lists are in the order of the parts. */
export interface GatheredParts<Part, T> {
  readonly results: readonly { readonly part: Part; readonly value: T }[];
  /** `error` is what the part's last attempt threw, or an error of the policy, such as TIMEOUT. */
  readonly missing: readonly { readonly part: Part; readonly error: unknown }[];
}

type Completeness =
  | { readonly ok: true }
  | { readonly ok: false; readonly reason: "incomplete"; readonly why: string };

/** `ok` is true if all parts have succeeded, or `quorum` of them. */
export type Gathered<Part, T> = GatheredParts<Part, T> & Completeness;

/** What a scatter of parts with different types has collected. `part` tells the type of `value`. */
export type GatheredByKey<Given> = Completeness & {
  readonly results: readonly {
    [Key in keyof Given]-?: {
      readonly part: `${Key & (string | number)}`;
      readonly value: Given[Key] extends ScatterPart<infer T> ? Awaited<T> : never;
    };
  }[keyof Given][];
  readonly missing: GatheredParts<`${keyof Given & (string | number)}`, never>["missing"];
};

type Parts<Part, T> = readonly (readonly [Part, ScatterPart<T>])[];
type Outcome<Part, T> = GatheredParts<Part, T>["results" | "missing"][number];

/** `why` names this many parts. */
const NAMED_MAX = 10;

/** Returns the parts of an array by index, or of an object by key. Throws INVALID. */
export function partsOf<T>(
  given: readonly ScatterPart<T>[] | Readonly<Record<string, ScatterPart<T>>>,
): Parts<number | string, T> {
  if (Array.isArray(given)) return [...given.entries()];
  // A Map or a promise has no entries of its own, and would give a complete, empty result.
  if (Object.prototype.toString.call(given) === "[object Object]") return Object.entries(given);
  throw invalid("scatter", "parts", given, "an array or a plain object");
}

export async function gather<Part extends number | string, T>(
  object: string,
  parts: Parts<Part, T>,
  options: ScatterOptions | undefined,
  defaultPolicy: () => Policy,
): Promise<Gathered<Part, T>> {
  requireCallOptions(object, options, { quorum: true, policy: true });
  const { timeoutMs, signal, policy = defaultPolicy(), quorum = parts.length } = options ?? {};
  if (options?.quorum !== undefined) requireInteger(object, "quorum", quorum, 1);
  if (typeof policy?.run !== "function")
    throw invalid(object, "policy", policy, "the result of policy() from quorate/structures");
  const checked = parts.map(([part, given]) => [part, replicasOf(object, part, given)] as const);
  throwIfAborted(object, signal, "definite");

  const stop = new AbortController();
  const stopListening = onAbort(signal, () => stop.abort(signal?.reason));
  let succeeded = 0;
  const outcomes = await Promise.all(
    checked.map(async ([part, replicas]): Promise<Outcome<Part, T>> => {
      try {
        if (replicas.length === 0) throw noReplica(`${object}, part ${part}`);
        const value = await policy.run(inRotation(replicas), { timeoutMs, signal: stop.signal });
        if (++succeeded === quorum && quorum < parts.length) stop.abort(notNeeded(object));
        return { part, value };
      } catch (error) {
        return { part, error };
      }
    }),
  );
  stopListening();
  throwIfAborted(object, signal, "indefinite");

  const results = outcomes.filter((each) => "value" in each);
  const missing = outcomes.filter((each) => "error" in each);
  if (results.length >= quorum) return { ok: true, results, missing };
  const needed = options?.quorum === undefined ? "" : `, but the quorum is ${quorum}`;
  const why = `${results.length} of ${parts.length} parts succeeded${needed}${describe(missing)}`;
  return { ok: false, reason: "incomplete", why, results, missing };
}

/** Returns a function that sends each attempt to the next idle replica. */
function inRotation<T>(replicas: readonly ScatterReplica<T>[]): ScatterReplica<T> {
  /** The replica that has waited longest for an attempt comes first. */
  const line = replicas.map((call) => ({ call, running: 0 }));
  let untried = replicas.length;
  return async (attempt) => {
    for (;;) {
      const idle = line.findIndex(({ running }) => running === 0);
      const replica = must(line.splice(Math.max(0, idle), 1)[0], "a replica");
      line.push(replica);
      untried--;
      replica.running++;
      try {
        return await replica.call.call(undefined, attempt);
      } catch (error) {
        if (untried <= 0 || !wasNotReached(error) || attempt.signal.aborted) throw error;
      } finally {
        replica.running--;
      }
    }
  };
}

/** Such a replica has done no work, so asking the next one is safe and needs no budget. */
function wasNotReached(error: unknown): boolean {
  return QuorateError.is(error) && error.outcome === "definite" && error.retry !== "never";
}

function replicasOf<T>(
  object: string,
  part: number | string,
  given: ScatterPart<T>,
): readonly ScatterReplica<T>[] {
  const replicas = Array.isArray(given) ? [...given] : [given];
  if (replicas.every((each) => typeof each === "function")) return replicas;
  const accepted =
    "a function, such as ({ signal }) => fetch(url, { signal }), or an array of them";
  throw invalid(object, `part ${part}`, given, accepted);
}

function describe(missing: GatheredParts<number | string, unknown>["missing"]): string {
  const [first] = missing;
  if (first === undefined) return "";
  const names = missing.slice(0, NAMED_MAX).map(({ part }) => part);
  const more = missing.length > NAMED_MAX ? ` and ${missing.length - NAMED_MAX} more` : "";
  const { part, error } = first;
  const cause = QuorateError.is(error) ? `${error.code}: ${error.failure.what}` : errorText(error);
  return `; missing: ${names.join(", ")}${more}; ${part} failed with ${cause}`;
}

function throwIfAborted(
  object: string,
  signal: AbortSignal | undefined,
  outcome: "definite" | "indefinite",
): void {
  if (signal?.aborted !== true) return;
  const remedy = "See the error's cause for the abort reason.";
  throw fail("ABORTED", { object, what: "the call was aborted", outcome, remedy }, signal.reason);
}

function noReplica(object: string): QuorateError {
  const remedy = "Start a member that has this part.";
  return fail("UNAVAILABLE", { object, what: "has no replica", outcome: "definite", remedy });
}

function notNeeded(object: string): QuorateError {
  return fail("ABORTED", { object, what: "the quorum was reached", remedy: "Stop this attempt." });
}
