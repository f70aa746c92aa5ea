/** Tests how often a range read pauses for other work when the range contains deleted keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../base/bytes.ts";
import type { RangeRequest, RangeResponse } from "./requests.ts";
import { Base } from "../store/keyspace/base.ts";
import type { Change } from "../store/keyspace/effects.ts";

const DELETED = 10_000;

function commit(base: Base, changes: readonly Change[]): void {
  const transactions = [{ revision: base.revision + 1, changes, meta: [] }];
  base.apply({ index: base.appliedIndex + 1, term: 1, time: base.time + 1, transactions }, 0);
}

/** Returns a store with one live key in the middle of many deleted keys. */
function storeWithDeletedKeys(): Base {
  const base = new Base();
  const keys = Array.from({ length: DELETED }, (_, at) => `k/${at}` as Bytes);
  const value = "" as Bytes;
  commit(
    base,
    keys.map((key) => ({ kind: "put", key, value, lease: 0n })),
  );
  commit(
    base,
    keys.map((key) => ({ kind: "delete", key })),
  );
  commit(base, [{ kind: "put", key: "k/5" as Bytes, value, lease: 0n }]);
  return base;
}

/** Runs a range request. Returns the number of generator steps that it took, and the response. */
function runRange(base: Base, request: RangeRequest): readonly [number, RangeResponse] {
  const work = base.range(request);
  assert.ok(!("code" in work));
  for (let count = 1; ; count++) {
    const step = work.next();
    if (step.done === true) return [count, step.value];
  }
}

const all = { kind: "range", key: "k/" as Bytes, end: "k0" as Bytes } as const;

test("[BASE-9] a range read at the current revision does not scan deleted keys", () => {
  const [count, response] = runRange(storeWithDeletedKeys(), all);
  assert.deepEqual(
    response.kvs.map(({ key }) => key),
    ["k/5"],
  );
  assert.equal(count, 1);
});

test("[BASE-9] a range read at a past revision pauses regularly while it scans deleted keys", () => {
  const base = storeWithDeletedKeys();
  const [count, response] = runRange(base, { ...all, revision: base.revision - 1 });
  assert.equal(response.count, 0);
  assert.ok(count >= DELETED / 1_024, `${count} steps`);
});
