/**
 * Tests the commit pump, which runs procedures in the client and commits them optimistically. The
 * tests use an in-memory keyspace and inject conflicting writes between the pump's requests.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { utf8, type Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import {
  procedure,
  procedureSet,
  type CommitRevision,
  type Procedure,
  type Tx,
} from "../../contract/procedure.ts";
import type { Request } from "../../contract/requests.ts";
import { openDriver } from "../../store/driver/driver.ts";
import { hostClock } from "../../host/clock.ts";
import { hostEntropy } from "../../host/entropy.ts";
import { embeddedKeyspace, MEMORY_GUARANTEE } from "../embedded/embedded.ts";
import { optimistic } from "../../../test/support/optimistic-keyspace.ts";

type Step = (request: Request) => Promise<void> | void;

/** Wraps a keyspace to record its requests and to run a hook before each one. */
function spyOn(keyspace: Keyspace): Keyspace & { readonly sent: Request[]; before: Step } {
  const sent: Request[] = [];
  const spy = {
    ...keyspace,
    sent,
    before: (() => {}) as Step,
    call: (async (request: Request, options) => {
      sent.push(request);
      await spy.before(request);
      return await keyspace.call(request, options);
    }) as Keyspace["call"],
  };
  return spy;
}

describe("commit pump", () => {
  let keyspace: Keyspace;
  let spy: ReturnType<typeof spyOn>;
  let run: Keyspace["run"];
  let named = 0;
  before(async () => {
    const driver = await openDriver({
      disk: undefined,
      clock: hostClock,
      entropy: hostEntropy,
      procedures: procedureSet([]),
      label: "memory:",
    });
    keyspace = embeddedKeyspace({ driver, clock: hostClock, guarantee: MEMORY_GUARANTEE });
  });
  after(() => keyspace.close());

  /** Creates a new pump with an empty cache, and returns an unused key. */
  function resetPump(): Bytes {
    spy = spyOn(keyspace);
    run = optimistic(spy, { clock: hostClock, entropy: hostEntropy, now: () => 1_000 });
    return utf8(`pump/${named++}`);
  }
  const put = async (key: Bytes, value: string): Promise<number> =>
    (await keyspace.call({ kind: "put", key, value: utf8(value) })).revision;
  const read = async (key: Bytes): Promise<string | undefined> =>
    (await keyspace.call({ kind: "range", key })).kvs[0]?.value;
  const commits = (): number =>
    spy.sent.filter((each) => each.kind === "txn" && each.success.some((op) => op.kind !== "range"))
      .length;

  const increment: Procedure<{ readonly key: string }, number> = procedure(
    "test/increment@1",
    (tx, { key }) => {
      const next = Number(tx.get(key as Bytes)?.value ?? 0) + 1;
      tx.put(key as Bytes, utf8(String(next)));
      return next;
    },
    ({ key }) => key,
  );
  const testProcedure = <R>(body: (tx: Tx) => R): Procedure<null, R> =>
    procedure("test/one@1", body, () => `${named}`);

  test("[OPT-1] a write between the read and the commit causes a retry, so no update is lost", async () => {
    const key = resetPump();
    await put(key, "5");
    let interfered = false;
    spy.before = async (request) => {
      const commit = request.kind === "txn" && request.compare.length > 0;
      if (!commit || interfered) return;
      interfered = true;
      await put(key, "10");
    };
    assert.equal((await run(increment, { key })).result, 11);
    assert.equal(await read(key), "11");
  });

  test("[OPT-2] deleting a key from a range that the call has read causes a conflict", async () => {
    const key = resetPump();
    await put(`${key}/a` as Bytes, "1");
    await put(`${key}/b` as Bytes, "1");
    let interfered = false;
    spy.before = async (request) => {
      if (request.kind !== "txn" || request.compare.length === 0 || interfered) return;
      interfered = true;
      await keyspace.call({ kind: "deleteRange", key: `${key}/a` as Bytes });
    };
    const count = testProcedure((tx) => {
      const found = tx.range(`${key}/` as Bytes, `${key}0` as Bytes).length;
      tx.put(`${key}-count` as Bytes, utf8(String(found)));
      return found;
    });
    assert.equal((await run(count, null)).result, 1);
    assert.equal(await read(`${key}-count` as Bytes), "1");
  });

  test("[OPT-3] an attempt with a cache miss commits nothing, even if the procedure catches every exception", async () => {
    const key = resetPump();
    await put(key, "7");
    const swallowing = testProcedure((tx) => {
      let seen = "nothing";
      try {
        seen = tx.get(key)?.value ?? "absent";
      } catch {
        // Swallow the exception, as a careless procedure would.
      }
      try {
        tx.put(`${key}/seen` as Bytes, utf8(seen));
      } catch {
        // Swallow this exception too.
      }
      return seen;
    });
    assert.equal((await run(swallowing, null)).result, "7");
    assert.equal(await read(`${key}/seen` as Bytes), "7");
    const { kvs } = await keyspace.call({ kind: "range", key: `${key}/seen` as Bytes });
    assert.equal(kvs[0]?.version, 1, "written once");
  });

  test("[OPT-4] all reads of an attempt see the same revision", async () => {
    const key = resetPump();
    const [left, right] = [`${key}/l` as Bytes, `${key}/r` as Bytes];
    await put(left, "1");
    await put(right, "1");
    let reads = 0;
    spy.before = async (request) => {
      if (request.kind !== "txn" || request.compare.length > 0 || ++reads !== 2) return;
      await put(left, "2");
      await put(right, "2");
    };
    // The second key depends on the first value, so one request cannot fetch both.
    const both = testProcedure((tx) => {
      const first = tx.get(left)?.value;
      return first === undefined ? "" : `${first}${tx.get(right)?.value ?? ""}`;
    });
    assert.equal((await run(both, null)).result, "11");
    assert.equal(await read(right), "2");
  });

  test("[OPT-5] if a stale cache makes a procedure throw, the caller does not see the error", async () => {
    const key = resetPump();
    await put(key, "0");
    const refusing: Procedure<{ readonly key: string }, string> = procedure(
      "test/refusing@1",
      (tx, { key: at }) => {
        if (tx.get(at as Bytes)?.value === "1") throw new Error("it is one");
        return "fine";
      },
      ({ key: at }) => at,
    );
    // This call leaves "1" in the client's read cache. The put that follows makes the cache stale.
    await run(increment, { key });
    await put(key, "2");
    assert.equal((await run(refusing, { key })).result, "fine");
    await put(key, "1");
    await assert.rejects(run(refusing, { key }), /it is one/);
  });

  test("[OPT-5] a read-only call does not return a stale cached value", async () => {
    const key = resetPump();
    await run(increment, { key });
    await put(key, "41");
    const readKey: Procedure<{ readonly key: string }, string> = procedure(
      "test/look@1",
      (tx, { key: at }) => tx.get(at as Bytes)?.value ?? "",
      ({ key: at }) => at,
    );
    assert.equal((await run(readKey, { key })).result, "41");
  });

  test("[OPT-6] contending calls share commits, and each call sees the writes of the previous one", async () => {
    const key = resetPump();
    const results = await Promise.all(Array.from({ length: 64 }, () => run(increment, { key })));
    const numbers = results.map((each) => each.result).sort((a, b) => a - b);
    assert.deepEqual(
      numbers,
      Array.from({ length: 64 }, (_, at) => at + 1),
    );
    assert.ok(commits() <= 3, `${commits()} commits for 64 calls`);
  });

  test("[OPT-7] calls with ignoresRevisions share a commit, and each sees the keys that earlier calls created", async () => {
    const key = resetPump();
    const append = procedure(
      "test/append@1",
      (tx) => {
        const { length } = tx.range(utf8(`${key}/`), utf8(`${key}0`));
        tx.put(utf8(`${key}/${length}`), key);
        return length;
      },
      () => key,
    );
    const ran = await Promise.all(
      [0, 1, 2].map(() => run({ ...append, ignoresRevisions: true }, null)),
    );
    assert.deepEqual(
      ran.map(({ result }) => result),
      [0, 1, 2],
    );
    assert.equal(spy.sent.length, 2, "one read and one commit");
  });

  test("[OPT-7] calls get separate commits if they use the commit revision, or delete and recreate a key", async () => {
    const key = resetPump();
    const ticket: Procedure<{ readonly key: string; readonly name: string }, CommitRevision> =
      procedure(
        "test/ticket@1",
        (tx, args) => {
          tx.put(`${args.key}/${args.name}` as Bytes, utf8("x"));
          return tx.commitRevision;
        },
        (args) => args.key,
      );
    const tickets = await Promise.all(
      ["a", "b", "c"].map((name) => run(ticket, { key, name }).then((each) => each.result)),
    );
    assert.equal(new Set(tickets).size, 3, "each call gets its own revision");
    const remove: Procedure<{ readonly key: string }, boolean> = procedure(
      "test/remove@1",
      (tx, args) => {
        const there = tx.get(args.key as Bytes) !== undefined;
        tx.delete(args.key as Bytes);
        return there;
      },
      (args) => args.key,
    );
    await put(key, "1");
    const [first, second, third] = await Promise.all([
      run(remove, { key }),
      run(increment, { key }),
      run(remove, { key }),
    ]);
    assert.deepEqual([first.result, second.result, third.result], [true, 1, true]);
    assert.ok(first.revision < second.revision && second.revision < third.revision);
    assert.equal(await read(key), undefined);
  });

  test("[OPT-8] a call with an unknown lease fails without failing the other calls of its batch", async () => {
    const key = resetPump();
    const attach: Procedure<
      { readonly key: string; readonly name: string; readonly lease: string },
      null
    > = procedure(
      "test/attach@1",
      (tx, args) => {
        tx.put(`${args.key}/${args.name}` as Bytes, utf8("x"), { lease: BigInt(args.lease) });
        return null;
      },
      (args) => args.key,
    );
    const outcomes = await Promise.allSettled([
      run(attach, { key, name: "a", lease: "0" }),
      run(attach, { key, name: "b", lease: "999" }),
      run(attach, { key, name: "c", lease: "0" }),
    ]);
    assert.deepEqual(
      outcomes.map((each) => each.status),
      ["fulfilled", "rejected", "fulfilled"],
    );
    const bad = outcomes[1];
    assert.ok(bad?.status === "rejected" && QuorateError.is(bad.reason, "LEASE_NOT_FOUND"));
    assert.equal(bad.reason.outcome, "definite");
  });

  test("[OPT-9] a call that is aborted before its commit has no effect", async () => {
    const key = resetPump();
    const stop = new AbortController();
    spy.before = () => stop.abort();
    const given = run(increment, { key }, { signal: stop.signal });
    await assert.rejects(given, (error) => {
      assert.ok(QuorateError.is(error, "ABORTED"));
      assert.equal(error.outcome, "definite");
      return true;
    });
    spy.before = () => {};
    assert.equal((await run(increment, { key })).result, 1, "the aborted call wrote nothing");
  });

  test("[OPT-10] a commit whose reply is lost fails as indefinite and is not retried", async () => {
    const key = resetPump();
    const lost = { ...spy };
    lost.call = (async (request: Request, options) => {
      const response = await keyspace.call(request, options);
      const writes = request.kind === "txn" && request.success.some((op) => op.kind === "put");
      if (!writes) return response;
      throw new QuorateError({
        code: "UNAVAILABLE",
        outcome: "indefinite",
        retry: "backoff",
        object: "answer",
        what: "was lost",
        remedy: "Read.",
      });
    }) as Keyspace["call"];
    run = optimistic(lost, { clock: hostClock, entropy: hostEntropy, now: () => 1_000 });
    await assert.rejects(run(increment, { key }), (error) => {
      assert.ok(QuorateError.is(error, "UNAVAILABLE"));
      assert.equal(error.outcome, "indefinite");
      return true;
    });
    assert.equal(await read(key), "1", "the increment was applied once");
  });

  test("[SEL-32] the backend requests made for a procedure call use the rest of that call's timeout", async () => {
    const key = resetPump();
    const given: (number | undefined)[] = [];
    const patient: Keyspace = {
      ...keyspace,
      call: (request, options) => {
        given.push(options?.timeoutMs);
        return keyspace.call(request, options);
      },
    };
    const pump = optimistic(patient, { clock: hostClock, entropy: hostEntropy, now: () => 1_000 });
    await pump(increment, { key }, { timeoutMs: 60_000 });
    const [read = 0, commit = 0] = given;
    assert.ok(read < 61_000 && commit <= read && commit > 30_000, given.join());
  });

  test("[OPT-11] a call that conflicts on every attempt fails with CONTENTION", async () => {
    const key = resetPump();
    let turn = 0;
    spy.before = async (request) => {
      if (request.kind === "txn" && request.compare.length > 0) await put(key, String(++turn));
    };
    await assert.rejects(run(increment, { key }), (error) => {
      assert.ok(QuorateError.is(error, "CONTENTION"));
      assert.equal(error.outcome, "definite");
      return true;
    });
    assert.equal(await read(key), String(turn));
  });

  test("[OPT-12] a call with too many conditions for one transaction fails with TOO_MANY_OPERATIONS", async () => {
    const key = resetPump();
    for (let at = 0; at < 200; at++) await put(`${key}/${at}` as Bytes, "1");
    const [from, to] = [`${key}/` as Bytes, `${key}0` as Bytes];
    const all = testProcedure((tx) => {
      tx.put(`${key}-n` as Bytes, utf8(String(tx.range(from, to).length)));
    });
    await assert.rejects(run(all, null), (error) => {
      assert.ok(QuorateError.is(error, "TOO_MANY_OPERATIONS"));
      assert.equal(error.outcome, "definite");
      return true;
    });
    const few = testProcedure((tx) => {
      const oldest = tx.byAge(from, to, { limit: 3 }).map((kv) => kv.key.slice(key.length));
      tx.put(`${key}-n` as Bytes, utf8(oldest.join()));
      return oldest;
    });
    assert.deepEqual((await run(few, null)).result, ["/0", "/1", "/2"]);
    const reading = testProcedure((tx) => tx.range(from, to).length);
    assert.equal((await run(reading, null)).result, 200, "a read-only call has no limit");
  });

  test("[OPT-13] range reads respect limit and order, and see the procedure's own writes", async () => {
    const key = resetPump();
    for (const name of ["c", "a", "b"]) await put(`${key}/${name}` as Bytes, name);
    const [from, to] = [`${key}/` as Bytes, `${key}0` as Bytes];
    const names = (kvs: readonly { readonly value: Bytes }[]): string =>
      kvs.map((kv) => kv.value).join("");
    const readRanges = testProcedure((tx) => {
      tx.delete(`${key}/a` as Bytes);
      tx.put(`${key}/d` as Bytes, utf8("d"));
      return [
        names(tx.range(from, to)),
        names(tx.range(from, to, { limit: 1 })),
        names(tx.range(from, to, { limit: 2, reverse: true })),
        names(tx.byAge(from, to)),
        names(tx.byAge(from, to, { limit: 1 })),
      ];
    });
    assert.deepEqual((await run(readRanges, null)).result, ["bcd", "b", "dc", "cbd", "c"]);
  });

  test("[OPT-13] a key that an earlier call of the commit updates keeps its age", async () => {
    const key = resetPump();
    for (const name of "abc") await put(`${key}/${name}` as Bytes, name);
    const youngest = `${key}/c` as Bytes;
    const update = testProcedure((tx) => tx.put(youngest, tx.get(youngest)?.value ?? utf8("")));
    const first = testProcedure(
      (tx) => tx.byAge(`${key}/` as Bytes, `${key}0` as Bytes, { limit: 1 })[0]?.value,
    );
    const [, oldest] = await Promise.all([run(update, null), run(first, null)]);
    assert.equal(oldest.result, "a");
  });

  test("[OPT-14] a call whose reads are cached from the last commit costs one round trip", async () => {
    const key = resetPump();
    await run(increment, { key });
    const cold = spy.sent.length;
    await run(increment, { key });
    await run(increment, { key });
    assert.equal(cold, 2);
    assert.equal(spy.sent.length, cold + 2);
  });

  test("[OPT-14] the oldest keys of a range stay cached until a commit deletes one of them", async () => {
    const key = resetPump();
    const [from, to] = [`${key}/` as Bytes, `${key}0` as Bytes];
    const joined = (tx: Tx, { name, leave }: { name: string; leave: boolean }): string => {
      const oldest = tx.byAge(from, to, { limit: 3 });
      const gone = leave ? oldest[0] : undefined;
      if (gone !== undefined) tx.delete(gone.key);
      tx.put(`${key}/${name}` as Bytes, utf8(name));
      return oldest.map((kv) => kv.value).join("");
    };
    const join = procedure("test/join@1", joined, () => key);
    const seen: string[] = [];
    const turn = async (name: string, leave = false): Promise<number> => {
      const before = spy.sent.length;
      seen.push((await run(join, { name, leave })).result);
      return spy.sent.length - before;
    };
    assert.equal(await turn("z"), 2);
    for (const name of ["y", "x", "w", "v"]) assert.equal(await turn(name), 1, name);
    // After the oldest key is deleted, the next call must fetch the range again.
    assert.equal(await turn("u", true), 1);
    assert.equal(await turn("t"), 2);
    assert.deepEqual(seen, ["", "z", "zy", "zyx", "zyx", "zyx", "yxw"]);
  });

  test("[OPT-16] a cache miss reads as no key, and one round trip fetches all independent reads", async () => {
    const prefix = resetPump();
    const keys = ["a", "b", "c"].map((name) => utf8(`${prefix}/${name}`));
    for (const key of keys) await put(key, "v");
    const attempts: string[] = [];
    const readAll = testProcedure((tx) =>
      attempts.push(keys.map((key) => tx.get(key)?.value ?? "-").join("")),
    );
    await run(readAll, null);
    assert.deepEqual([attempts, spy.sent.length], [["---", "vvv"], 1]);
  });

  test("[OPT-15] when calls share a commit, a watch started from one call's result sees the later calls' writes", async () => {
    const key = resetPump();
    await put(key, "1");
    const sees = procedure(
      "test/sees@1",
      (tx, at: string) => {
        tx.put(`${at}/seen` as Bytes, utf8("x"));
        return tx.range(key, `${at}0` as Bytes).length;
      },
      (at) => at,
    );
    const removes = procedure(
      "test/removes@1",
      (tx, at: string) => tx.delete(at as Bytes),
      (at) => at,
    );
    const [seen, removed] = await Promise.all([run(sees, key), run(removes, key)]);
    assert.equal(seen.result, 2);
    assert.equal(commits(), 1, "one commit for both");
    assert.ok(seen.revision < removed.revision, `${seen.revision} is before ${removed.revision}`);
    const watch = keyspace.watch({ key, startRevision: seen.revision + 1 });
    for await (const { events } of watch) {
      assert.deepEqual(
        events.map(({ kind }) => kind),
        ["delete"],
      );
      break;
    }
  });
});
