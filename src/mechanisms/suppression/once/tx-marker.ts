/**
 * Keeps calls with and without `tx` from sharing a name. Calls with `tx` store their records in an
 * SQL table, so neither kind of call would see the other's, and a key could run twice.
 *
 * Invariants:
 * - I1 A marker is stored before a call with `tx` begins, and outlasts the record of that call.
 * - I2 The marker is stored only while the name has no other records in the keyspace. No such record
 *   is created while the marker lasts.
 *
 * The marker has the form of a finished record, so that the sweep deletes it.
 *
 * Cost: each process runs one procedure per name every 30 s. About one per minute writes.
 */
import { after, type Bytes } from "../../../base/bytes.ts";
import { procedure } from "../../../contract/procedure.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { sweepLater } from "../../kit/sweep.ts";
import { onceState, sweep, txMarkerKey } from "./procedures.ts";

/** How long a process relies on a marker that it has seen. */
const TRUST_MS = 30_000;
/** A marker that is relied on outlasts `keepMs` by at least this long. */
const MARGIN_MS = 2 * TRUST_MS;
const NAMES_MAX = 1_000;

/** The monotonic time until which each marker is relied on, by `keepMs` and prefix. */
const trusted = new WeakMap<Keyspace, Map<string, number>>();

/** Only SQL backends need this procedure. They run it in the client, so it is not registered. */
const mark = procedure(
  "suppression/once/mark@1",
  (tx, { prefix, keepMs }: { readonly prefix: Bytes; readonly keepMs: number }): boolean => {
    const key = txMarkerKey(prefix);
    if (tx.range(after(prefix), key, { limit: 1 }).length > 0) return false;
    const kv = tx.get(key);
    const needed = tx.now + keepMs + MARGIN_MS;
    if (kv !== undefined && onceState.decode(kv).keep >= needed) return true;
    const keep = needed + MARGIN_MS;
    const blank = { print: "", claim: "", effect: "", attempt: 0, until: 0 };
    tx.put(key, onceState.encode({ ...blank, keep, done: true }));
    sweepLater(tx, sweep, prefix, keep);
    return true;
  },
  ({ prefix }) => prefix,
);

/** Reserves the name of `on` for calls with `tx`. Throws INVALID if it is in use without `tx`. */
export async function reserveForTx(on: PrimitiveObject, keepMs: number): Promise<void> {
  const { keyspace, clock } = on.layer;
  const names = trusted.get(keyspace) ?? new Map<string, number>();
  trusted.set(keyspace, names);
  const [name, now] = [`${keepMs} ${on.withNamespace(on.prefix)}`, clock.monotonicMs()];
  if (now < (names.get(name) ?? -Infinity)) return;
  if (!(await on.run(mark, { prefix: on.prefix, keepMs })))
    throw on.invalid(
      "has keys that were used without tx, which a call with tx would not see",
      "Leave out tx, use another name, or wait until those keys have expired.",
    );
  if (names.size >= NAMES_MAX) names.clear();
  names.set(name, now + TRUST_MS);
}
