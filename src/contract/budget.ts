/**
 * The budget of one request or deadline, for the keys that it scans, the JSON that it parses and
 * the lists that it multiplies. A step stands for about 16 bytes of memory, or 50 ns.
 *
 * Invariants:
 * - I1 The steps depend only on the request and the stored data, never on elapsed time.
 * - I2 Work that exceeded its budget fails, even if it catches the error.
 * - I3 Such work is synchronous, so at most one budget is open. Outside it, `spend` does nothing.
 */
import { fail } from "../base/errors.ts";

export const STEPS_MAX = 3_000_000;
/** What one record may cost, so that a deadline can always read it beside a page of others. */
export const RECORD_STEPS_MAX: number = STEPS_MAX / 3;
/** The cost of visiting a key. */
export const KEY_STEPS = 3;
/** The cost of copying an entry of a range or a list. */
export const COPY_STEPS = 12;
/** Comparing this many bytes costs one step. */
export const STEP_BYTES = 256;
/** What every request costs, however little it does. */
const REQUEST_STEPS = 500;
/** The JSON that is parsed before counting begins. Most requests never reach it. */
const UNCOUNTED_BYTES = 32_768;

let taken = 0;
let limit = Infinity;
let owner = "";
let parsedBytes = 0;

/** Returns the steps of all requests so far. The difference of two readings is a cost. */
export function stepsTaken(): number {
  return taken;
}

export function stepsLeft(): number {
  return limit - taken;
}

/** Runs `work`, and throws TOO_LARGE about `object` once it exceeds `stepsMax`. */
export function withBudget<T>(object: string, work: () => T, stepsMax: number = STEPS_MAX): T {
  taken += REQUEST_STEPS;
  limit = taken + stepsMax;
  owner = object;
  parsedBytes = 0;
  try {
    const result = work();
    spend(0);
    return result;
  } finally {
    taken = Math.min(taken, limit);
    limit = Infinity;
  }
}

export function spend(steps: number): void {
  if (limit === Infinity || (taken += steps) <= limit) return;
  throw fail("TOO_LARGE", {
    object: owner,
    what: "scans or parses more than one request may; it wrote nothing",
    remedy: "Split the work into several requests, or delete the large records that it reads.",
  });
}

/** Call for each key that a scan visits. */
export function spendOnKey({ key }: { readonly key: string }): void {
  spend(KEY_STEPS + key.length / STEP_BYTES);
}

/** Call before `json` is parsed. Small objects take 20 times the memory of their text. */
export function spendOnJson(json: string): void {
  if (limit !== Infinity && (parsedBytes += json.length) > UNCOUNTED_BYTES) spend(jsonSteps(json));
}

/** Throws TOO_LARGE if parsing `json` would cost more than `stepsMax`. */
export function requireParsable(
  object: string,
  json: string,
  stepsMax: number = RECORD_STEPS_MAX,
): void {
  // No character costs more than 4 steps.
  if (4 * json.length <= stepsMax || jsonSteps(json) <= stepsMax) return;
  throw fail("TOO_LARGE", {
    object,
    what: "has too many fields and list items to be stored",
    remedy: "Store such data as one string, or elsewhere.",
  });
}

const [QUOTE, BACKSLASH, COMMA, COLON, BRACE, BRACKET] = [0x22, 0x5c, 0x2c, 0x3a, 0x7b, 0x5b];

/** Returns the cost of parsing `json`, which need not be valid. */
function jsonSteps(json: string): number {
  let steps = json.length >> 4;
  for (let at = 0, isText = false; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === QUOTE) isText = !isText;
    else if (isText) at += code === BACKSLASH ? 1 : 0;
    else if (code === BRACE || code === BRACKET) steps += 3;
    else if (code === COLON) steps += 2;
    else if (code === COMMA) steps += 1;
  }
  return steps;
}
