import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { prng } from "../../../src/base/prng.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import { COMMIT_REVISION, encodeResult } from "../../../src/contract/commit-revision.ts";
import { deadlineKey } from "../../../src/contract/deadline.ts";
import { decodeData } from "../../../src/contract/json-data.ts";
import type { Tx } from "../../../src/contract/procedure.ts";
import { Suspension } from "../../../src/contract/suspension.ts";
import { ProcedureTx } from "../../../src/contract/procedure-tx.ts";
import { b, HeadFixture, proc, put, run } from "./head-fixture.ts";

test("[PROC-ATOMIC] when a procedure throws, only its own writes are discarded", () => {
  const fixture = new HeadFixture({}, [
    proc("t/throws@1", (tx) => {
      tx.put(b("half"), b("1"));
      throw new TypeError("boom");
    }),
    proc("t/writes@1", (tx) => {
      tx.put(b("whole"), b("1"));
      return { at: tx.commitRevision, now: tx.now, list: [tx.commitRevision] };
    }),
  ]);
  const { result, revision } = fixture.ok(run("t/writes@1"));
  assert.deepEqual(decodeData(result), { at: revision, now: fixture.time, list: [revision] });
  const reply = fixture.send(run("t/throws@1"));
  assert.ok(!reply.ok);
  assert.deepEqual([reply.failure.code, reply.failure.outcome], ["INVALID", "definite"]);
  assert.match(reply.failure.what, /boom/);
  fixture.assertRejects(run("t/none@1"), "PROCEDURE_UNKNOWN");
  fixture.commit();
  assert.deepEqual([fixture.read("half"), fixture.read("whole")], [undefined, "1"]);
});

test("[PROC-REVISION] a procedure cannot use the commitRevision placeholder as a number, store it or print it", () => {
  const fixture = new HeadFixture({}, [
    proc("t/compares@1", (tx) => tx.commitRevision > 3),
    proc("t/adds@1", (tx) => tx.commitRevision + 1),
    proc("t/stores@1", (tx) => tx.put(b("k"), b(JSON.stringify({ at: tx.commitRevision })))),
    proc("t/prints@1", (tx) => `${tx.commitRevision}`),
  ]);
  for (const name of ["compares", "adds", "stores", "prints"])
    fixture.assertRejects(run(`t/${name}@1`), "INVALID");
  assert.equal(fixture.head.openCount, 0);
});

test("[PROC-JSON] a procedure gets a copy of its arguments and must return JSON data", () => {
  const fixture = new HeadFixture({}, [
    proc("t/mutates@1", (_tx, args: { n: number }) => ++args.n),
    proc("t/bigint@1", () => ({ id: 5n })),
    proc("t/nan@1", () => Number.NaN),
    proc("t/cycle@1", () => {
      const loop: Record<string, unknown> = {};
      loop["self"] = loop;
      return loop;
    }),
  ]);
  const args = { n: 1 };
  assert.equal(fixture.result(run("t/mutates@1", args)), 2);
  assert.equal(args.n, 1);
  for (const name of ["bigint", "nan", "cycle"])
    fixture.assertRejects(run(`t/${name}@1`), "INVALID");
});

test("[PROC-JSON] a result has only own fields, and filling in its revision changes no constant", () => {
  class Row {
    readonly id = 1;
    toJSON(): string {
      return "unchecked";
    }
  }
  const constant = { rows: [new Row(), { at: [COMMIT_REVISION] }], gone: undefined };
  for (const revision of [7, 8]) {
    const encoded = encodeResult(constant, revision, "test");
    assert.equal(encoded, `{"rows":[{"id":1},{"at":[${revision}]}]}`);
  }
});

test("[PROC-LIMITS] a procedure fails with more than 96 reads or 96 writes, or with an unknown lease", () => {
  const many = (count: number, step: (tx: Tx, at: number) => void) => (tx: Tx) => {
    for (let at = 0; at < count; at++) step(tx, at);
  };
  const reads = (tx: Tx, at: number): void => void tx.get(b(`k${at}`));
  const writes = (tx: Tx, at: number): void => tx.put(b(`k${at}`), b(""));
  const fixture = new HeadFixture({}, [
    proc("t/r96@1", many(96, reads)),
    proc("t/r97@1", many(97, reads)),
    proc("t/w96@1", many(96, writes)),
    proc("t/w97@1", many(97, writes)),
    proc("t/lease@1", (tx) => tx.put(b("k"), b(""), { lease: 5n })),
  ]);
  fixture.ok(run("t/r96@1"));
  fixture.ok(run("t/w96@1"));
  fixture.assertRejects(run("t/r97@1"), "TOO_MANY_OPERATIONS");
  fixture.assertRejects(run("t/w97@1"), "TOO_MANY_OPERATIONS");
  fixture.assertRejects(run("t/lease@1"), "LEASE_NOT_FOUND");
});

