/**
 * A descriptor holds a primitive's metadata for the docs, the CLI and `explain`. The SDK loads
 * descriptors only for `explain`.
 */
import type { CallOptions } from "../../contract/keyspace.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import type { Name } from "./name.ts";
import type { Kind } from "./object.ts";
import {
  flag,
  integer,
  json,
  withHelp,
  oneOf,
  optional,
  type Schema,
  shape,
  text,
} from "./schema.ts";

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
  /** A short phrase for the help text, such as `add to the value`. */
  readonly summary: string;
  /**
   * All arguments by name. The SDK method takes those listed in `positional` as parameters, and the
   * rest as options.
   */
  readonly input: Fields;
  readonly positional?: readonly string[] | undefined;
  /** The handle options that this method requires, because they have no default. */
  readonly needs?: readonly string[] | undefined;
  readonly result: Schema<unknown>;
  /** True if the method waits for other processes. It then has `waitMs` and no default timeout. */
  readonly waits?: true | undefined;
  /**
   * True if the method acquires something, such as a lock, that is released when this process's
   * session ends.
   */
  readonly holds?: true | undefined;
  /**
   * True if the method deletes data irreversibly. The CLI then asks for confirmation, and accepts
   * `--yes` and `--dry-run`.
   */
  readonly deletes?: true | undefined;
  /**
   * The name of a handle method that previews the change. The CLI calls it with the same positional
   * arguments, prints the result and asks for confirmation. If `deletes` is set, the default is
   * `explain` without arguments.
   */
  readonly preview?: string | undefined;
  /**
   * True if the method returns a stream. The CLI prints each item as it arrives, until the stream
   * ends or the user interrupts.
   */
  readonly streams?: true | undefined;
  /** True if the method works page by page and takes `onProgress`. The CLI shows the progress. */
  readonly isBulk?: true | undefined;
  /** True if the method changes state. The CLI creates a missing store only for such a method. */
  readonly writes?: true | undefined;
  /** The cost in round trips and flushes. */
  readonly cost: string;
}

/** Describes a method that costs one round trip. */
export function readMethod(
  summary: string,
  result: Schema<unknown>,
  input: Fields["fields"] = {},
  more: Partial<Method> = {},
): Method {
  return { summary, result, input: shape(input), cost: "1 round trip", ...more };
}

/** Describes a method that costs one round trip and one flush. */
export function writeMethod(...given: Parameters<typeof readMethod>): Method {
  return { ...readMethod(...given), writes: true, cost: "1 round trip, 1 flush", ...given[3] };
}

/** Describes a method that streams changes. By default, it watches the backend. */
export function streamMethod(summary: string, cost = "1 round trip, 1 watch"): Method {
  return readMethod(summary, json, {}, { streams: true, cost });
}

/** The result schema of a write that returns no data. */
export const changeResult: Fields = shape({ ok: flag, duplicate: optional(flag) });

/** Returns the input fields of a list method whose items have the given states. */
export function listInput(...states: readonly string[]): Fields["fields"] {
  return {
    state: withHelp("list only items in this state", optional(oneOf(...states))),
    limit: withHelp("list at most this many items", optional(integer)),
    after: withHelp("continue a listing after this cursor", optional(text)),
  };
}

export interface Descriptor extends Kind {
  readonly mechanism: Mechanism;
  /**
   * The methods that can create an object. For a name that does not exist, the CLI refuses all other
   * methods, except those that wait or watch.
   */
  readonly createdBy?: readonly string[] | undefined;
  readonly layer: "commitment" | "intent";
  /**
   * True if the primitive needs a session. The keys of its holders and waiters then end with the
   * session's lease id.
   */
  readonly session?: true | undefined;
  /** A one-line description of the primitive. */
  readonly summary: string;
  /**
   * Answers to six design questions, for the reference page: who participates, in what structure,
   * what is decided, how it is decided, what happens on failure, and how fast it is.
   */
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
  /** Describes the stored keys and values, as any client of the backend sees them. */
  readonly layout: readonly string[];
  /** The options for creating a handle. */
  readonly options?: Fields | undefined;
  readonly methods: Readonly<Record<string, Method>>;
  /**
   * Example CLI commands that can be run in order. Each omits the leading `quorate <primitive>`.
   */
  readonly examples?: readonly string[] | undefined;
  /** True if `quorate <primitive> list` lists all objects of this primitive. */
  readonly lists?: true | undefined;
  /** Creates a handle that implements `methods`. */
  readonly handle: (on: OnCommitment, name: never, options: never) => object;
  /**
   * Placeholder options that `explain` uses to create a handle. If they are omitted, `explain`
   * skips this primitive. Omit them if another primitive already explains the same keys.
   */
  readonly inspectOptions?: object | undefined;
  /**
   * Reports whether the object exists, for `explain`. By default, an object exists if it has any
   * key.
   */
  readonly exists?: (on: OnCommitment, name: Name, options: CallOptions) => Promise<boolean>;
}
