/**
 * Converts the keys of a store to the current data format.
 *
 * Formats 1 and 2 have the same number in a store, and a store can hold records of both. So each
 * converter recognises the earlier form of a record by its content.
 *
 * Invariants:
 * - I1 A converter leaves current records alone. So an upgrade can be interrupted and repeated, and
 *   several processes can run it while another one already works.
 * - I2 The keys that belong to one record change together, and only if none has changed meanwhile.
 * - I3 A value that no converter recognises stays as it is.
 * - I4 The caller runs no procedure and fires no deadline before the upgrade has ended. It then
 *   records the new format.
 *
 * Cost: reads all keys of the primitives in `CONVERTERS` once.
 */
import { after, type Bytes } from "../base/bytes.ts";
import type { KeyValue } from "../contract/requests.ts";
import { upgradeDeadline } from "./calls.ts";
import { Change, type OldStore } from "./change.ts";
import { upgradeLimit } from "./limit.ts";
import { upgradeOnce } from "./once.ts";
import { upgradeDispatch, upgradeLock, upgradeSchedule, upgradeWindows } from "./others.ts";
import { upgradeQueue, upgradeSaga } from "./queue.ts";
import type { Converter, Stored } from "./record.ts";

/** The converter for the keys that begin with each prefix, in any namespace. */
const CONVERTERS: Readonly<Record<string, Converter>> = {
  "dispatch/": upgradeDispatch,
  "election/": upgradeLock,
  "l/": upgradeLimit,
  "lock/": upgradeLock,
  "o/": upgradeOnce,
  "outbox/": upgradeQueue,
  "q/": upgradeQueue,
  "saga/": upgradeSaga,
  "schedule/": upgradeSchedule,
  "windows/": upgradeWindows,
};
const PAGE = 256;

export async function upgradeKeys(store: OldStore): Promise<void> {
  await upgradeNamespace(store, "");
  await upgradeRange(store, "", "due/", upgradeDeadline);
}

async function upgradeNamespace(store: OldStore, namespace: string): Promise<void> {
  for (const [root, convert] of Object.entries(CONVERTERS))
    await upgradeRange(store, namespace, root, convert);
  const nested = `${namespace}ns/`;
  for (let from = nested as Bytes; ;) {
    const [kv] = await store.range(from, endOf(nested), 1);
    if (kv === undefined) return;
    const inner = kv.key.slice(0, kv.key.indexOf("/", nested.length) + 1);
    if (inner !== "") await upgradeNamespace(store, inner);
    from = inner === "" ? after(kv.key) : endOf(inner);
  }
}

async function upgradeRange(
  store: OldStore,
  namespace: string,
  root: string,
  convert: Converter,
): Promise<void> {
  const start = namespace + root;
  const storedOf = ({ key, value }: KeyValue): Stored => {
    const prefix = key.slice(0, key.indexOf("/", start.length) + 1);
    return { key, value, namespace, prefix, rest: key.slice(prefix.length) };
  };
  for (let from = start as Bytes; ;) {
    const page = await store.range(from, endOf(start), PAGE);
    if (page.length === 0) return;
    let change = new Change(store);
    for (const kv of page) {
      change.dependOn(kv);
      await convert(storedOf(kv), change);
      if (!change.isFull && kv !== page.at(-1)) continue;
      // After a conflict, the page is read again from the first record of this change.
      if (change.writes.size > 0 && !(await store.commit(change))) break;
      from = after(kv.key);
      change = new Change(store);
    }
  }
}

/** Returns the first key after all that begin with `prefix`, which ends with a slash. */
function endOf(prefix: string): Bytes {
  return `${prefix.slice(0, -1)}0` as Bytes;
}
