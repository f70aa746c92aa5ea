/** Tests what the store enforces even for a procedure that checks nothing, and known attacks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { fail } from "../../../src/base/errors.ts";
import { FIRE_DEADLINE, fireDeadline } from "../../../src/contract/deadline.ts";
import { procedureSet, type Tx } from "../../../src/contract/procedure.ts";
import { take } from "../../../src/mechanisms/aggregation/limit/procedures.ts";
import { queueSteps } from "../../../src/mechanisms/assignment/queue/procedures.ts";
import { FIRE } from "../../../src/mechanisms/assignment/schedule/procedures.ts";
import { batchProcedure } from "../../../src/mechanisms/kit/records/batch.ts";
import * as is from "../../../src/mechanisms/kit/records/schema.ts";
import { onceSteps } from "../../../src/mechanisms/suppression/once/procedures.ts";
import { ProcedureStore } from "../../support/procedure-store.ts";
import { b, proc, put, run } from "../keyspace/head-fixture.ts";
import { codeOf, contents, HOME, setDeadline, SharedStore } from "./shared-store.ts";

type Body = (tx: Tx) => unknown;
const BODY = { name: "body", contention: () => "" };
const MIB = b("x".repeat(1 << 20));
const storeWith = (body: Body): SharedStore => new SharedStore([proc("body", body)]);
const keysOf = (store: SharedStore): Bytes[] => contents(store.base).map(({ key }) => key);
const schedule = (store: SharedStore) => store.asTenant(run(setDeadline.name, ["ns/a/t", "body"]));

test("[AUTH-20] a deadline cannot do what its setter may not do", () => {
  const bodies: Body[] = [
    (tx) => tx.get(b("ns/b/k")),
    (tx) => tx.range(HOME, b("ns/c")),
    (tx) => tx.delete(b("ns/b/k")),
    (tx) => tx.put(b("due/0000000000000001/ns/a/"), b("{}")),
    (tx) => tx.put(b("ns/a/k"), b(""), { lease: 5n }),
    (tx) => tx.setDeadline(1, "ns/b/k", BODY, null),
    (tx) => tx.cancelDeadline(1, "ns/b/k"),
  ];
  for (const body of bodies) {
    const store = storeWith(body);
    store.asSystem({ kind: "leaseGrant", id: 5n, ttlMs: 9_000 });
    store.asSystem(put("ns/b/k", "", 5n));
    assert.equal(codeOf(store.asTenant(run("body"))), "PERMISSION_DENIED", String(body));
    // The second deadline inherits its permissions from the first.
    store.asTenant(run(setDeadline.name, ["ns/a/t", setDeadline.name, ["ns/a/t", "body"]]));
    assert.deepEqual(store.fire(2).map(codeOf), ["ok", "PERMISSION_DENIED"], String(body));
  }
});

test("[AUTH-20] a deadline still fires after its user is deleted", () => {
  const store = storeWith((tx) => tx.put(b("ns/a/k"), b("")));
  schedule(store);
  assert.ok(store.asSystem({ kind: "auth", order: { kind: "deleteUser", name: "tenant" } }).ok);
  store.fire(1);
  assert.deepEqual(keysOf(store), ["ns/a/k"]);
});

test("[AUTH-20] a client's poller does not fire a deadline that has limited permissions", () => {
  const store = new SharedStore();
  schedule(store);
  const record = contents(store.base)[0] ?? assert.fail();
  const client = new ProcedureStore();
  client.kvs.set(record.key, record);
  const fire = fireDeadline(procedureSet([proc("body", () => {})]));
  assert.throws(() => client.run(fire, record), { code: "PERMISSION_DENIED" });
});

test("[AUTH-20] a rate limit's sweep does not delete another namespace", () => {
  const store = new SharedStore();
  store.asSystem(put("ns/b/k", "kept"));
  const policies = [{ algorithm: "sliding-counter", count: 1, periodMs: 100, burst: 1 }];
  const step = { prefix: ["/a/zz"], keys: ["/a/k"], cost: 1, waitMs: 0, policies };
  store.asTenant(run(take.name, [step], "ns"));
  store.fire(10);
  assert.equal(store.read("ns/b/k"), "kept");
});

test("[AUTH-21] a forged schedule adds no job to a foreign queue", () => {
  const store = new SharedStore();
  const target = {
    queue: "pay",
    schedule: "x",
    job: { payload: "forged", retry: { attempts: 1 } },
  };
  const plan = { times: { everyMs: 500 }, overlap: "allow", misfire: "all", attempts: 1, target };
  store.asTenant(put("ns/a/sx", JSON.stringify({ layout: 1, since: 1_000, last: 1_000, plan })));
  const args = { key: "ns/a/sx", queue: "pay" };
  for (const name of [FIRE.name, FIRE_DEADLINE])
    assert.equal(codeOf(store.asTenant(run(name, args))), "PERMISSION_DENIED");
  store.asTenant(run(setDeadline.name, [args.key, FIRE.name, args]));
  store.fire(10);
  assert.deepEqual(contents(store.base, "q/"), []);
});

test("[PROC-BYTES] anything but a byte string is refused, and nothing is written", () => {
  for (const bad of ["\u0141", ["w"], 7, null] as never[]) {
    const bodies: Body[] = [
      (tx) => tx.put(bad, b("")),
      (tx) => tx.put(b("k"), bad),
      (tx) => tx.delete(bad),
      (tx) => tx.get(bad),
      (tx) => tx.range(b("k"), bad),
      (tx) => tx.setDeadline(1, bad, BODY, null),
      (tx) => tx.setDeadline(1, "k", BODY, null, bad),
      (tx) => tx.setDeadline(NaN, "k", BODY, null),
    ];
    for (const store of bodies.map(storeWith)) {
      const nested = { kind: "txn", compare: [], success: [put(bad, "")], failure: [] } as const;
      for (const command of [run("body"), run("body", null, HOME), put("k", bad), nested])
        assert.equal(codeOf(store.asSystem(command)), "INVALID");
      assert.deepEqual(keysOf(store), []);
    }
  }
});

test("[PROC-BYTES] a wide key of once, or a list as a worker's name, leaves snapshots intact", () => {
  const store = new SharedStore();
  const begin = {
    do: "begin",
    claim: "c",
    print: "",
    claimMs: 1,
    keepMs: 1e6,
    hold: false,
    salt: "s",
  };
  const steps = ["o/x/\u0141", "o/x/B"].map((key) => ({ ...begin, key }));
  const turn = {
    do: "turn",
    by: "tenant",
    prefix: "q/x/",
    worker: ["w"],
    turn: 1,
    claimMs: 1e5,
    reports: [],
    want: 1,
  };
  for (const call of [run(onceSteps.name, steps, HOME), run(queueSteps.name, [turn], HOME)])
    assert.match(JSON.stringify(store.asTenant(call)), /INVALID/);
  assert.deepEqual(
    contents(store.restored()).map(({ key }) => key),
    keysOf(store),
  );
});

test("[PROC-SIZE] bytes read, written and returned are bounded, even if the error is caught", () => {
  const times = (count: number, each: (at: number) => unknown): void =>
    assert.throws(() => Array.from({ length: count }, (_, at) => each(at)));
  const bodies: Body[] = [
    (tx) => times(17, () => tx.get(b("big"))),
    (tx) => times(17, () => tx.range(b("a"), b("z"))),
    (tx) => times(5, (at) => tx.put(b(`k${at}`), MIB)),
    () => Array.from({ length: 100_000 }, () => MIB),
  ];
  for (const store of bodies.map(storeWith)) {
    store.asSystem(put("big", MIB));
    assert.equal(codeOf(store.asSystem(run("body"))), "TOO_LARGE");
  }
  const reply = storeWith(() => assert.fail(MIB)).asSystem(run("body"));
  assert.ok(JSON.stringify(reply).length < 5_000);
});

test("[PROC-SIZE] keys that are scanned but not returned count too", () => {
  const scan = proc("body", (tx) => {
    for (let left = 1_000; left > 0; left--) tx.byAge(b("k"), b("l"), { limit: 1 });
  });
  const store = new SharedStore([{ ...scan, isBatch: true }]);
  for (let at = 0; at <= 1_000; at++) store.asSystem(put(`k${1_000 + at}`, ""));
  assert.equal(codeOf(store.asSystem(run("body"))), "TOO_LARGE");
});

test("[PROC-STEP] a step that throws leaves the earlier writes and deadlines as they were", () => {
  const steps = batchProcedure("steps", is.integer, (tx, at) => {
    tx.put(b("k"), b(String(at)));
    tx.cancelDeadline(at - 1, "k");
    tx.setDeadline(at, "k", BODY, null);
    if (at === 6) throw fail("LAYOUT", { object: "", what: "", remedy: "" });
  });
  const store = new SharedStore([steps]);
  store.asTenant(run("steps", [5, 6], HOME));
  assert.deepEqual(keysOf(store), ["due/0000000000000005/ns/a/k", "ns/a/k"]);
  assert.equal(store.read("ns/a/k"), "5");
});
