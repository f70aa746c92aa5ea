/**
 * A descriptor says what a primitive is, and how to explain its objects. The SDK loads descriptors
 * only for `explain` and `list`. The methods are described apart, in an `Api`, because they need zod.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Metric } from "./metric.ts";
import type { Name } from "../values/name.ts";
import type { Kind } from "../object/object.ts";

export type Mechanism =
  | "membership"
  | "ordering"
  | "selection"
  | "agreement"
  | "assignment"
  | "aggregation"
  | "suppression"
  | "convergence";

export type Rows = readonly Readonly<Record<string, string | number | undefined>>[];

/** An item or hold that `q.find` has found in one object. */
export interface Match {
  /** The id that the object's `get` takes. Absent for a lock, and for a job that is no longer kept. */
  readonly id?: string | undefined;
  /** As `get` returns it, such as `running`. A lock is `held`. */
  readonly state: string;
  /**
   * When it ended, or else when it began. A hold has only a start time, and an idempotency key has
   * only an end time.
   */
  readonly at?: Date | undefined;
  /** The start of its error, or what it does or waits for. */
  readonly detail?: string | undefined;
}

export type Finder = (
  on: OnCommitment,
  name: string,
  id: string,
  options: CallOptions,
) => Promise<readonly Match[]>;

export interface Descriptor extends Kind {
  readonly mechanism: Mechanism;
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
  /**
   * Example CLI commands that can be run in order. Each omits the leading `quorate <primitive>`.
   */
  readonly examples?: readonly string[] | undefined;
  /** Creates a handle, whose `explain` describes the object. */
  readonly handle: (on: OnCommitment, name: never, options: never) => object;
  /**
   * Placeholder options that `explain` uses to create a handle. If they are omitted, `explain`
   * skips this primitive. Omit them if another primitive already explains the same keys.
   */
  readonly inspectOptions?: object | undefined;
  /**
   * Returns the tables that the CLI prints below the summary, from the explanation. A row has the
   * headings as its keys.
   */
  readonly tables?: ((explanation: never) => readonly Rows[]) | undefined;
  /** The metrics that are read from the explanation, besides `COMMON_METRICS`. */
  readonly metrics?: readonly Metric<never>[] | undefined;
  /** A key that outlasts the deletion of an object. It alone does not make the object exist. */
  readonly tombstone?: string;
  /**
   * Reports whether the object exists, for `explain`. By default, an object exists if it has any
   * key.
   */
  readonly exists?: (on: OnCommitment, name: Name, options: CallOptions) => Promise<boolean>;
  /**
   * Looks an id up in one object for `q.find`, with a few point reads. A primitive with `session` has
   * no items, so only the objects whose last name part is the id are asked.
   */
  readonly find?: Finder | undefined;
}
