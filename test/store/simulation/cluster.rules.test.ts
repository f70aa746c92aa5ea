/** What a cluster of replicas promises, one rule at a time, under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Failure } from "../../../src/base/errors.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import { argsText } from "../../../src/contract/json-data.ts";
import type { WatchBatch } from "../../../src/contract/keyspace.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import type { CallerStamp, Reply, Request } from "../../../src/contract/requests.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { snapshotIndex, snapshotNames } from "../../../src/store/driver/snapshot-files.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";
import { FaultFreeCluster, must, put, range } from "../../support/cluster/fault-free.ts";
import { count } from "../../support/cluster/client.ts";
import type { Node } from "../../support/cluster/node.ts";
import { ELECTION_MS, recordOf } from "../../support/cluster/node.ts";
import { Incarnation } from "../../support/cluster/scheduler.ts";

test("[REP-7] a member that does not lead serves watches, serializable reads, its status and hash, and names who leads", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.led();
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
  await run.until("the watch sees it", () =>
    batches.some(({ events }) => events.some(({ kv }) => kv.value === "2")),
  );
  await run.until("it knows where clients reach the others", () =>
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
    const refused = await run.ask(driver, request);
    assert.ok(!refused.ok);
    const { code, outcome, details } = refused.failure;
    assert.deepEqual([code, outcome], ["NOT_LEADER", "definite"]);
    assert.equal(details?.["leader"], leader.id);
    assert.equal(details["leaderUrls"], `quorate://m${leader.id}`);
  }
});

test("[REP-8] a lease is extended by a change of leader, never shortened, and ends then (three members)", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.led();
  await run.ok(leader, { kind: "leaseGrant", id: 7n, ttlMs: 10_000 });
  await run.ok(leader, { kind: "put", key: utf8("held"), value: utf8("x"), lease: 7n });
  await run.pass(6_000);
  leader.crash();
  const next = await run.led(leader);
  const left = await run.ok(next, { kind: "leaseTimeToLive", id: 7n });
  assert.ok("ttlMs" in left.response && left.response.ttlMs > 9_500, inspect(left));
  await run.pass(9_000);
  assert.equal(held(await run.ok(next, range("held"))), 1);
  await run.pass(2_000);
  assert.equal(held(await run.ok(next, range("held"))), 0);
});

test("[REP-9] a leader whose wall clock is a day ahead, or behind, expires nothing and moves no time (three members)", async () => {
  for (const jumpMs of [86_400_000, -86_400_000]) {
    const run = new FaultFreeCluster();
    const leader = await run.led();
    await run.ok(leader, { kind: "leaseGrant", id: 7n, ttlMs: 60_000 });
    await run.pass(2_000);
    const before = must(leader.driver).status().time;
    for (const { life } of run.others(leader)) life?.jump(jumpMs);
    leader.crash();
    const next = await run.led(leader);
    await run.pass(3_000);
    const { time } = must(next.driver).status();
    assert.ok(time >= before && time < before + 10_000, `${time - before} ms went by`);
    const left = await run.ok(next, { kind: "leaseTimeToLive", id: 7n });
    assert.ok("ttlMs" in left.response && left.response.ttlMs > 50_000);
    assert.deepEqual(must(next.driver).status().alarms, ["CLOCK"]);
  }
});

test("[REP-10] a command that is repeated at the next leader under its stamp happens once, whenever the first one lost power", async () => {
  const replies = new Set<string>();
  for (let moment = 0; moment < 14; moment++) {
    const run = new FaultFreeCluster({ seed: moment + 1 });
    const leader = await run.led();
    await run.ok(leader, { kind: "callerOpen", id: 5n });
    const args = argsText({ key: "count" }, count.name);
    const request: Request = { kind: "run", procedure: count.name, args };
    const caller: CallerStamp = { id: 5n, sequence: 1, firstUnacked: 1 };
    let first: Reply | undefined;
    must(leader.driver).submit(request, caller, (reply) => (first = reply), SYSTEM);
    await run.pass(moment);
    leader.crash();
    const next = await run.led(leader);
    let again: Reply | undefined;
    must(next.driver).submit(request, caller, (reply) => (again = reply), SYSTEM);
    await run.until("it is answered", () => again !== undefined);
    assert.ok((again as unknown as Reply).ok);
    if (first?.ok === true) assert.deepEqual(again, first);
    replies.add(first === undefined ? "none" : "some");
    const found = await run.ok(next, range("count"));
    assert.ok("kvs" in found.response);
    assert.equal(found.response.kvs[0]?.value, "1", `lost power after ${moment} ms`);
  }
  assert.deepEqual([...replies].sort(), ["none", "some"], "both sides of the answer were tried");
});

test("[REP-11] a member that comes with nothing gets a snapshot in chunks and then the log, and votes (three members)", async () => {
  const run = new FaultFreeCluster({
    shape: { tailBytes: 1, chunkBytes: 300, snapshotLogBytes: 1 << 20 },
  });
  const leader = await run.led();
  for (let at = 0; at < 60; at++) await run.ok(leader, put(`key-${at}`, "v".repeat(200)));
  run.add(4).start();
  await run.orderedInTheEnd({ kind: "add", member: recordOf(4) });
  for (let at = 0; at < 20; at++) await run.ok(leader, put(`late-${at}`));
  await run.orderedInTheEnd({ kind: "promote", id: 4 });
  const newcomer = run.nodes[3] as Node;
  await run.until("it has all", () => newcomer.driver?.status().keys === 80);
  const names = snapshotNames(newcomer.disk.names());
  assert.ok(snapshotIndex(names[0] ?? "") > 60, `it has ${names.join()}`);
  await run.until("all are equal", () => run.isAgreed());
  await run.sameState();
  // With two of the other three gone it is needed, so it counts; and it survives its own restart.
  const gone = run.nodes.slice(0, 3).filter((each) => each !== leader)[0] as Node;
  gone.crash();
  newcomer.crash();
  newcomer.start();
  await run.until("it is back", () => newcomer.driver?.status().keys === 80);
  const now = await run.led();
  await run.ok(now, put("voted"));
});

test("[REP-25] a watch goes on at a member whose state a snapshot replaces: no gap, no repeat (three members)", async () => {
  const run = new FaultFreeCluster({ shape: { tailBytes: 1, snapshotLogBytes: 1 << 20 } });
  const leader = await run.led();
  const [behind] = run.others(leader) as [Node];
  const told: string[] = [];
  const sink = {
    started: () => {},
    batch: ({ events }: WatchBatch) => told.push(...events.map(({ kv }) => kv.value)) >= 0,
    ended: ({ code }: Failure) => void told.push(code),
  };
  must(behind.driver).watch({ key: utf8("a") }, sink, SYSTEM);
  await run.ok(leader, put("a", "0"));
  await run.until("it has heard", () => told.length === 1);
  for (const { id } of run.others(behind)) {
    run.network.cut.add(`${id}>${behind.id}`);
    run.network.cut.add(`${behind.id}>${id}`);
  }
  const wanted = Array.from({ length: 30 }, (_, at) => `${at}`);
  for (const value of wanted.slice(1)) await run.ok(await run.led(), put("a", value));
  const { commitIndex } = must(behind.driver).status();
  run.network.cut.clear();
  await run.until("it has heard all", () => told.length >= wanted.length);
  const snapshots = snapshotNames(behind.disk.names()).map(snapshotIndex);
  assert.ok(Math.max(...snapshots) > commitIndex, "its state was replaced");
  assert.deepEqual(told, wanted);
});

test("[REP-12] a leader whose disk is stalled hands nothing out and is followed by another (three members)", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.led();
  leader.disk.slowMs = 1e9;
  let early: Reply | undefined;
  must(leader.driver).submit(put("stuck"), undefined, (reply) => (early = reply), SYSTEM);
  await run.until("it no longer leads", () => !leader.isLeading, 3 * 2 * ELECTION_MS);
  const next = await run.led(leader);
  await run.ok(next, put("goes-on"));
  const reply = early as Reply | undefined;
  // The others' disks may have had it in time; a good answer without them would be a lie.
  if (reply?.ok === true) assert.equal(held(await run.ok(next, range("stuck"))), 1);
});

test("[REP-12] a leader that was paused answers no read from what it knew (three members)", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.led();
  await run.ok(leader, put("a", "old"));
  (leader.life as { pausedUntil: number }).pausedUntil = run.scheduler.nowMs + 5_000;
  const next = await run.led(leader);
  await run.ok(next, put("a", "new"));
  let late: Reply | undefined;
  run.scheduler.at(
    run.scheduler.nowMs,
    () => must(leader.driver).submit(range("a"), undefined, (reply) => (late = reply), SYSTEM),
    leader.life,
  );
  await run.pass(6_000);
  const reply = late as Reply | undefined;
  assert.ok(reply !== undefined && !reply.ok, `it was answered: ${inspect(reply)}`);
  assert.deepEqual([reply.failure.code, reply.failure.outcome], ["NOT_LEADER", "definite"]);
});

test("[REP-13] a member that comes back under its id without its disk is refused, and does not count (three members)", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.led();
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
  await run.until("it is refused", () => run.network.refused.has(lost.id));
  await run.ok(leader, put("b"));
  other.crash();
  let reply: Reply | undefined;
  must(leader.driver).submit(put("c"), undefined, (given) => (reply = given), SYSTEM);
  await run.pass(5_000);
  assert.ok(
    (reply as Reply | undefined)?.ok !== true,
    "two of three that do not count are no majority",
  );
  assert.equal(must(lost.driver).status().keys, 0);
  // Removed and taken in anew under another id, it serves again.
  other.start();
  await run.led();
  await run.orderedInTheEnd({ kind: "remove", id: lost.id });
  run.add(4).start();
  await run.orderedInTheEnd({ kind: "add", member: recordOf(4) });
  await run.orderedInTheEnd({ kind: "promote", id: 4 });
  await run.until(
    "it has all",
    () => (run.nodes[3] as Node).driver?.status().keys === must(other.driver).status().keys,
  );
});

test("[REP-13] a member that got a snapshot tells its network whom that names, and by which directories (three members)", async () => {
  const run = new FaultFreeCluster({ shape: { tailBytes: 1, snapshotLogBytes: 1 << 20 } });
  const leader = await run.led();
  const [behind] = run.others(leader) as [Node];
  behind.crash();
  for (let at = 0; at < 30; at++) await run.ok(leader, put(`key-${at}`, "v".repeat(200)));
  const isWhole = ({ identity }: { readonly identity: string }): boolean => identity !== "";
  await run.until("the others know two directories", () =>
    run.network.known(leader.id).some(isWhole),
  );
  behind.start();
  await run.until("it has all", () => run.isAgreed());
  await run.until("all directories are known", () => must(behind.driver).members().every(isWhole));
  assert.deepEqual(run.network.known(behind.id), must(behind.driver).members());
});

test("[REP-15] three members become five and three again under load, and nothing is lost", async () => {
  for (let seed = 1; seed <= 4; seed++) {
    const run = new Loaded(seed);
    await run.led();
    for (const id of [4, 5]) {
      run.add(id).start();
      await run.orderedInTheEnd({ kind: "add", member: recordOf(id) });
      await run.orderedInTheEnd({ kind: "promote", id });
      await run.led();
    }
    assert.equal(run.members().length, 5);
    for (const id of [run.leader()?.id ?? 1, (await run.led()).id === 2 ? 3 : 2]) {
      await run.orderedInTheEnd({ kind: "remove", id });
      await run.led();
    }
    await run.until("three are left", () => run.members().length === 3);
    await run.heal();
    const { acknowledged } = await run.end();
    assert.ok(acknowledged > 30, `${acknowledged} acknowledged`);
  }
});

test("[REP-19] the store of a server by itself becomes that of a cluster, and is refused to be opened by itself then", async () => {
  const run = new FaultFreeCluster({ members: 0 });
  const disk = new SimDisk({ random: prng(5) });
  /** Opens the directory by itself. */
  const alone = async (): Promise<Driver> => {
    const clock = new Incarnation(run.scheduler, 1, 0);
    const options = { disk: disk.mount(clock), clock, entropy: prng(6), label: "alone" };
    return run.settled(
      openDriver({ ...options, procedures: procedureSet([]), segmentBytes: 64 * 512 }),
    );
  };
  const lone = await alone();
  for (let at = 0; at < 30; at++) await run.ask(lone, put(`key-${at}`));
  const { memberId, clusterId, revision } = lone.status();
  await run.settled(lone.close());
  const id = Number(memberId);
  const first = run.add(id, [{ ...recordOf(id), learner: false }], clusterId);
  first.disk = disk;
  first.start();
  await run.led();
  for (const other of [2, 3]) {
    run.add(other, undefined, clusterId).start();
    await run.orderedInTheEnd({ kind: "add", member: recordOf(other) });
    await run.orderedInTheEnd({ kind: "promote", id: other });
  }
  await run.until("all are equal", () => run.isAgreed());
  await run.sameState();
  const urls = must(first.driver)
    .members()
    .map(({ peerUrls }) => peerUrls.join());
  assert.deepEqual(urls.sort(), [id, 2, 3].map((each) => `sim://m${each}`).sort());
  assert.equal(must((run.nodes[1] as Node).driver).status().revision, revision);
  first.crash();
  await run.ok(await run.led(first), put("goes-on"));
  await assert.rejects(alone(), (error: unknown) => QuorateError.is(error, "CONFIG"));
});

