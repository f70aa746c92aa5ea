/** Prepares what a conformance case needs and only the SDK can make, such as the steps of a saga. */
import type { Primitives } from "../../sdk/quorate.ts";

/**
 * `q` is in the namespace of the case, and `name` is its `$name`. Whatever the function starts must
 * stop when `signal` aborts. Steps refer to the result as `$setup`.
 */
export type Setup = (q: Primitives, name: string, signal: AbortSignal) => Promise<unknown>;

export const SETUPS: Readonly<Record<string, Setup>> = {};
