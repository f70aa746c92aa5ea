/**
 * Idempotency keys inside a user's SQL transaction.
 *
 * Invariants:
 * - I1 The record of a key and the writes of the work commit atomically.
 * - I2 If the work throws, the transaction cannot commit.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { JoinedTransaction, OnceClaim } from "../../../contract/sql.ts";

interface ClaimRequest {
  readonly key: Bytes;
  readonly print: string;
  readonly keepMs: number;
  readonly waitMs: number;
}

/**
 * Runs `work` if this transaction can claim the key, and then returns "yours" with the result.
 * Cost: two statements.
 */
export async function onceInTransaction(
  joined: JoinedTransaction,
  { key, print, keepMs, waitMs }: ClaimRequest,
  work: (forget: () => void) => unknown,
): Promise<{ readonly is: OnceClaim["is"]; readonly result?: unknown }> {
  const claim = await joined.claim(key, print, keepMs, waitMs);
  if (claim.is !== "yours") return claim;
  let isForgotten = false;
  try {
    const result = await work(() => void (isForgotten = true));
    await (isForgotten ? joined.forget(key) : joined.finish(key, result));
    return { is: "yours", result };
  } catch (error) {
    // A caller that catches the error must not commit half of the work.
    await joined.abort();
    throw error;
  }
}
