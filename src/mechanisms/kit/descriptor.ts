/**
 * What a primitive is, as data: read by the docs, the command line and `explain`. The SDK loads it only for `explain`.
 */
import type { CallOptions } from "../../contract/keyspace.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import type { Name } from "./name.ts";
import type { Kind } from "./object.ts";
import { flag, integer, means, oneOf, optional, type Schema, shape, text } from "./schema.ts";

export type Mechanism =
  | "membership"
  | "ordering"
  | "selection"
  | "agreement"
  | "assignment"
  | "aggregation"
  | "suppression"
  | "convergence";

type Fields = ReturnType<typeof shape>;

export interface Method {
  /** What it does, as a phrase: `add to the value`. */
  readonly does: string;
  /** All arguments by name; those of `positional` come first in the SDK, the others in its options. */
  readonly input: Fields;
  readonly positional?: readonly string[] | undefined;
  /** Options of the handle that matter to it and have no default. */
  readonly needs?: readonly string[] | undefined;
  readonly result: Schema<unknown>;
  /** It waits for others: it has `waitMs` and no default timeout. */
  readonly waits?: true | undefined;
  /** What it returns is held with the session of this process. */
  readonly holds?: true | undefined;
  /** It deletes what cannot be restored: the command line asks first, and has `--yes` and `--dry-run`. */
  readonly deletes?: true | undefined;
  /**
   * The method of the handle that shows what this one would change. It gets the same positional values. The command line shows its
   * result and asks first, as for `deletes`. Default for a method that deletes: `explain`, without values.
   */
  readonly preview?: string | undefined;
  /** It returns a stream of changes: the command line prints each one at once, until it ends or is interrupted. */
  readonly streams?: true | undefined;
  /** In round trips and flushes. */
  readonly cost: string;
}

/** A method that costs one round trip. */
export function reads(
  does: string,
  result: Schema<unknown>,
  input: Fields["fields"] = {},
  more: Partial<Method> = {},
): Method {
  return { does, result, input: shape(input), cost: "1 round trip", ...more };
}

/** A method that costs one round trip and one flush. */
export function writes(...given: Parameters<typeof reads>): Method {
  return { ...reads(...given), cost: "1 round trip, 1 flush", ...given[3] };
}

/** The result of a change that returns no data. */
export const changed: Fields = shape({ ok: flag, duplicate: optional(flag) });

/** The input of a method that lists items with these states. */
export function listing(...states: readonly string[]): Fields["fields"] {
  return {
    state: means("list only items in this state", optional(oneOf(...states))),
    limit: means("list at most this many items", optional(integer)),
    after: means("continue a listing after this cursor", optional(text)),
  };
}

export interface Descriptor extends Kind {
  readonly mechanism: Mechanism;
  readonly layer: "commitment" | "intent";
  /** It needs a session: the keys of holders and waiters end with its lease. */
  readonly session?: true | undefined;
  /** What it is, in one line. */
  readonly summary: string;
  /** Who participates, what is the structure, what needs resolving, how, what if it fails, how fast. */
  readonly answers: {
    readonly who: string;
    readonly shape: string;
    readonly what: string;
    readonly how: string;
    readonly failure: string;
    readonly speed: string;
  };
  readonly guarantee: string;
  readonly failureModes: readonly string[];
  /** Keys and values as any client of the backend can read them. */
  readonly layout: readonly string[];
  /** What the handle is made with, beside its name. */
  readonly options?: Fields | undefined;
  readonly methods: Readonly<Record<string, Method>>;
  /** Command lines that work one after the other, without `quorate` and the name of the primitive. */
  readonly examples?: readonly string[] | undefined;
  /** `list` in place of a name shows all objects of this primitive. */
  readonly lists?: true | undefined;
  /** Makes the handle that has these methods. */
  readonly handle: (on: OnCommitment, name: never, options: never) => object;
  /** Options of a handle that only looks. Absent: another primitive explains the same keys. */
  readonly looking?: object | undefined;
  /** Whether `explain` has something to show. Default: whether the object has a key. */
  readonly exists?: (on: OnCommitment, name: Name, options: CallOptions) => Promise<boolean>;
}
