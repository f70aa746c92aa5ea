/** A `Storage` in memory: a sorted array, on which one transaction runs at a time. */
import type { Storage, StorageRow } from "../../src/sdk/own-backend.ts";

/** `isSynchronous` makes it behave like a driver that never waits for I/O. */
export function memoryStorage({ isSynchronous = false } = {}): Storage {
  const rows: StorageRow[] = [];
  let last: Promise<unknown> = Promise.resolve();
  const indexOf = (key: string): number => {
    let [low, high] = [0, rows.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((rows[middle]?.key ?? "") < key) low = middle + 1;
      else high = middle;
    }
    return low;
  };
  /** Replaces the row of `key` with `next`. Returns a function that undoes this. */
  const replace = (key: string, ...next: readonly StorageRow[]): (() => unknown) => {
    const at = indexOf(key);
    const before = rows.splice(at, rows[at]?.key === key ? 1 : 0, ...next);
    return () => replace(key, ...before);
  };
  return {
    label: "storage in memory",
    durability: "process",
    transaction: (work) => {
      const undo: (() => unknown)[] = [];
      const result = last
        .then(() => (isSynchronous ? undefined : new Promise(setImmediate)))
        .then(() =>
          work({
            nowMs: Date.now(),
            range: async (from, end, limit) =>
              rows.slice(indexOf(from), Math.min(indexOf(end), indexOf(from) + limit)),
            put: async (key, value) => undo.push(replace(key, { key, value })),
            delete: async (key) => undo.push(replace(key)),
          }),
        );
      last = result.catch(() => undo.reverse().forEach((each) => each()));
      return result;
    },
  };
}
