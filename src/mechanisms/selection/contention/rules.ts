/**
 * Pure rules that decide, from arrival order alone, which contenders hold a lock. A holder is never
 * preempted when other contenders join or leave. So a release only has to delete a key.
 */

/**
 * A holder or waiter of a lock. `shared` marks a reader, and `weight` is the number of permits
 * needed.
 */
export interface Contender {
  readonly key: string;
  readonly shared: boolean;
  readonly weight: number;
  /** The create revision of the key, or Infinity for a contender that is about to join. */
  readonly created: number;
}

/** The condition under which a contender holds the lock. */
export type Rule =
  /** Lock and election: the oldest contender is the holder. */
  | { readonly kind: "first" }
  /**
   * Read/write lock: a writer must be the oldest contender, and a reader must have no writer ahead
   * of it.
   */
  | { readonly kind: "phase" }
  /**
   * Semaphore: a contender is a holder if there are enough permits for it and all older contenders.
   */
  | {
      readonly kind: "permits";
      readonly permits: number;
      /**
       * Lets holders keep their permits when the number of permits changes. Each change sets this
       * to the revision at which the newest holder joined.
       */
      readonly kept?: number | undefined;
    };

/**
 * Returns the contender that `byAge[at]` must wait for, or undefined if `byAge[at]` is a holder.
 */
export function findBlocker<C extends Contender>(
  rule: Rule,
  byAge: readonly C[],
  at: number,
): C | undefined {
  const own = byAge[at];
  switch (rule.kind) {
    case "first":
      return byAge[at - 1];
    case "phase":
      return own?.shared === true
        ? byAge.slice(0, at).findLast((older) => !older.shared)
        : byAge[at - 1];
    case "permits": {
      if (own !== undefined && own.created <= (rule.kept ?? 0)) return undefined;
      const taken = byAge.slice(0, at + 1).reduce((sum, each) => sum + each.weight, 0);
      // If the oldest contender needs more permits than exist, it is its own blocker.
      return taken <= rule.permits ? undefined : (byAge[at - 1] ?? own);
    }
  }
}

/** Reports whether a waiter needs more permits than exist. */
export function isTooHeavy(rule: Rule, { weight, created }: Contender): boolean {
  return rule.kind === "permits" && weight > rule.permits && created > (rule.kept ?? 0);
}

/** Returns the number of holders. They are always the oldest contenders, so a bisection finds it. */
export function countHolders(rule: Rule, byAge: readonly Contender[]): number {
  let [low, high] = [0, byAge.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (findBlocker(rule, byAge, middle) === undefined) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the rule for a new number of permits. Current holders keep their permits. */
export function resizeRule(
  rule: Rule & { readonly kind: "permits" },
  byAge: readonly Contender[],
  permits: number,
): Rule & { readonly kind: "permits" } {
  // The holders are always the oldest contenders, so the youngest holder identifies them all.
  let [kept, taken] = [0, 0];
  for (const { weight, created } of byAge) {
    taken += weight;
    if (taken <= rule.permits || created <= (rule.kept ?? 0)) kept = created;
  }
  return { kind: "permits", permits, kept };
}