test("[PROC-TX] get, range and byAge see the procedure's own writes", () => {
  const keys = (kvs: readonly { readonly key: Bytes }[]): string => kvs.map((kv) => kv.key).join();
  const fixture = new HeadFixture({}, [
    proc("t/reads@1", (tx) => {
      tx.delete(b("b"));
      tx.put(b("a"), b("new"));
      return [
        tx.get(b("b")) === undefined,
        tx.get(b("a"))?.version,
        keys(tx.range(b("a"), b("z"))),
        keys(tx.range(b("a"), b("z"), { limit: 2, reverse: true })),
        keys(tx.byAge(b("a"), b("z"))),
        keys(tx.byAge(b("a"), b("z"), { limit: 1 })),
      ];
    }),
  ]);
  for (const key of ["d", "c", "b"]) fixture.ok(put(key, ""));
  fixture.commit();
  assert.deepEqual(fixture.result(run("t/reads@1")), [true, 1, "a,c,d", "d,c", "d,c,a", "d"]);
});

test("[PROC-TX] a range with a limit skips the keys that the procedure has deleted", () => {
  const first = (kvs: readonly { readonly key: Bytes }[]): string | undefined => kvs[0]?.key;
  const fixture = new HeadFixture({}, [
    proc("t/limits@1", (tx) => {
      tx.delete(b("b"));
      tx.delete(b("d"));
      return [
        first(tx.range(b("a"), b("z"), { limit: 1 })),
        first(tx.range(b("a"), b("z"), { limit: 1, reverse: true })),
        first(tx.byAge(b("a"), b("z"), { limit: 1 })),
      ];
    }),
  ]);
  for (const key of ["d", "c", "b"]) fixture.ok(put(key, ""));
  assert.deepEqual(fixture.result(run("t/limits@1")), ["c", "c", "c"]);
});

test("[PROC-PREFIX] a prefix applies to a procedure's keys and to the procedures that it schedules", () => {
  const target = proc("t/target@1", (tx, args: { to: string }) => tx.put(b("hit"), b(args.to)));
  const fixture = new HeadFixture({}, [
    target,
    proc("t/arm@1", (tx) => {
      tx.setDeadline(5_000, "o", target, { to: "x" } as never);
      return tx.range(b("a"), b("z")).map((kv) => kv.key);
    }),
  ]);
  fixture.ok(put("in/k", "1"));
  fixture.ok(put("k", "1"));
  assert.deepEqual(fixture.result(run("t/arm@1", null, "in/")), ["k"]);
  fixture.commit();
  const key = deadlineKey(5_000, "in/o");
  const record = fixture.base.get(key);
  assert.ok(record !== undefined, "the deadline must be in the global index");
  const fire = run("ordering/deadline/fire@1", { key, modRevision: record.modRevision });
  fixture.assertRejects(fire, "PERMISSION_DENIED");
  fixture.identity = SYSTEM;
  assert.equal(fixture.result(fire), "early");
  fixture.time = 5_000;
  assert.equal(fixture.result(fire), "fired");
  assert.equal(fixture.result(fire), "gone");
  fixture.commit();
  assert.deepEqual(
    [fixture.read("in/hit"), fixture.read("hit"), fixture.base.get(key)],
    ["x", undefined, undefined],
  );
});

test("[PROC-STRICT] strict mode rejects a stateful procedure by name and accepts a pure procedure", () => {
  let calls = 0;
  const strict = new HeadFixture({ strict: prng(1) }, [
    proc("t/counts@1", (tx) => tx.put(b("n"), b(String(++calls)))),
    proc("t/pure@1", (tx) => {
      const before = tx.get(b("n"))?.value ?? "0";
      tx.put(b("n"), b(`${before}1`));
      return [before, tx.commitRevision];
    }),
  ]);
  const reply = strict.send(run("t/counts@1"));
  assert.ok(!reply.ok && reply.failure.object === "procedure t/counts@1");
  for (let at = 0; at < 20; at++) strict.ok(run("t/pure@1"));
  strict.commit();
  assert.equal(strict.base.get(b("n"))?.version, 20);
});

test("[PROC-STRICT] a run that is suspended to fetch data is discarded, even if the procedure catches the Suspension", () => {
  const fixture = new HeadFixture({ strict: prng(1) }, [
    proc("t/swallows@1", (tx) => {
      for (let at = 0; at < 6; at++) {
        try {
          tx.get(b(`k${at}`));
        } catch {
          // Swallow the `Suspension` on purpose. See rule R5 in src/contract/procedure.ts.
        }
      }
      tx.put(b("n"), b("1"));
      return "done";
    }),
  ]);
  for (let at = 0; at < 50; at++) assert.equal(fixture.result(run("t/swallows@1")), "done");
  fixture.commit();
  assert.equal(fixture.base.get(b("n"))?.version, 50);
});

test("[PROC-STRICT] once a read throws Suspension (data not fetched yet), all later reads and writes throw it too", () => {
  const absent = (): never => {
    throw new Suspension();
  };
  const tx = new ProcedureTx(
    { tokenBase: 0, get: absent, range: absent, byAge: absent },
    { name: "t/p@1" },
    0,
  );
  tx.put(b("before"), b("1"));
  assert.throws(() => tx.get(b("k")), Suspension);
  assert.equal(tx.poisoned, true);
  assert.throws(() => tx.put(b("k"), b("1")), Suspension);
  assert.throws(() => tx.delete(b("k")), Suspension);
  assert.throws(() => tx.range(b("k"), b("l")), Suspension);
  assert.deepEqual(
    tx.writes.map((write) => write.key),
    ["before"],
  );
});
