/**
 * The numbers of the stored formats. `src/upgrade` converts the data of earlier ones.
 *
 * | data format | store format | PostgreSQL and Redis layout | export file |
 * |---|---|---|---|
 * | 1 and 2 | 4 | 1 | 1 |
 * | 3 | 5 | 2 | 2 |
 *
 * A change to a stored form raises all four, so that earlier releases refuse the data.
 */

/** The format of the records that primitives store, on every backend. Each has a frozen fixture. */
export const DATA_FORMAT = 3;

/** The format of a data directory, a snapshot, and the messages between members. */
export const STORE_FORMAT = 5;
export const OLDEST_STORE_FORMAT = 4;

/** A key of `once` from data format 1 keeps its `effectKey`. Its salt is this sign and that key. */
export const KEPT_EFFECT_KEY = "=";
