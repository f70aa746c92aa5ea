/** Prepares what a conformance case needs and only the SDK can make, such as the steps of a saga. */
import type { Primitives } from "../../sdk/quorate.ts";

/**
 * `q` is in the namespace of the case, and `name` is its `$name`. Whatever the function starts must
 * stop when `signal` aborts. Steps refer to the result as `$setup`.
 */
export type Setup = (q: Primitives, name: string, signal: AbortSignal) => Promise<unknown>;

export const SETUPS: Readonly<Record<string, Setup>> = {
  /** Holds the lock `name` as revocable, and ignores a revocation. */
  async revocableHolder(q, name, signal) {
    const held = await q.lock(name).acquire({ revocable: true, signal });
    signal.addEventListener("abort", () => void held.release());
  },
};
