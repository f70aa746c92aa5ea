/**
 * What a primitive provides to the member loop in `member.ts`: the procedure that moves a member
 * towards the target, and the argument of the user's callback.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import type { Profile } from "./members.ts";
import type { MemberStep, Planner, Stepped } from "./step.ts";

/** One ownership of a unit. It ends when the callback ends, or when the session is lost. */
export interface Ownership {
  readonly unit: string;
  readonly token: FencingToken;
  /** Aborts when the callback should end: with REVOKED, SHUTDOWN, LOST or EXPIRED. */
  readonly signal: AbortSignal;
  /**
   * Aborts when even work that has begun must stop: when the unit is lost, when the connection
   * closes, or `drainMs` after `signal`.
   */
  readonly overdue: AbortSignal;
  /** Throws unless the unit is still held. After REVOKED and SHUTDOWN it is. */
  readonly assertHeld: () => void;
}

/** `J` is the callback's argument, and `R` is the result of the procedure. */
export interface UnitSource<J, R extends Stepped = Stepped> {
  /** The word for a unit in messages, such as `partition`. */
  readonly unitName: string;
  /** Runs before each join, and adds to the member's record. If it throws, the loop retries it. */
  prepare?(options: CallOptions): Promise<Pick<Profile, "partitions" | "meta">>;
  /** Runs after each join, and resolves when the result of `prepare` is out of date. */
  readonly untilOutdated?: ((signal: AbortSignal) => Promise<void>) | undefined;
  /** Runs a procedure that calls `stepMember`. `lease` must stay a top-level argument. */
  step(step: MemberStep, options: CallOptions): Promise<R>;
  /** The member follows the object's keys that start with this. It must cover `MEMBERS`. */
  readonly follows: string;
  /**
   * Returns the planner that the procedure would use, given the followed keys by their part after
   * the object's prefix. The member then takes a step only if that would change something. If this
   * throws, the member takes a step.
   */
  plannerOf(keys: ReadonlyMap<string, KeyValue>): Planner;
  /** Builds the callback's argument. `stepped` is the result of a step that listed the unit. */
  argumentOf(ownership: Ownership, stepped: R): J;
  /** Returns the other units of running callbacks that share work with `unit`. */
  overlapping?(unit: string, stepped: R): readonly string[];
  /** Says why a unit's callback has not ended, unless the user's code is running. For a warning. */
  readonly explainDelay?: ((unit: string) => string | undefined) | undefined;
}
