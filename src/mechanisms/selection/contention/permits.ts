/**
 * Stores a semaphore's number of permits. The number from the latest call applies to all
 * contenders.
 *
 * The value is a plain number. If the number changes while there are holders, the value becomes
 * JSON that also identifies the youngest holder.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { fieldsOf, integerIn } from "../../kit/records/fields.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { isContender, isNewer, newerLayoutError } from "./layout.ts";
import type { Rule } from "./rules.ts";

type Permits = Rule & { readonly kind: "permits" };

/**
 * Returns the key that stores a semaphore's number of permits. The extra `/` keeps this key from
 * counting as a holder or waiter.
 */
export function permitsKey(prefix: string): Bytes {
  return `${prefix}policy/permits` as Bytes;
}

/**
 * Returns the semaphore's stored permit limit, or undefined if there is none. Throws LAYOUT if a
 * newer version wrote it.
 */
export function readPermits(tx: Tx, prefix: Bytes): Permits | undefined {
  const kv = tx.get(permitsKey(prefix));
  return kv && decodePermits(kv);
}

export function decodePermits(kv: Pick<KeyValue, "key" | "value">): Permits | undefined {
  if (isNewer(kv)) throw newerLayoutError(`permits ${text(kv.key)}`);
  const plain = Number(kv.value);
  const given = fieldsOf(kv.value);
  const permits = Number.isNaN(plain) ? integerIn(given, "permits") : plain;
  if (permits === undefined || !Number.isSafeInteger(permits) || permits < 1) return undefined;
  return { kind: "permits", permits, kept: integerIn(given, "kept") };
}

export function storePermits(tx: Tx, prefix: Bytes, { permits, kept = 0 }: Permits): void {
  const value = kept === 0 ? permits : { layout: 1, permits, kept };
  tx.put(permitsKey(prefix), utf8(JSON.stringify(value)));
}

/**
 * Deletes the stored number of permits if `leaving` is the last holder or waiter, so that an unused
 * semaphore leaves no key behind. In a long queue, it first reads the keys that sort after
 * `leaving`. A read from the start would have to skip all keys that this commit has deleted.
 */
export function deleteUnusedPermits(tx: Tx, prefix: Bytes, leaving: Bytes, isLong = false): void {
  for (const from of isLong && leaving.startsWith(prefix) ? [leaving, prefix] : [prefix]) {
    // Reading three keys is enough: the leaving caller's key, the permits key, and one more to show
    // that the semaphore is still in use.
    const some = tx.range(from, prefixEnd(prefix), { limit: 3 });
    if (some.some(({ key }) => key !== leaving && isContender(prefix, key))) return;
  }
  tx.delete(permitsKey(prefix));
}
