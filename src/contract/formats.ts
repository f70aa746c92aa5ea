/**
 * Format versions of log entries, snapshots, data directories and peer messages.
 *
 * Invariants:
 * - I1 Each release reads its newest format and at least the previous one, so members of adjacent
 *   releases can run together.
 * - I2 Members write the cluster's format, which is replicated state. It increases when all members
 *   can read the next format, and never decreases. So a member never receives data that it cannot
 *   read.
 *
 * Versions:
 * - Format 1 predates clusters and is no longer supported.
 * - Format 2 adds terms, votes and members.
 * - Format 3 adds the cluster's format, the ids of removed members, pending learner promotions, the
 *   members' wall clocks, issued auth tokens and the fencing token base.
 * - Format 4 adds the phase of a move, and keys that are loaded with their revisions.
 */

/** The inclusive range of formats that a release can read and write. */
export interface Formats {
  readonly oldest: number;
  readonly newest: number;
}

export const FORMATS: Formats = { oldest: 2, newest: 4 };

/** The first format in which members exchange their wall clock times. */
export const FORMAT_WITH_CLOCKS = 3;
/** The first format in which members replicate the auth tokens that they issue. */
export const FORMAT_WITH_AUTH_TOKENS = 3;
/**
 * The first format version that stores removed members and pending learner promotions. It also
 * records which format version the cluster currently writes.
 */
export const FORMAT_WITH_MEMBER_STATE = 3;
/**
 * The first format version that supports an offset for fencing tokens. A new store computes each
 * token as a revision plus this fixed offset.
 */
export const FORMAT_WITH_TOKEN_BASE = 3;
/** The first format in which a store can be the source or the target of a move. */
export const FORMAT_WITH_MOVES = 4;

/** The format of the records that primitives store, on every backend. Each has a frozen fixture. */
export const DATA_FORMAT = 2;
