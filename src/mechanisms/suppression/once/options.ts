/** The policy of a `once` handle. */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";

export interface OnceOptions {
  /** How long a result is kept once the work has ended. After that, a duplicate counts as a new call. */
  readonly keepMs: number;
  /**
   * The policy for a key whose work threw, or whose process died during the work.
   * - `rerun`: the next call runs the work again, with the same `effectKey`.
   * - `hold`: calls are refused until you call `resolve`.
   */
  readonly onUnknown: "rerun" | "hold";
  /**
   * The policy for a duplicate call that arrives while the work is running.
   * - `attach` (default): wait for the result.
   * - `reject`: return "in-flight" immediately. A key is also in flight during its `resolve`.
   */
  readonly inFlight?: "attach" | "reject" | undefined;
  /**
   * How long an unresponsive process keeps its claim. `run` renews the claim while the work runs.
   * Default: 10,000.
   */
  readonly claimMs?: number | undefined;
}

/** Shorter than a worker's claim, because the retries of callers must outlast it after a crash. */
export const CLAIM_MS = 10_000;

/** Throws INVALID for a missing or invalid option. */
export function requireOptions(on: PrimitiveObject, options: OnceOptions): void {
  if (options === undefined)
    throw on.invalid(
      "needs keepMs and onUnknown",
      'Set keepMs to how long a key is kept. Set onUnknown to "rerun" or "hold", for work whose process has died.',
    );
  const names = { keepMs: true, onUnknown: true, inFlight: true, claimMs: true };
  requireKnownOptions(on.object, options, names);
  const { keepMs, onUnknown, inFlight, claimMs = CLAIM_MS } = options;
  for (const [name, given] of Object.entries({ keepMs, claimMs }))
    if (!(typeof given === "number" && given > 0 && given <= Number.MAX_SAFE_INTEGER))
      throw on.invalidValue(name, given, "Give a positive number of milliseconds.");
  if (onUnknown !== "rerun" && onUnknown !== "hold") {
    const remedy =
      'Choose what happens if a process dies during the work: "rerun" runs the work again, "hold" waits for resolve().';
    throw on.invalidValue("onUnknown", onUnknown, remedy);
  }
  if (inFlight !== undefined && inFlight !== "attach" && inFlight !== "reject")
    throw on.invalidValue("inFlight", inFlight, 'Give "attach" or "reject".');
}
