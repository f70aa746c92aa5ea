/**
 * Gives a request with an `Idempotency-Key` at most one effect. The keys are stored in a `once`
 * object in the namespace of the request, so every instance of the handler sees them.
 *
 * Cost: two more round trips and flushes.
 *
 * Source: the IETF draft "The Idempotency-Key HTTP Header Field".
 */
import { fail, QuorateError } from "../base/errors.ts";
import type { OnCommitment } from "../contract/layer.ts";
import type { Method } from "../mechanisms/kit/methods/method.ts";
import { objectOf } from "../mechanisms/kit/object/object.ts";
import { newClaim } from "../mechanisms/suppression/once/begin.ts";
import { sendStep } from "../mechanisms/suppression/once/beside-transactions.ts";
import { claimAndRun, ONCE, once, type OnceAttempt } from "../mechanisms/suppression/once/once.ts";

export const KEYS_NAME = "idempotency-keys";
const POLICY = { keepMs: 86_400_000, onUnknown: "hold" } as const;
/**
 * The minimum time to keep the idempotency key of a claim or lease. It exceeds the default duration
 * of every claim and lease, unless a stored policy has raised that default.
 */
const CLAIM_KEEP_MS = 120_000;
const KEY_LENGTH_MAX = 255;
/** A repetition waits this long for a first request that is still running. */
const WAIT_MS = 30_000;

/** Returns the field with the length of the claim or lease that a method grants or extends. */
export function claimFieldOf({ input }: Method): "claimMs" | "ttlMs" | undefined {
  return (["claimMs", "ttlMs"] as const).find((field) => field in input.shape);
}

/**
 * Returns the result of `call`, or of the first request that had this key. Pass `claimMs` if the
 * result is a claim. A claim is useless after its deadline, so its key is kept only briefly.
 */
export async function runOnce(
  on: OnCommitment,
  key: string,
  request: unknown,
  call: () => Promise<object>,
  claimMs?: number,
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
  // With "hold", the key of a lost result would never expire. `work` refuses the rerun instead.
  const brief = {
    keepMs: Math.max(CLAIM_KEEP_MS, Math.ceil(claimMs ?? 0)),
    onUnknown: "rerun",
  } as const;
  const wanted = newClaim(keys, claimMs === undefined ? POLICY : brief, key, options);
  // The result is stored as a value, not as text, so that `redact` finds its fields.
  const asData = (result: object): unknown => JSON.parse(JSON.stringify(result));
  const release = { do: "release", key: wanted.step.key, claim: wanted.step.claim } as const;
  const work = async ({ attempt }: OnceAttempt): Promise<unknown> => {
    if (claimMs !== undefined && attempt > 1) throw resultLost(object);
    return await call().then(asData, async (error: unknown) => {
      // The call had no effect, so release the key. If the release fails, a retry gets an
      // indefinite error, which is safe.
      if (QuorateError.is(error) && error.outcome === "definite")
        await sendStep(keys.urgent, release, 0).catch(() => {});
      throw error;
    });
  };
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
  throw resultLost(object);
}

function resultLost(object: string): QuorateError {
  return fail("CALLER_UNKNOWN", {
    object,
    what: "the result of the first request with this key was lost",
    remedy: "Read the state. If the request had no effect, send it with a new key.",
  });
}

/** Reports whether an earlier request has left this key. */
export async function isRepetition(on: OnCommitment, key: string): Promise<boolean> {
  return (await once(on, KEYS_NAME, POLICY).get(key)) !== undefined;
}
