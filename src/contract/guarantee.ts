/**
 * The guarantee levels that backends provide and primitives require. Each list starts with the
 * weakest level.
 */

export const CONSISTENCY = ["best-effort", "serializable", "linearizable"] as const;
export const DURABILITY = ["process", "replica-async", "disk", "majority"] as const;
export const TIME = ["clients", "clients-bounded", "backend"] as const;
export const FENCING = ["none", "monotonic"] as const;
export const WATCH = ["polling", "resumable"] as const;

/** The guarantees that a backend provides. */
export interface Guarantee {
  readonly consistency: "best-effort" | "serializable" | "linearizable";
  /**
   * How durable an acknowledged write is. With `process`, the write is lost when the process exits.
   */
  readonly durability: "process" | "replica-async" | "disk" | "majority";
  /** The clock that measures deadlines. */
  readonly time: "clients" | "clients-bounded" | "backend";
  readonly fencing: "none" | "monotonic";
  readonly watch: "polling" | "resumable";
}

/** Why a backend's settings make it weaker than it could be. Both parts are clauses. */
export interface Shortfall {
  /** Such as `a crash can lose writes (appendonly is no)`. */
  readonly reason: string;
  /** Such as `set appendonly yes`. Absent if no setting helps. */
  readonly fix?: string | undefined;
}

/** The minimum guarantees that a primitive needs. If a field is omitted, any level is enough. */
export type Requirement = Partial<Guarantee>;

/**
 * A loss that only a failover causes. Primitives run despite it, because the standby may never take
 * over. `atLeast` is checked against its `levels`.
 */
export interface FailoverRisk extends Shortfall {
  readonly fix: string;
  readonly levels: Requirement;
}

/** The levels of each aspect of a guarantee. */
export const LEVELS: Readonly<Record<keyof Guarantee, readonly string[]>> = {
  consistency: CONSISTENCY,
  durability: DURABILITY,
  time: TIME,
  fencing: FENCING,
  watch: WATCH,
};

/** Lists the guarantees, such as durability, whose `given` level is below the `needed` level. */
export function unmetRequirements(
  given: Guarantee,
  needed: Requirement,
): readonly (keyof Guarantee)[] {
  const aspects = Object.keys(LEVELS) as (keyof Guarantee)[];
  return aspects.filter((aspect) => {
    const least = needed[aspect];
    if (least === undefined) return false;
    const levels = LEVELS[aspect];
    return levels.indexOf(given[aspect]) < levels.indexOf(least);
  });
}
