/**
 * An idempotency key inside a user's SQL transaction.
 *
 * Invariants:
 * I1 the record of a key commits together with what the work wrote, or neither does.
 * I2 after the work has thrown, the transaction cannot commit.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Joined, OnceClaim } from "../../../contract/sql.ts";

interface Wanted {
  readonly key: Bytes;
  readonly print: string;
  readonly keepMs: number;
  readonly waitMs: number;
}

/** Does `work` if this transaction gets the key: then the outcome is "yours", with its result. Cost: two statements. */
export async function onceIn(
  joined: Joined,
  { key, print, keepMs, waitMs }: Wanted,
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
