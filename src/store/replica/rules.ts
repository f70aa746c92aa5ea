/**
 * Named switches for the safeguards behind the reply rule. A test can turn one off to prove that it
 * detects the bug. All other code uses `REPLICA_RULES`.
 */
export interface ReplicaRules {
  /** A reply waits for the commit of the newest entry that its evaluation could have read. */
  readonly waitsForCommit: boolean;
  /**
   * If the command wrote nothing, its reply waits for a leadership check that started after the
   * evaluation.
   */
  readonly confirmsLeadership: boolean;
  /** A leader evaluates nothing until the first entry of its term is applied. */
  readonly waitsForOwnTerm: boolean;
  /**
   * An entry gets its index only when it is sealed, because Raft may append a configuration while
   * it is open.
   */
  readonly indexWhenSealed: boolean;
  /** The open entry is sealed before a membership change. */
  readonly sealsFirst: boolean;
  /** A new leader resets its head to the current committed state. */
  readonly startsFromBase: boolean;
  /** A new leader resets every lease to its full TTL, because renewals are not replicated. */
  readonly extendsLeases: boolean;
  /**
   * An entry committed in a later term never releases this term's replies, even if it has the same
   * index.
   */
  readonly answersOwnTerm: boolean;
  /** Uncommitted effects are dropped when leadership is lost. */
  readonly rollsBack: boolean;
}

export const REPLICA_RULES: ReplicaRules = {
  waitsForCommit: true,
  confirmsLeadership: true,
  waitsForOwnTerm: true,
  indexWhenSealed: true,
  sealsFirst: true,
  startsFromBase: true,
  extendsLeases: true,
  answersOwnTerm: true,
  rollsBack: true,
};
