/** Tests the guarantees of a cluster, one rule at a time, in simulated time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { utf8 } from "../../../src/base/bytes.ts";
import { QuorateError, type Failure } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import { encodeArgs } from "../../../src/contract/json-data.ts";
import type { WatchBatch } from "../../../src/contract/keyspace.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import type { CallerStamp, Reply, Request } from "../../../src/contract/requests.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { snapshotIndex, snapshotNames } from "../../../src/store/driver/snapshot-files.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";
import { FaultFreeCluster, must, put, range } from "../../support/cluster/fault-free.ts";
import { count } from "../../support/cluster/write-workload.ts";
import { ELECTION_MS, recordOf, type Node } from "../../support/cluster/node.ts";
import { Incarnation } from "../../support/cluster/scheduler.ts";

test("[REP-7] a follower serves watches, serializable reads, status and hash, and refers other requests to the leader", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.waitForLeader();
  await run.ok(leader, put("a", "1"));
  const [follower] = run.others(leader) as [Node];
  const driver = must(follower.driver);
  const batches: WatchBatch[] = [];
  const sink = {
    started: (): void => {},
    batch: (batch: WatchBatch): boolean => batches.push(batch) > 0,
    ended: (): void => {},
  };
  driver.watch({ key: utf8("a") }, sink, SYSTEM);
  await run.ok(leader, put("a", "2"));
  await run.until("the watch delivers the write", () =>
    batches.some(({ events }) => events.some(({ kv }) => kv.value === "2")),
  );
  await run.until("the follower knows all client URLs", () =>
    driver.members().every(({ clientUrls }) => clientUrls.length > 0),
  );
  const read = await run.ok(follower, { ...range("a"), consistency: "serializable" } as Request);
  assert.ok("kvs" in read.response && read.response.kvs[0]?.value === "2");
  const [ours, theirs] = [
    await run.ok(follower, { kind: "hash" }),
    await run.ok(leader, { kind: "hash" }),
  ];
  assert.ok("hash" in ours.response && "hash" in theirs.response);
  assert.equal(ours.response.hash, theirs.response.hash);
  assert.equal(driver.status().leader, BigInt(leader.id));
  for (const request of [put("b"), range("a"), { kind: "leases" } as const]) {
    const refused = await run.send(driver, request);
    assert.ok(!refused.ok);
    const { code, outcome, details } = refused.failure;
    assert.deepEqual([code, outcome], ["NOT_LEADER", "definite"]);
    assert.equal(details?.["leader"], leader.id);
    assert.equal(details["leaderUrls"], `quorate://m${leader.id}`);
  }
});

test("[CLS-23] writes that never let the log rest cause no election", async () => {
  const run = new FaultFreeCluster();
  const driver = must((await run.waitForLeader()).driver);
  const { term } = driver.memberState();
  const replies = { ok: 0, failed: 0 };
  const write = (key: string): void =>
    driver.submit(
      put(key),
      undefined,
      ({ ok }) => {
        replies[ok ? "ok" : "failed"]++;
        if (ok) write(key);
      },
      SYSTEM,
    );
  for (let at = 0; at < 64; at++) write(`key-${at}`);
  await run.pass(5 * ELECTION_MS);
  assert.deepEqual(
    run.nodes.map((node) => must(node.driver).memberState().term),
    [term, term, term],
  );
  assert.ok(replies.ok > 1_000 && replies.failed === 0, inspect(replies));
});

test("[REP-8] a leader change restarts a lease's TTL, and the lease then expires on time", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.waitForLeader();
  await run.ok(leader, { kind: "leaseGrant", id: 7n, ttlMs: 10_000 });
  await run.ok(leader, { kind: "put", key: utf8("held"), value: utf8("x"), lease: 7n });
  await run.pass(6_000);
  leader.crash();
  const next = await run.waitForLeader(leader);
  const left = await run.ok(next, { kind: "leaseTimeToLive", id: 7n });
  assert.ok("ttlMs" in left.response && left.response.ttlMs > 9_500, inspect(left));
  await run.pass(9_000);
  assert.equal(keyCount(await run.ok(next, range("held"))), 1);
  await run.pass(2_000);
  assert.equal(keyCount(await run.ok(next, range("held"))), 0);
});

test("[REP-9] a new leader whose wall clock is off by a day does not expire leases or make the store's clock jump", async () => {
  for (const jumpMs of [86_400_000, -86_400_000]) {
    const run = new FaultFreeCluster();
    const leader = await run.waitForLeader();
    await run.ok(leader, { kind: "leaseGrant", id: 7n, ttlMs: 60_000 });
    await run.pass(2_000);
    const before = must(leader.driver).status().time;
    for (const { incarnation } of run.others(leader)) incarnation?.jump(jumpMs);
    leader.crash();
    const next = await run.waitForLeader(leader);
    await run.pass(3_000);
    const { time } = must(next.driver).status();
    assert.ok(
      time >= before && time < before + 10_000,
      `keyspace time advanced by ${time - before} ms`,
    );
    const left = await run.ok(next, { kind: "leaseTimeToLive", id: 7n });
    assert.ok("ttlMs" in left.response && left.response.ttlMs > 50_000);
    assert.deepEqual(must(next.driver).status().alarms, ["CLOCK"]);
  }
});

test("[REP-10] a command retried at the next leader is applied once, no matter when the old leader crashed", async () => {
  const replies = new Set<string>();
  for (let moment = 0; moment < 14; moment++) {
    const run = new FaultFreeCluster({ seed: moment + 1 });
    const leader = await run.waitForLeader();
    await run.ok(leader, { kind: "callerOpen", id: 5n });
    const args = encodeArgs({ key: "count" }, count.name);
    const request: Request = { kind: "run", procedure: count.name, args };
    const caller: CallerStamp = { id: 5n, sequence: 1, firstUnacked: 1 };
    let first: Reply | undefined;
    must(leader.driver).submit(request, caller, (reply) => (first = reply), SYSTEM);
    await run.pass(moment);
    leader.crash();
    const next = await run.waitForLeader(leader);
    let again: Reply | undefined;
    must(next.driver).submit(request, caller, (reply) => (again = reply), SYSTEM);
    await run.until("the retry gets a reply", () => again !== undefined);
    assert.ok((again as unknown as Reply).ok);
    if (first?.ok === true) assert.deepEqual(again, first);
    replies.add(first === undefined ? "none" : "some");
    const found = await run.ok(next, range("count"));
    assert.ok("kvs" in found.response);
    assert.equal(found.response.kvs[0]?.value, "1", `lost power after ${moment} ms`);
  }
  assert.deepEqual(
    [...replies].sort(),
    ["none", "some"],
    "the test must crash the leader both before and after its reply",
  );
});

test("[REP-11] an empty new member receives a chunked snapshot and the log, then becomes a voter", async () => {
  const run = new FaultFreeCluster({
    shape: { tailBytes: 1, chunkBytes: 300, snapshotLogBytes: 1 << 20 },
  });
  const leader = await run.waitForLeader();
  for (let at = 0; at < 60; at++) await run.ok(leader, put(`key-${at}`, "v".repeat(200)));
  run.add(4).start();
  await run.retryCommand({ kind: "add", member: recordOf(4) });
  for (let at = 0; at < 20; at++) await run.ok(leader, put(`late-${at}`));
  await run.retryCommand({ kind: "promote", id: 4 });
  const newcomer = run.nodes[3] as Node;
  await run.until("the new member has all keys", () => newcomer.driver?.status().keys === 80);
  const names = snapshotNames(newcomer.disk.names());
  assert.ok(snapshotIndex(names[0] ?? "") > 60, `its snapshots are ${names.join()}`);
  await run.until("the members converge", () => run.hasConverged());
  await run.checkSameState();
  // With one of the four voters down, the quorum needs the new member. Restart that member too, to
  // test its recovery.
  const gone = run.nodes.slice(0, 3).filter((each) => each !== leader)[0] as Node;
  gone.crash();
  newcomer.crash();
  newcomer.start();
  await run.until("the new member recovers", () => newcomer.driver?.status().keys === 80);
  const now = await run.waitForLeader();
  await run.ok(now, put("voted"));
});

test("[REP-25] a watch continues without gaps or duplicates when its member installs a snapshot", async () => {
  const run = new FaultFreeCluster({ shape: { tailBytes: 1, snapshotLogBytes: 1 << 20 } });
  const leader = await run.waitForLeader();
  const [behind] = run.others(leader) as [Node];
  const seen: string[] = [];
  const sink = {
    started: () => {},
    batch: ({ events }: WatchBatch) => seen.push(...events.map(({ kv }) => kv.value)) >= 0,
    ended: ({ code }: Failure) => void seen.push(code),
  };
  must(behind.driver).watch({ key: utf8("a") }, sink, SYSTEM);
  await run.ok(leader, put("a", "0"));
  await run.until("the watch delivers the first event", () => seen.length === 1);
  for (const { id } of run.others(behind)) {
    run.network.cut.add(`${id}>${behind.id}`);
    run.network.cut.add(`${behind.id}>${id}`);
  }
  const wanted = Array.from({ length: 30 }, (_, at) => `${at}`);
  for (const value of wanted.slice(1)) await run.ok(await run.waitForLeader(), put("a", value));
  const { commitIndex } = must(behind.driver).status();
  run.network.cut.clear();
  await run.until("the watch delivers all events", () => seen.length >= wanted.length);
  const snapshots = snapshotNames(behind.disk.names()).map(snapshotIndex);
  assert.ok(Math.max(...snapshots) > commitIndex, "the member must have installed a snapshot");
  assert.deepEqual(seen, wanted);
});

test("[REP-12] a leader whose disk stalls steps down, and no acknowledged write is lost", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.waitForLeader();
  leader.disk.slowMs = 1e9;
  let early: Reply | undefined;
  must(leader.driver).submit(put("stuck"), undefined, (reply) => (early = reply), SYSTEM);
  await run.until("the leader steps down", () => !leader.isLeading, 3 * 2 * ELECTION_MS);
  const next = await run.waitForLeader(leader);
  await run.ok(next, put("goes-on"));
  const reply = early as Reply | undefined;
  // If the write succeeded, the followers must have flushed it. The next leader must then have it
  // too.
  if (reply?.ok === true) assert.equal(keyCount(await run.ok(next, range("stuck"))), 1);
});

test("[REP-12] a leader that resumes after a pause serves no stale read", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.waitForLeader();
  await run.ok(leader, put("a", "old"));
  (leader.incarnation as { pausedUntil: number }).pausedUntil = run.scheduler.nowMs + 5_000;
  const next = await run.waitForLeader(leader);
  await run.ok(next, put("a", "new"));
  let late: Reply | undefined;
  run.scheduler.at(
    run.scheduler.nowMs,
    () => must(leader.driver).submit(range("a"), undefined, (reply) => (late = reply), SYSTEM),
    leader.incarnation,
  );
  await run.pass(6_000);
  const reply = late as Reply | undefined;
  assert.ok(reply !== undefined && !reply.ok, `the read did not fail: ${inspect(reply)}`);
  assert.deepEqual([reply.failure.code, reply.failure.outcome], ["NOT_LEADER", "definite"]);
});

test("[REP-13] a member that returns with an empty disk is refused and does not count towards the quorum", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.waitForLeader();
  await run.ok(leader, put("a"));
  const [lost, other] = run.others(leader) as [Node, Node];
  await run.until("identities are known", () =>
    must(other.driver)
      .members()
      .every(({ identity }) => identity !== ""),
  );
  lost.crash();
  lost.loseDisk();
  lost.start();
  await run.until("the member is refused", () => run.network.refused.has(lost.id));
  await run.ok(leader, put("b"));
  other.crash();
  let reply: Reply | undefined;
  must(leader.driver).submit(put("c"), undefined, (given) => (reply = given), SYSTEM);
  await run.pass(5_000);
  assert.ok(
    (reply as Reply | undefined)?.ok !== true,
    "the leader and a refused member must not form a quorum",
  );
  assert.equal(must(lost.driver).status().keys, 0);
  // Replace the member: remove it and add a member with a new id.
  other.start();
  await run.waitForLeader();
  await run.retryCommand({ kind: "remove", id: lost.id });
  run.add(4).start();
  await run.retryCommand({ kind: "add", member: recordOf(4) });
  await run.retryCommand({ kind: "promote", id: 4 });
  await run.until(
    "the new member has all keys",
    () => (run.nodes[3] as Node).driver?.status().keys === must(other.driver).status().keys,
  );
});

test("[REP-13] after installing a snapshot, a member gives its network layer the current member list", async () => {
  const run = new FaultFreeCluster({ shape: { tailBytes: 1, snapshotLogBytes: 1 << 20 } });
  const leader = await run.waitForLeader();
  const [behind] = run.others(leader) as [Node];
  behind.crash();
  for (let at = 0; at < 30; at++) await run.ok(leader, put(`key-${at}`, "v".repeat(200)));
  const hasIdentity = ({ identity }: { readonly identity: string }): boolean => identity !== "";
  await run.until("the leader knows a directory identity", () =>
    run.network.knownMembers(leader.id).some(hasIdentity),
  );
  behind.start();
  await run.until("the members converge", () => run.hasConverged());
  await run.until("all directory identities are known", () =>
    must(behind.driver).members().every(hasIdentity),
  );
  assert.deepEqual(run.network.knownMembers(behind.id), must(behind.driver).members());
});

test("[REP-15] a cluster under load grows from three to five members and shrinks back without losing writes", async () => {
  for (let seed = 1; seed <= 4; seed++) {
    const run = new LoadedCluster(seed);
    await run.waitForLeader();
    for (const id of [4, 5]) {
      run.add(id).start();
      await run.retryCommand({ kind: "add", member: recordOf(id) });
      await run.retryCommand({ kind: "promote", id });
      await run.waitForLeader();
    }
    assert.equal(run.members().length, 5);
    for (const id of [run.leader()?.id ?? 1, (await run.waitForLeader()).id === 2 ? 3 : 2]) {
      await run.retryCommand({ kind: "remove", id });
      await run.waitForLeader();
    }
    await run.until("three members are left", () => run.members().length === 3);
    await run.heal();
    const { acknowledged } = await run.end();
    assert.ok(acknowledged > 30, `${acknowledged} acknowledged`);
  }
});

test("[REP-19] a standalone store can grow into a cluster, and then cannot be opened standalone", async () => {
  const run = new FaultFreeCluster({ members: 0 });
  const disk = new SimDisk({ random: prng(5) });
  /** Opens the directory as a standalone store. */
  const openStandalone = async (): Promise<Driver> => {
    const clock = new Incarnation(run.scheduler, 1, 0);
    const options = { disk: disk.mount(clock), clock, entropy: prng(6), label: "alone" };
    return run.waitFor(
      openDriver({ ...options, procedures: procedureSet([]), segmentBytes: 64 * 512 }),
    );
  };
  const lone = await openStandalone();
  for (let at = 0; at < 30; at++) await run.send(lone, put(`key-${at}`));
  const { memberId, clusterId, revision } = lone.status();
  await run.waitFor(lone.close());
  const id = Number(memberId);
  const first = run.add(id, [{ ...recordOf(id), learner: false }], clusterId);
  first.disk = disk;
  first.start();
  await run.waitForLeader();
  for (const other of [2, 3]) {
    run.add(other, undefined, clusterId).start();
    await run.retryCommand({ kind: "add", member: recordOf(other) });
    await run.retryCommand({ kind: "promote", id: other });
  }
  await run.until("the members converge", () => run.hasConverged());
  await run.checkSameState();
  const urls = must(first.driver)
    .members()
    .map(({ peerUrls }) => peerUrls.join());
  assert.deepEqual(urls.sort(), [id, 2, 3].map((each) => `sim://m${each}`).sort());
  assert.equal(must((run.nodes[1] as Node).driver).status().revision, revision);
  first.crash();
  await run.ok(await run.waitForLeader(first), put("goes-on"));
  await assert.rejects(openStandalone(), (error: unknown) => QuorateError.is(error, "CONFIG"));
});

