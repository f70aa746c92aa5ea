/**
 * The fencing check, with which a resource refuses a holder that has been replaced.
 *
 * Rules:
 * - GRD-1 A higher token is accepted and stored.
 * - GRD-2 The same token is accepted only from the same holder.
 * - GRD-3 A lower token is never accepted.
 *
 * Source: Burrows, Chubby (OSDI 2006) §2.4 (sequencers).
 */
import { fail, type QuorateError } from "../../../base/errors.ts";

/** The highest token that a resource has accepted, and its holder. */
export interface Guarded {
  readonly token: number;
  readonly holder: string;
}

/** Reports whether `holder` may write with `token`, given the last accepted token. */
export function accepts(last: Guarded | undefined, token: number, holder: string): boolean {
  if (last === undefined || token > last.token) return true;
  return token === last.token && holder === last.holder;
}

/** Returns the error for a holder that has been replaced. */
export function staleToken(
  object: string,
  token: number,
  holder: string,
  last: Guarded | undefined,
): QuorateError {
  return fail("STALE_TOKEN", {
    object,
    what: `token ${token} of ${holder} is refused, ${last?.token ?? 0} has been accepted`,
    holder: last?.holder,
    remedy: "Stop: another holder has taken over. Acquire again before writing.",
  });
}

/**
 * Returns an in-memory guard for a resource in this process. `admit` throws STALE_TOKEN (definite)
 * if the holder has been replaced, and INVALID for an invalid token.
 */
export function guard(object: string): { admit(token: number, holder: string): void } {
  let last: Guarded | undefined;
  return {
    admit: (token, holder) => {
      const owner = ownerOf(object, { token, holder });
      if (!accepts(last, token, holder)) throw staleToken(object, token, holder, last);
      last = owner;
    },
  };
}

/**
 * Identifies a writer. It is either a held lock from `acquire` or `run`, or a fencing token with
 * the name of its holder.
 */
export type Owner = Guarded | { readonly token: number; readonly key: string };

/** Returns the token and holder of `owner`. Throws INVALID if either is missing or invalid. */
export function ownerOf(object: string, owner: Owner): Guarded {
  const { token, key, holder = key } = (owner ?? {}) as Partial<Guarded & { key: string }>;
  const remedy = "Give the token and the key of the hold.";
  if (token === undefined || !Number.isSafeInteger(token) || token < 0)
    throw fail("INVALID", { object, what: `token is ${String(token)}`, remedy });
  if (typeof holder !== "string")
    throw fail("INVALID", { object, what: `holder is ${String(holder)}`, remedy });
  return { token, holder };
}
