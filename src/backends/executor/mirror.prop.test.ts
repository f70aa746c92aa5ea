/** Compares the mirror with a Map of the store, and with a set of the keys that it should know. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { after, type Bytes } from "../../base/bytes.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { Mirror } from "./mirror.ts";
import type { Change, Omission, Range } from "./port.ts";

/** In key order. Some of them are adjacent, with no key between them. */
const BOUNDS = ["", "a", "a\0", "a\0\0", "a/1", "b", "b\0", "c", "\xff", "\xff\xff"] as Bytes[];
const KEYS = BOUNDS.slice(1, -1);
const RANGES = BOUNDS.flatMap((from, at) => BOUNDS.slice(at + 1).map((to) => ({ from, to })));

const bound = fc.constantFrom(...BOUNDS);
const snapshots = fc.array(
  fc.record({
    writes: fc.array(fc.tuple(fc.constantFrom(...KEYS), fc.constantFrom(0n, 7n, undefined)), {
      maxLength: 4,
    }),
    omitted: fc.subarray([0, 1, 2, 3]),
    hasChanges: fc.constantFrom(true, true, true, false),
    pages: fc.array(fc.record({ from: bound, to: bound }), { maxLength: 2 }),
  }),
);

const boundsIn = ({ from, to }: Range): Bytes[] => BOUNDS.filter((key) => key >= from && key < to);

test("[EXE-16] the mirror knows exactly the ranges that it has loaded, and equals the store in them", async () => {
  await fc.assert(
    fc.property(snapshots, (steps) => {
      const [mirror, store] = [new Mirror(), new Map<Bytes, KeyValue | undefined>()];
      /** A bound stands for the keys from it up to the next bound. */
      const known = new Set<Bytes>();
      const stored = (range: Range): KeyValue[] =>
        boundsIn(range).flatMap((key) => store.get(key) ?? []);
      let revision = 0;
      for (const { writes, omitted, hasChanges, pages } of steps) {
        const changes = writes.map(([key, lease], at): Change | Omission => {
          const kv = { key, value: key, createRevision: 1, modRevision: ++revision, version: 1 };
          store.set(key, lease === undefined ? undefined : { ...kv, lease });
          // The model can forget a key only if its bound stands for no other key.
          if (!omitted.includes(at) || !BOUNDS.includes(after(key)))
            return { key, kv: store.get(key) };
          known.delete(key);
          return { key, kv: "omitted" };
        });
        mirror.advance({
          revision,
          changes: hasChanges ? changes : undefined,
          pages: pages.map((range) => ({ ...range, kvs: stored(range) })),
          term: undefined,
          posts: [],
          hasWaited: false,
        });
        if (!hasChanges) known.clear();
        for (const key of pages.flatMap(boundsIn)) known.add(key);
        for (const range of RANGES) {
          const gaps = boundsIn(range).filter((key) => !known.has(key));
          const [from, to] = [gaps[0], BOUNDS.find((key) => key > (gaps.at(-1) ?? ""))];
          const part = mirror.unknownPart(range);
          assert.deepEqual([part?.from, part?.to], [from, from === undefined ? undefined : to]);
          if (part === undefined) assert.deepEqual(mirror.entries(range), stored(range));
        }
      }
    }),
  );
});

test("[EXE-16] a mirror of more than 32 MiB is emptied", () => {
  const mirror = new Mirror();
  const value = "v".repeat(1 << 20) as Bytes;
  const fill = (count: number): number => {
    for (let at = 0; at < count; at++) {
      const key = `k${at}` as Bytes;
      mirror.set(key, { key, value, createRevision: 1, modRevision: 1, version: 1, lease: 7n });
    }
    mirror.trim();
    return mirror.entries({ from: "k" as Bytes, to: "l" as Bytes }).length;
  };
  assert.deepEqual([fill(31), fill(31), fill(33)], [31, 31, 0]);
});
