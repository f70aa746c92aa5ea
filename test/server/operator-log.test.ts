/** Tests the events that a server logs for its operator. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import type { MemberState } from "../../src/store/driver/api.ts";
import type { PeerAddress } from "../../src/store/driver/peers.ts";
import { registry } from "../../src/host/meter.ts";
import { connect } from "../../src/sdk/index.ts";
import { startServer, type ServerEvent } from "../../src/server/index.ts";
import { OperatorLog } from "../../src/server/operator-log.ts";
import { until } from "../support/until.ts";

test("[SRV-5] a lost session logs one event that names the client and its locks and elections", async () => {
  const events: ServerEvent[] = [];
  let onEvent = (): void => {};
  const lost = new Promise<void>((resolve) => (onEvent = resolve));
  const server = await startServer({
    listen: "127.0.0.1:0",
    log: (event) => {
      events.push(event);
      onEvent();
    },
  });
  const q = await connect(server.url, { service: "billing" });
  const { keyspace } = q.commitment;
  // A plain lease, as etcd programs use. It expires first and must not be logged.
  const { id } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 1_000 });
  await keyspace.call({ kind: "put", key: utf8("event/1"), value: utf8("v"), lease: id });
  await q.lock("released").run(() => {});
  // Simulate a crashed client with a lease that is never renewed.
  const dead = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 1_500 });
  const record = { layout: 1, service: "billing", host: "pod-7", pid: 12, since: 1 };
  for (const [at, prefix] of ["lock/orders%2F42/", "ns/acme/election/poller/"].entries()) {
    const key = utf8(`${prefix}${dead.id.toString(16)}${at === 0 ? "" : `-${at}`}`);
    await keyspace.call({ kind: "put", key, value: utf8(JSON.stringify(record)), lease: dead.id });
  }
  await lost;
  await q.close();
  await server.close();
  assert.deepEqual(events, [
    {
      level: "warn",
      event: "session-lost",
      message:
        "lost session of billing@pod-7 (pid 12): not renewed for 1.5 s; it held or waited for lock orders/42, election poller in namespace acme",
      details: {
        client: "billing@pod-7 (pid 12)",
        ttlMs: 1_500,
        objects: ["lock orders/42", "election poller in namespace acme"],
      },
    },
  ]);
});

test("[SRV-5] the lost session of a member of a group or registry names its process", async () => {
  await using q = await connect("memory:", { service: "billing" });
  const work = ({ signal }: { signal: AbortSignal }): Promise<unknown> => once(signal, "abort");
  q.group("pollers", { partitions: 1 }).work(work);
  await q.registry("api").join({ address: "a:1" });
  await until(
    async () => (await q.group("pollers").explain()).holders.length > 0,
    () => "the member joins",
  );
  const all = { kind: "range", key: utf8("a"), end: utf8("z") } as const;
  const held = (await q.commitment.keyspace.call(all)).kvs.filter(({ lease }) => lease !== 0n);
  assert.equal(held.length, 2);
  const messages: string[] = [];
  const log = new OperatorLog(({ message }) => messages.push(message));
  const driver = {
    members: () => [],
    memberState: () => ({ leader: 0 }),
    submit: (_: unknown, __: unknown, done: (result: object) => void) => done({ ok: true }),
  };
  log.follow(driver as never, { observe: () => () => {} });
  for (const kv of held) log.expired([kv], 1_000);
  await until(
    () => messages.length === 2,
    () => messages.join(),
  );
  log.close();
  for (const message of messages) assert.match(message, /^lost session of billing@/);
});

test("[SRV-5] every slow flush is measured, but at most one is logged per ten seconds", async () => {
  const events: ServerEvent[] = [];
  const all = registry();
  const meter = new OperatorLog((event) => events.push(event)).wrapMeter(all);
  const flushes = meter.histogram("quorate_log_flush_seconds", "Time.", [0.001, 1]);
  for (const ms of [2, 812.4, 900]) flushes.record(ms / 1_000);
  assert.deepEqual(
    events.map(({ message }) => message),
    ["the disk is slow: one flush of the log took 812 ms"],
  );
  assert.match(await all.render(), /quorate_log_flush_seconds_count 3/);
});

test("[SRV-5] each leader change and membership change logs one event", () => {
  const messages: string[] = [];
  const log = new OperatorLog(({ message }) => messages.push(message));
  const member = (id: number, learner = false): PeerAddress => {
    const peerUrls = [`http://10.0.0.${id}:2380`];
    return { id, name: id === 4 ? "" : `m${id}`, peerUrls, clientUrls: [], identity: "", learner };
  };
  let [members, leader] = [[1, 2, 3].map((id) => member(id)), 0];
  let changed = (): void => {};
  const driver = {
    members: () => members,
    memberState: () => ({ leader, term: 7 }) as MemberState,
    status: () => assert.fail("the status must not be polled in the first second"),
    submit: () => {},
  };
  log.follow(driver, { observe: (listener) => (changed = listener) });
  for (const next of [1, 1, 0, 2]) {
    leader = next;
    changed();
  }
  members = [...members, member(4, true)];
  changed();
  members = members.slice(1);
  changed();
  log.close();
  assert.deepEqual(messages, [
    "member m1 is the leader now (term 7)",
    "member m2 is the leader now, after m1 (term 7)",
    "member http://10.0.0.4:2380 joined the cluster as a learner",
    "member m1 left the cluster",
  ]);
});