/** A fault-free cluster with four clients that generate load. */
class LoadedCluster extends FaultFreeCluster {
  constructor(seed: number) {
    // Keep enough log to cover a snapshot transfer. Otherwise a learner never catches up under
    // load.
    super({ seed, shape: { tailBytes: 64 << 10 } });
    this.addClients(4);
  }
}

test("[REP-16] a leader transfers leadership on request, and on shutdown it does so within one election timeout", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.waitForLeader();
  const [to] = run.others(leader) as [Node];
  assert.ok((await run.runCommand({ kind: "transfer", to: to.id })).ok);
  assert.equal((await run.waitForLeader()).id, to.id);
  let closed = false;
  to.close().then(() => (closed = true), assert.fail);
  const tookMs = await run.until(
    "another member becomes leader",
    () => run.leader() !== to && run.leader() !== undefined,
  );
  assert.ok(tookMs < ELECTION_MS, `${tookMs} ms`);
  await run.until("the old leader closes", () => closed);
  await run.pass(1);
  assert.equal(
    run.scheduler.pending(to.incarnation ?? assert.fail()),
    0,
    "a closed member must leave no timer",
  );
});

test("[CLS-8] a transfer fails if the leader steps down and the target does not take over", async () => {
  for (let waitMs = 0; waitMs < 2 * ELECTION_MS; waitMs += ELECTION_MS / 4) {
    const run = new FaultFreeCluster();
    const leader = await run.waitForLeader();
    const [to, other] = run.others(leader) as [Node, Node];
    for (const node of [to, other]) node.crash();
    await run.pass(waitMs);
    if (run.leader() === undefined) break;
    assert.equal((await run.runCommand({ kind: "transfer", to: to.id })).ok, false, `${waitMs} ms`);
  }
});

test("[REP-17] the median time from a leader crash to the next acknowledged write is at most 600 ms", async () => {
  const times: number[] = [];
  for (let seed = 1; seed <= 40; seed++) {
    const run = new FaultFreeCluster({ seed });
    const leader = await run.waitForLeader();
    await run.pass(run.random.below(500));
    const at = run.scheduler.nowMs;
    leader.crash();
    const next = await run.waitForLeader(leader);
    await run.ok(next, put("again"));
    times.push(run.scheduler.nowMs - at);
  }
  times.sort((a, b) => a - b);
  assert.ok((times[20] ?? Infinity) <= 600, `median ${times[20]} ms`);
  assert.ok((times[39] ?? Infinity) <= 2_500, `longest ${times[39]} ms`);
});

function keyCount(reply: Reply & { readonly ok: true }): number {
  return "count" in reply.response ? reply.response.count : -1;
}