/** The same with clients. */
class Loaded extends FaultFreeCluster {
  constructor(seed: number) {
    // What is written while a snapshot is on its way stays: else a learner under load never has all.
    super({ seed, shape: { tailBytes: 64 << 10 } });
    this.addClients(4);
  }
}

test("[REP-16] leadership is handed over on request and by whoever closes, within a heartbeat or two (three members)", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.led();
  const [to] = run.others(leader) as [Node];
  assert.ok((await run.ordered({ kind: "transfer", to: to.id })).ok);
  assert.equal((await run.led()).id, to.id);
  let closed = false;
  to.close().then(() => (closed = true), assert.fail);
  const tookMs = await run.until(
    "another leads",
    () => run.leader() !== to && run.leader() !== undefined,
  );
  assert.ok(tookMs < ELECTION_MS, `${tookMs} ms`);
  await run.until("it is closed", () => closed);
  await run.pass(1);
  assert.equal(run.scheduler.pending(to.life ?? assert.fail()), 0, "it leaves no timer behind");
});

test("[REP-17] after the leader lost power something is acknowledged again within 600 ms in the median (three members, 40 times)", async () => {
  const times: number[] = [];
  for (let seed = 1; seed <= 40; seed++) {
    const run = new FaultFreeCluster({ seed });
    const leader = await run.led();
    await run.pass(run.random.below(500));
    const at = run.scheduler.nowMs;
    leader.crash();
    const next = await run.led(leader);
    await run.ok(next, put("again"));
    times.push(run.scheduler.nowMs - at);
  }
  times.sort((a, b) => a - b);
  assert.ok((times[20] ?? Infinity) <= 600, `median ${times[20]} ms`);
  assert.ok((times[39] ?? Infinity) <= 2_500, `longest ${times[39]} ms`);
});

function held(reply: Reply & { readonly ok: true }): number {
  return "count" in reply.response ? reply.response.count : -1;
}
