/**
 * Switches for the safeguards that keep a later leader from contradicting a reply. A test can turn
 * one off to prove that it detects the resulting bug. All other code uses `REPLICA_RULES`.
 */
export interface ReplicaRules {
  /** A reply waits for the commit of every entry that the command could have read. */
  readonly waitsForCommit: boolean;
  /**
   * If the command wrote nothing, its reply waits for a leadership check that started after the
   * evaluation.
   */
  readonly confirmsLeadership: boolean;
  /** A leader evaluates nothing until the first entry of its term is applied. */
  readonly waitsForOwnTerm: boolean;
  /**
   * An entry gets its index only when it is proposed. While the entry is being built, Raft may
   * append a configuration entry ahead of it.
   */
  readonly indexWhenSealed: boolean;
  /** Transactions that are already evaluated are proposed before a membership change. */
  readonly sealsFirst: boolean;
  /** A new leader starts evaluating commands from the current committed state. */
  readonly startsFromBase: boolean;
  /** A new leader resets every lease to its full TTL, because renewals are not replicated. */
  readonly extendsLeases: boolean;
  /**
   * A waiting reply is not sent if its log index commits in a later term. The entry at that index
   * might come from another leader.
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
