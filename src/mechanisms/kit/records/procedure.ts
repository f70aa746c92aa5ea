/**
 * Declares the procedures of primitives. Their arguments come from clients and from stored
 * deadlines, and neither is trusted.
 *
 * Invariants:
 * - I1 A procedure's body sees only a copy of its arguments that matches its schema.
 * - I2 The check is part of `run`, so it holds on every backend.
 */
import { fail } from "../../../base/errors.ts";
import {
  type Procedure,
  READ_BYTES_MAX,
  type Reserve,
  type Tx,
} from "../../../contract/procedure.ts";
import { describeMismatch, type Schema } from "./schema.ts";
import { after, type Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";

/**
 * After this many bytes, a deadline procedure leaves the remaining records to its next run. No
 * caller can split its work, so it must stay far below the size limits of a transaction.
 */
export const PAGE_BYTES = 262_144;
/** A value has at most 4 MiB, and a transaction may read 16 MiB. */
const LARGE_VALUES_PER_READ = 3;
/** On etcd each read is a round trip, and a page must end within a timeout. */
const READS_PER_PAGE = 8;

/** Returns a typed copy of `given`. Throws INVALID (definite), which names the wrong field. */
export function readArguments<A>(name: string, schema: Schema<A>, given: unknown): A {
  const args = schema.read(given);
  if (args !== undefined) return args;
  throw fail("INVALID", {
    object: `procedure ${name}`,
    what: describeMismatch(schema, given, "arguments"),
    remedy: "Correct the call.",
  });
}

/** The contention key of a procedure whose calls conflict within one object. */
export function byPrefix({ prefix }: { readonly prefix: string }): string {
  return prefix;
}

/** Declares a procedure that clients call. */
export function procedure<A, R>(
  name: string,
  schema: Schema<A>,
  run: (tx: Tx, args: A) => R,
  contention: (args: A) => string,
): Procedure<A, R> {
  return {
    name,
    run: (tx, given) => run(tx, readArguments(name, schema, given)),
    contention: (given) => {
      const args = schema.read(given);
      return args === undefined ? name : contention(args);
    },
  };
}

/** Declares a procedure of a lock, an election or a barrier. It works on a full store. */
export function lockProcedure<A, R>(
  name: string,
  schema: Schema<A>,
  run: (tx: Tx, args: A) => R,
  contention: (args: A) => string,
): Procedure<A, R> {
  return procedure(name, schema, withReserve("locks", run), contention);
}

/** Declares a procedure that only a deadline may run. It works on a full store. */
export function deadlineProcedure<A, R>(
  name: string,
  schema: Schema<A>,
  run: (tx: Tx, args: A) => R,
  contention: (args: A) => string,
): Procedure<A, R> {
  return {
    ...procedure(name, schema, withReserve("deadlines", run), contention),
    isDeadline: true,
  };
}

function withReserve<A, R>(reserve: Reserve, run: (tx: Tx, args: A) => R): typeof run {
  return (tx, args) => {
    tx.useReserve(reserve);
    return run(tx, args);
  };
}

/**
 * Reads the start of a range whose values may be large. Stops at `limit` keys, `PAGE_BYTES` or 8 reads.
 * `more` is true if keys may remain. Cost: one read for every three keys, or for more if no value
 * exceeds `valueBytesMax`.
 */
export function rangeByBytes(
  tx: Tx,
  key: Bytes,
  end: Bytes,
  limit: number,
  valueBytesMax = Infinity,
): { readonly kvs: readonly KeyValue[]; readonly more: boolean } {
  const kvs: KeyValue[] = [];
  const perRead = Math.max(LARGE_VALUES_PER_READ, Math.floor(READ_BYTES_MAX / 2 / valueBytesMax));
  const most = Math.min(limit, READS_PER_PAGE * perRead);
  for (let [from, bytes] = [key, 0]; kvs.length < most && bytes < PAGE_BYTES;) {
    const wanted = Math.min(perRead, most - kvs.length);
    const some = tx.range(from, end, { limit: wanted });
    for (const kv of some) [from, bytes] = [after(kv.key), bytes + kv.value.length];
    kvs.push(...some);
    if (some.length < wanted) return { kvs, more: false };
  }
  return { kvs, more: true };
}
