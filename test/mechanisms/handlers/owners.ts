/** How the fault table drives a primitive whose members own a unit. Each run has one unit. */
import type { Quorate, Work } from "../../../src/sdk/index.ts";
import type { RowKind } from "./rows.ts";

/** The user's code. Only a callback gets an ownership. The functions of a windows job get none. */
export type Code = (owned?: { readonly token: number; readonly signal: AbortSignal }) => unknown;

export interface Member extends Work {
  /** Asks the backend, through `q`, what this member has made of the unit. */
  outcome(q: Quorate): Promise<"served" | "failed" | undefined>;
}

export interface Owner {
  /** Starts a member that runs `code` when it has the unit, and then keeps the unit. */
  join(q: Quorate, code: Code, options: Options): Member;
  /** Gives the owner of the unit something to run `code` on, if it needs that. */
  feed?(q: Quorate): Promise<unknown>;
  /** True if `code` has no effects, so that a member need not wait for it or call it again. */
  readonly isPure: boolean;
  /** The rows that have no meaning for this primitive, each with the reason. */
  readonly without: Partial<Record<RowKind, string>>;
}

interface Options {
  readonly signal: AbortSignal;
  readonly onError: (error: unknown) => void;
}

export const CALLBACK = {
  isPure: false,
  without: {
    result: "what a callback returns is not stored",
    cancel: "a unit is never finished, so it cannot be cancelled; GRP-7 covers a revocation",
  },
};
