/** Tests the etcd backend against a real etcd, including interoperation with `etcdctl`. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { utf8, type Bytes } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { protocolHandler } from "../../../src/protocol/index.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { etcd } from "../../../src/sdk/etcd.ts";
import { Ctl } from "./etcdctl.ts";
import { etcdctlMissing, etcdMissing, startEtcd, type EtcdProcess } from "./etcd-process.ts";

describe("etcd as the backend", { timeout: 240_000, skip: etcdMissing }, () => {
  let server: EtcdProcess;
  let q: Quorate;
  before(async () => {
    server = await startEtcd();
    q = await connect(`etcd://${server.endpoint}`, { service: "ann" });
  });
  after(async () => {
    await q.close();
    await server.stop();
  });

  test("[OPT-2] a procedure sees that another client deleted a key from a cached range", async () => {
    const other = await connect(etcd({ endpoints: [server.endpoint] }));
    const { keyspace } = q.commitment;
    const key = (name: string): Bytes => utf8(`validated/${name}`);
    for (const name of ["a", "b"]) {
      await keyspace.call({ kind: "put", key: key(name), value: utf8("1") });
    }
    const count = procedure<null, number>(
      "test/count@1",
      (tx) => {
        const found = tx.range(key(""), utf8("validated0")).length;
        tx.put(utf8("validated-count"), utf8(String(found)));
        return found;
      },
      () => "validated",
    );
    // The first run caches the range. The other client then deletes a key, which makes the cache
    // stale.
    assert.equal((await keyspace.run(count, null)).result, 2);
    await other.commitment.keyspace.call({ kind: "deleteRange", key: key("a") });
    assert.equal((await keyspace.run(count, null)).result, 1);
    await other.close();
  });

  test("[SEL-6] tokens increase across clients and namespaces, and include a time-based offset unless etcdName is set", async () => {
    const { keyspace } = q.commitment;
    const { kvs } = await keyspace.call({ kind: "range", key: utf8("quorate/token-base") });
    const base = Number(kvs[0]?.value);
    const other = await connect(`etcd://${server.endpoint}`);
    let last = base;
    for (const each of [q, other.namespace("shop"), q.namespace("shop"), other]) {
      const token = await each.lock("growing").run((held) => held.token);
      assert.ok(Number.isSafeInteger(token) && token > last, `${token} after ${last}`);
      last = token;
    }
    assert.ok(base > (Date.now() - 3_600_000) * 1_000, `the base is ${base}`);
    const raw = await q.lock("growing", { etcdName: true }).run((held) => held.token);
    assert.ok(raw < base);
    await other.close();
  });

  test("[EPO-1] a handler that reads the token base late takes no lock from its clients", async (t) => {
    const own = await startEtcd();
    t.after(() => own.stop());
    await using first = await connect(`etcd://${own.endpoint}`);
    let serving = first;
    const authorize = () => ({ access: "write", keyspace: true }) as const;
    const http = createServer(
      (...both) => void protocolHandler(serving, { authorize }).node(...both),
    );
    t.after(() => http.close());
    await once(http.listen(0, "127.0.0.1"), "listening");
    await using client = await connect(`http://127.0.0.1:${(http.address() as AddressInfo).port}`);
    const held = await client.lock("a").acquire();

    // The second handler starts without a base, as it does if its first read is slow or fails.
    const [{ keyspace }, key] = [first.commitment, utf8("quorate/token-base")];
    const { prevKv } = await keyspace.call({ kind: "put", key, value: utf8("x"), prevKv: true });
    await using second = await connect(`etcd://${own.endpoint}`);
    await second.counter("a").add(1);
    await keyspace.call({ kind: "put", key, value: prevKv?.value as Bytes });

    for (serving of [second, first]) await client.commitment.keyspace.call({ kind: "range", key });
    assert.deepEqual([held.signal.aborted, client.commitment.keyspace.status().epoch], [false, 0]);
    await held.release();
  });

  test("[ETCD-1] etcdctl lock and a lock with etcdName exclude each other", async (t) => {
    if (etcdctlMissing !== false) return t.skip(etcdctlMissing);
    const lock = q.lock("shared", { etcdName: true });
    const held = await lock.acquire();
    const waiting = new Ctl(server.endpoint, "lock", "shared");
    for (;;) {
      const { waiters } = await lock.explain();
      if (waiters.length === 1) break;
    }
    assert.equal(waiting.stdout, "", "etcdctl is still waiting");
    await held.release();
    await waiting.until(/^shared\//m);
    const refused = await lock.tryAcquire();
    assert.equal(refused.ok, false);
    const next = lock.acquire();
    for (;;) {
      const { waiters } = await lock.explain();
      if (waiters.length === 1) break;
    }
    waiting.child.kill("SIGINT");
    await waiting.ended;
    await (await next).release();
  });

  test("[ETCD-1] etcdctl elect and an election with etcdName exclude each other", async (t) => {
    if (etcdctlMissing !== false) return t.skip(etcdctlMissing);
    const election = q.election("chief", { etcdName: true });
    const theirs = new Ctl(server.endpoint, "elect", "chief", "them");
    await theirs.until(/them/);
    const ours = election.campaign({ value: "us" });
    for (;;) {
      const { waiters } = await election.explain();
      if (waiters.length === 1) break;
    }
    const observed = new Ctl(server.endpoint, "elect", "--listen", "chief");
    await observed.until(/them/);
    theirs.child.kill("SIGINT");
    await theirs.ended;
    const leadership = await ours;
    await observed.until(/us/);
    observed.child.kill("SIGKILL");
    await leadership.resign();
  });

  test("[ETCD-1] a lock or semaphore without etcdName does not block etcdctl lock on the same name", async (t) => {
    if (etcdctlMissing !== false) return t.skip(etcdctlMissing);
    const held = await q.lock("apart").acquire();
    const permit = await q.semaphore("apart", { permits: 2 }).tryAcquire();
    assert.ok(permit.ok);
    const free = new Ctl(server.endpoint, "lock", "apart", "true");
    assert.equal(await free.ended, 0);
    await held.release();
    await permit.release();
  });

  test("[ETCD-3] a watch resumes after an etcd restart without missing or repeating events", async () => {
    const { keyspace } = q.commitment;
    const put = (value: number): Promise<unknown> =>
      keyspace.call({ kind: "put", key: utf8("restarted"), value: utf8(String(value)) });
    const watch = keyspace.watch({ key: utf8("restarted") });
    await watch.ready;
    const seen: string[] = [];
    const reading = (async (): Promise<void> => {
      for await (const batch of watch) {
        seen.push(...batch.events.map((event) => event.kv.value));
        if (seen.length === 4) return;
      }
    })();
    await put(1);
    await put(2);
    await server.restart();
    await put(3);
    await put(4);
    await reading;
    assert.deepEqual(seen, ["1", "2", "3", "4"]);
  });

  test("[ETCD-2] a call made while etcd is down waits for the restart, or times out with a definite error", async () => {
    const { keyspace } = q.commitment;
    await server.kill();
    const put = (key: string, timeoutMs?: number): Promise<unknown> =>
      keyspace.call({ kind: "put", key: utf8(key), value: utf8("1") }, { timeoutMs });
    // Until the client has noticed the broken connection, a call may be sent, so its outcome is unknown.
    let refused = 0;
    for (; ; refused++) {
      const error = await put(`away/${refused}`, 300).catch((thrown: unknown) => thrown);
      assert.ok(QuorateError.is(error), String(error));
      if (error.code === "TIMEOUT" && error.outcome === "definite") break;
      assert.ok(refused < 10, `no call is refused for certain: ${error.message}`);
    }
    const waiting = put("back", 20_000);
    await server.restart();
    await waiting;
    const { count } = await keyspace.call({ kind: "range", key: utf8(`away/${refused}`) });
    assert.equal(count, 0);
  });

  test("[ETCD-4] another client expires a lock lease after its holder has disconnected", async () => {
    const maker = await connect(`etcd://${server.endpoint}`, { sessionTtlMs: 2_000 });
    const keeper = await connect(`etcd://${server.endpoint}`, { sessionTtlMs: 2_000 });
    // Open a session on `keeper`, so that this client deletes the lock lease when it expires.
    await (await keeper.lock("any").acquire()).release();
    const lease = await maker.lock("deadline").lease({ ttlMs: 1_500 });
    assert.equal(lease.ok, true);
    await maker.close();
    assert.equal((await keeper.lock("deadline").tryAcquire()).ok, false);
    const held = await keeper.lock("deadline").acquire();
    assert.ok(Date.now() >= (lease.ok ? lease.expiresAt.getTime() : 0));
    await held.release();
    await keeper.close();
  });

  test("[ETCD-5] connecting to an unreachable etcd fails with a definite UNAVAILABLE error and a remedy", async () => {
    await assert.rejects(connect("etcd://127.0.0.1:1"), (error) => {
      assert.ok(QuorateError.is(error, "UNAVAILABLE"));
      assert.equal(error.outcome, "definite");
      assert.match(error.failure.remedy, /etcd is running/);
      return true;
    });
    await assert.rejects(connect("etcd://"), (error) => QuorateError.is(error, "CONFIG"));
  });

  test("[ETCD-7] a program that holds no lock exits without closing its connection", () => {
    const sdk = join(import.meta.dirname, "../../../src/sdk/index.js");
    const program = `
      const { connect } = await import(${JSON.stringify(sdk)});
      const q = await connect("etcd://${server.endpoint}");
      const held = await q.lock("left").acquire();
      console.log(held.token > 0);
      await held.release();
    `;
    const run = spawnSync(process.execPath, ["--input-type=module", "-e", program], {
      timeout: 120_000,
      encoding: "utf8",
    });
    assert.equal(run.status, 0, run.stderr);
    assert.equal(run.stdout, "true\n");
  });
});
