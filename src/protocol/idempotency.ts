/**
 * Gives a request with an `Idempotency-Key` at most one effect. The keys are those of a `once` in
 * the namespace of the request, so every instance of the handler sees them.
 *
 * Cost: two more round trips and flushes.
 *
 * Source: the IETF draft "The Idempotency-Key HTTP Header Field".
 */
import { fail, QuorateError } from "../base/errors.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { objectOf } from "../mechanisms/kit/object.ts";
import { newClaim } from "../mechanisms/suppression/once/begin.ts";
import { sendStep } from "../mechanisms/suppression/once/beside-transactions.ts";
import { claimAndRun, ONCE, once } from "../mechanisms/suppression/once/once.ts";

export const KEYS_NAME = "idempotency-keys";
const POLICY = { keepMs: 86_400_000, onUnknown: "hold" } as const;
const KEY_LENGTH_MAX = 255;
/** A repetition waits this long for a first request that is still running. */
const WAIT_MS = 30_000;

/** Returns the result of `call`, or the result of the first request that had this key. */
export async function runOnce(
  on: OnCommitment,
  key: string,
  request: unknown,
  call: () => Promise<object>,
): Promise<unknown> {
  const object = `Idempotency-Key ${key}`;
  if (key === "" || key.length > KEY_LENGTH_MAX) {
    const what = `must have 1 to ${KEY_LENGTH_MAX} characters`;
    throw fail("INVALID", { object: "Idempotency-Key", what, remedy: "Use a random UUID." });
  }
  const { closing } = on.commitment;
  if (closing.aborted) throw closing.reason;
  const keys = objectOf(on, ONCE, KEYS_NAME);
  const options = { payload: request, waitMs: WAIT_MS, timeoutMs: 3 * WAIT_MS };
  const wanted = newClaim(keys, POLICY, key, options);
  // The result is stored as a value, not as text, so that `redact` finds its fields.
  const asData = (result: object): unknown => JSON.parse(JSON.stringify(result));
  const release = { do: "release", key: wanted.step.key, claim: wanted.step.claim } as const;
  const work = (): Promise<unknown> =>
    call().then(asData, async (error: unknown) => {
      // This leaves no record. If it fails, a repetition gets an indefinite error, which is safe.
      if (QuorateError.is(error) && error.outcome === "definite")
        await sendStep(keys, release, 0, undefined).catch(() => {});
      throw error;
    });
  const ran = await claimAndRun(keys, wanted, work).finally(keys.layer.trackCallback(keys.object));
  if (ran.ok) return ran.value;
  if (ran.reason === "mismatch")
    throw fail("INVALID", {
      object,
      what: "was used for another request",
      remedy: "Use a new key.",
    });
  if (ran.reason === "in-flight")
    throw fail("TIMEOUT", {
      object,
      what: "the first request with this key is still running",
      remedy: "Repeat the request with the same key.",
    });
  throw fail("CALLER_UNKNOWN", {
    object,
    what: "the result of the first request with this key was lost",
    remedy: "Read the state. If the request had no effect, send it with a new key.",
  });
}

/** Reports whether an earlier request has left this key. */
export async function isRepetition(on: OnCommitment, key: string): Promise<boolean> {
  return (await once(on, KEYS_NAME, POLICY).get(key)) !== undefined;
}
