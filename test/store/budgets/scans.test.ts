/** Tests that one request scans and returns a bounded amount, and that ordinary large reads work. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type {
  Compare,
  RangeRequest,
  TxnOperation,
  TxnRequest,
} from "../../../src/contract/requests.ts";
import { codeOf, SharedStore } from "../isolation/shared-store.ts";
import { Machine } from "../durability/machine.ts";
import { b, proc, put, run } from "../keyspace/head-fixture.ts";

const KEYS = 20_000;
const ALL = { key: b("ns/a/"), end: b("ns/a0") };
const RANGE: RangeRequest = { kind: "range", ...ALL };
const times = <T>(length: number, make: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => make(at));
const txn = (success: readonly TxnOperation[], compare: readonly Compare[] = []): TxnRequest => ({
  kind: "txn",
  compare,
  success,
  failure: [],
});
/** A transaction with 300 copies of `operation`. */
const nested = (operation: TxnOperation): TxnRequest =>
  txn(times(10, () => txn(times(30, () => operation))));

const attach = proc("attach", (tx) => {
  for (let at = 0; at < 90; at++) tx.put(b(`ns/a/new${at}`), b(""), { lease: 1n });
});

function filledStore(): SharedStore {
  const store = new SharedStore([attach]);
  store.asTenant({ kind: "leaseGrant", id: 1n, ttlMs: 60_000 });
  for (let page = 0; page < KEYS / 100; page++)
    store.asSystem(txn(times(100, (at) => put(`ns/a/${page}/${at}`, "", 1n))));
  return store;
}
const store = filledStore();

const exists = { ...ALL, result: "greater", target: { kind: "version", value: 0 } } as const;
const EXPENSIVE: Readonly<Record<string, TxnOperation>> = {
  compares: txn(
    [],
    times(64, () => exists),
  ),
  counts: { ...RANGE, countOnly: true },
  "filtered ranges": { ...RANGE, maxModRevision: 1 },
  "sorted ranges": { ...RANGE, limit: 1, sort: { target: "mod", order: "descend" } },
  "ranges of a past revision": { ...RANGE, revision: 1 },
};

for (const [name, operation] of Object.entries(EXPENSIVE))
  test(`[HEAD-BUDGET] a transaction of many ${name} is refused, but a few work`, () => {
    const one = operation.kind === "txn" ? txn([], [exists]) : operation;
    assert.equal(codeOf(store.asTenant(txn([one, one, one]))), "ok");
    const many = nested(operation);
    const reply = store.asTenant(txn([put("ns/a/written", ""), ...many.success]));
    assert.equal(
      !reply.ok && `${reply.failure.code} ${reply.failure.outcome}`,
      "TOO_LARGE definite",
    );
    assert.equal(store.read("ns/a/written"), undefined);
  });

test("[HEAD-BUDGET] a request reads the keys of a lease once, however many keys it attaches", () => {
  const { keys } = store.base.leases.get(1n) ?? assert.fail();
  let passes = 0;
  keys[Symbol.iterator] = () => (passes++, keys.values());
  const puts = times(100, (at) => put(`ns/a/new${at}`, "", 1n));
  for (const command of [txn(puts), run(attach.name)]) {
    passes = 0;
    assert.equal(codeOf(store.asTenant(command)), "ok");
    assert.equal(passes, 1);
  }
});

test("[HEAD-BUDGET] a range stops at half of the quota, and its pages and its count work", async () => {
  const machine = new Machine();
  const driver = await machine.open({ disk: undefined, quotaBytes: 64 << 20 });
  const value = "x".repeat(1 << 20);
  for (let at = 0; at < 40; at++) await machine.send(driver, put(`ns/a/${at}`, value));
  for (const request of [RANGE, txn([RANGE]), txn(times(40, () => ({ ...RANGE, limit: 1 })))])
    await assert.rejects(machine.send(driver, request), { code: "TOO_LARGE", message: /in pages/ });
  assert.equal((await machine.send(driver, { ...RANGE, limit: 30 })).kvs.length, 30);
  assert.equal((await machine.send(driver, { ...RANGE, keysOnly: true })).kvs.length, 40);
});
