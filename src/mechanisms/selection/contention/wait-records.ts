/**
 * The stored edges of the wait graph, for deadlock detection.
 *
 * A call with `within` that has to wait writes one record per held key. The record names the places
 * where the call waits. It is attached to the session's lease and deleted when the call leaves the
 * queue. Once the call holds the lock, the record has no effect.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { type Fields, fieldsIn, fieldsOf, integerIn, stringIn } from "../../kit/records/fields.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { Rule } from "./rules.ts";

const WAITS = "selection/waits/";

/** Identifies a holder's or waiter's entry in a lock's queue. */
export interface Place {
  readonly prefix: string;
  readonly key: string;
}

/**
 * An edge of the wait graph. A caller holds one lock, whose key is `held`. It does not release that
 * lock before it has acquired all locks in `places`.
 */
export interface Wait {
  readonly layout: 1;
  readonly held: string;
  readonly places: readonly Place[];
  readonly rule: Rule;
}

/** A caller that is about to wait. `held` has the lock keys that it holds already. */
interface Within extends Place {
  readonly held?: readonly string[] | undefined;
  /** The session's lease id in decimal. */
  readonly lease: string;
  readonly rule: Rule;
}

/** Returns the key of a wait record. `suffix` is the waiter's key without its prefix. */
export function waitsKey(held: string, suffix: string): Bytes {
  return `${WAITS}${held}/${suffix}` as Bytes;
}

/**
 * Records for each held key which locks its holder is waiting for. Deadlock detection reads these
 * records.
 */
export function writeWaits(tx: Tx, within: Within, found: readonly Place[]): void {
  if (within.held === undefined) return;
  const places = found.map(({ prefix, key }) => ({ prefix, key }));
  const [suffix, lease] = [within.key.slice(within.prefix.length), BigInt(within.lease)];
  for (const held of within.held) {
    const wait: Wait = { layout: 1, held, places, rule: within.rule };
    tx.put(waitsKey(held, suffix), utf8(JSON.stringify(wait)), { lease });
  }
}

/**
 * Returns the wait records of this lock's holders, newest first. Each record lists the other locks
 * that a holder is waiting for. An older wait has usually ended.
 */
export function readWaits(tx: Tx, prefix: Bytes): readonly Wait[] {
  const from = (WAITS + prefix) as Bytes;
  const kvs = tx.range(from, prefixEnd(from));
  return kvs
    .toSorted((a, b) => b.createRevision - a.createRevision)
    .flatMap((kv) => decodeWait(kv.value) ?? []);
}

/** Decodes a wait record. Returns undefined if it is invalid or has an unknown layout. */
function decodeWait(value: Bytes): Wait | undefined {
  const given = fieldsOf(value);
  const held = stringIn(given, "held");
  const rule = decodeRule(fieldsIn(given.get("rule")));
  const places = given.get("places");
  if (given.get("layout") !== 1 || held === undefined || rule === undefined) return undefined;
  return Array.isArray(places)
    ? { layout: 1, held, places: places.flatMap(decodePlace), rule }
    : undefined;
}

function decodePlace(read: unknown): readonly Place[] {
  const given = fieldsIn(read);
  const prefix = stringIn(given, "prefix") ?? "";
  const key = stringIn(given, "key");
  return prefix === "" || key === undefined ? [] : [{ prefix, key }];
}

function decodeRule(given: Fields): Rule | undefined {
  const kind = given.get("kind");
  if (kind === "first" || kind === "phase") return { kind };
  const permits = integerIn(given, "permits");
  return kind === "permits" && permits !== undefined ? { kind, permits } : undefined;
}
