/**
 * A replica that lacks writes is promoted. Whatever the new primary acknowledges must be handled,
 * also if that happens before the old clients return.
 *
 * Source: JasperFx/marten#3865.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { twoPhase } from "../../../src/mechanisms/agreement/two-phase/two-phase.ts";
import { define, otServer } from "../../../src/sdk/index.ts";
import { postgresMissing } from "../../backends/postgres/postgres-process.ts";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { leaveWaiting } from "../../support/shorthands.ts";
import { failing, MemoryParticipant, overdue } from "../agreement/two-phase/participant.ts";
import { LOGS, overHttp, postgresFailover, redisFailover } from "./failovers.ts";
import { eventually, inTime, runScenarios, type Scenario, type Stage } from "./scenario.ts";

const LOST = ["lost1", "lost2", "lost3"];
const NEW = ["new1", "new2", "new3", "new4", "new5"];
const orders = define.topic<string>("orders", { partitions: 1 });

type Q = Stage["q"];

async function publish(q: Q, payloads: readonly string[]): Promise<void> {
  for (const payload of payloads) await q.topic(orders).publish(payload);
}

/** `start` passes each payload to `see` until `signal` aborts. */
const reader =
  (
    start: (q: Q, see: (payload: string) => void, signal: AbortSignal) => Promise<unknown>,
  ): Scenario =>
  async ({ q, detachReplica, failOver, reconnect }) => {
    const [seen, stop] = [[] as string[], new AbortController()];
    await publish(q, ["first"]);
    const done = start(q, (payload) => void seen.push(payload), stop.signal);
    await eventually("the first event", () => seen.length === 1);
    const isStored = async () => (await q.topic(orders).explain()).groups.every((g) => g.lag === 0);
    await eventually("its position", isStored);
    await detachReplica();
    await publish(q, LOST);
    await eventually("the lost events", () => seen.length === 4);
    await publish(await failOver(), NEW);
    await reconnect();
    await eventually("the last event", () => seen.includes("new5"));
    assert.deepEqual(seen, ["first", ...LOST, ...NEW]);
    stop.abort();
    await done;
  };

/** One participant has committed. The store loses the decision, or the whole record. */
const halfCommitted =
  (lost: "decision" | "record"): Scenario =>
  async ({ q, detachReplica, failOver, reconnect }) => {
    const [east, west] = [new MemoryParticipant(), new MemoryParticipant()];
    const options = { participants: { east, west } };
    await q.twoPhase("bank", options).run({ east: "first" });
    if (lost === "record") await detachReplica();
    else west.after = (method) => method === "prepare" && detachReplica();
    west.before = failing("commit");
    const work = { east: "debit", west: "credit" };
    assert.ok((await twoPhase(overdue(q), "bank", options).run(work, { timeoutMs: 120_000 })).ok);
    west.before = () => {};
    const bank = (await failOver()).twoPhase("bank", options);
    await reconnect();
    await assert.rejects(bank.recover(), { code: "LOST", message: /may have lost the decision/ });
    assert.match((await bank.explain()).trouble ?? "", /1 may have lost the decision/);
    for (const id of west.held.keys()) await west.commit(id);
    await bank.recover();
    assert.deepEqual([west.committed, (await bank.explain()).oldest], [["credit"], undefined]);
  };

const SCENARIOS: Record<string, Scenario> = {
  "[TPC-14] recovery does not take a lost decision for an abort": halfCommitted("decision"),
  "[TPC-14] nor does it take a lost record for an abort": halfCommitted("record"),

  "[TPC-14] a coordinator that is in time aborts its transaction after a failover": async (
    stage,
  ) => {
    const east = new MemoryParticipant();
    east.after = (method) =>
      method === "prepare" && stage.detachReplica().then(stage.failOver).then(stage.reconnect);
    const bank = stage.q.twoPhase("bank", { participants: { east } });
    await assert.rejects(bank.run({ east: "debit" }, { timeoutMs: 120_000 }), {
      code: "UNAVAILABLE",
      outcome: "definite",
    });
    assert.deepEqual([east.held.size, (await bank.explain()).oldest], [0, undefined]);
  },

  "[EPO-5] a topic's worker handles the events that take the positions of lost ones": reader(
    (q, see, signal) =>
      q.topic(orders).work(({ payload }) => see(payload), { group: "g", signal }).done,
  ),

  "[EPO-5] a reader without a group gets them too": reader(async (q, see, signal) => {
    for await (const { payload, missed } of q.topic(orders).read({ signal }))
      see(missed === 0 ? payload : `missed ${missed}`);
  }),

  "[EPO-5] so does the reader of a group": reader(async (q, see, signal) => {
    for await (const event of q
      .topic(orders)
      .read({ group: "g", partition: 0, token: 1, signal })) {
      await event.ack();
      see(event.payload);
    }
  }),

  "[EPO-5] the store refuses to acknowledge a lost event": async (stage) => {
    const [topic, owner] = [stage.q.topic(orders), { partition: 0, token: 1 }];
    await publish(stage.q, ["first"]);
    const events = topic.read({ group: "g", ...owner });
    await (await events.next()).value?.ack();
    await stage.detachReplica();
    await publish(stage.q, LOST);
    const { value: lost } = await events.next();
    const page = await topic.consume("g", owner);
    assert.ok(lost !== undefined && page.ok);
    const other = await stage.failOver();
    await publish(other, NEW);
    await stage.reconnect();
    const results = [
      await lost.ack(),
      await lost.transact(() => {}),
      await other.topic(orders).ack("g", { ...owner, generation: page.generation, position: 1 }),
    ];
    assert.deepEqual(
      results.map((each) => each.ok || each.reason),
      ["reset", "reset", "reset"],
    );
    assert.equal((await events.next()).value?.payload, "new1");
    await events.return();
  },

  "[EPO-5] a producer goes on after its last requests were lost": async (stage) => {
    const producer = await stage.q.topic(orders).producer("importer");
    await producer.publish("first");
    await stage.detachReplica();
    for (const payload of LOST) await producer.publish(payload);
    await stage.failOver();
    await stage.reconnect();
    for (const payload of NEW) await producer.publish(payload);
    const stored = [];
    for await (const { payload } of stage.q.topic(orders).read({ follow: false }))
      stored.push(payload);
    assert.deepEqual(stored, ["first", ...NEW]);
  },

  "[EPO-3] a holder whose key is lost learns it, although its lease has survived": async (
    stage,
  ) => {
    await stage.q.lock("a").run(() => {});
    await stage.detachReplica();
    await using held = await stage.q.lock("a").acquire();
    const next = await (await stage.failOver()).lock("a").acquire();
    assert.ok(next.token > held.token);
    await stage.reconnect();
    assert.throws(() => held.assertHeld(), { code: "LOST" });
  },

  "[EPO-3] a lock whose release is lost becomes free": async (stage) => {
    const held = await stage.q.lock("a").acquire();
    await stage.detachReplica();
    await held.release();
    const other = await stage.failOver();
    assert.equal((await other.lock("a").tryAcquire()).ok, false);
    await stage.reconnect();
    await inTime("the lock", other.lock("a").acquire());
  },

  "[EPO-4] result and follow do not show the job that gets the number of a lost one": async (
    stage,
  ) => {
    const jobs = define.queue<string, string>("jobs", { keepResultMs: 600_000 });
    await stage.detachReplica();
    const { id } = await stage.q.queue(jobs).add("lost");
    const [result, states] = [stage.q.queue(jobs).result(id), stage.q.queue(jobs).follow(id)];
    await states.next();
    const next = states.next();
    leaveWaiting(next);
    const [queue, stop] = [(await stage.failOver()).queue(jobs), new AbortController()];
    assert.equal((await queue.add("new")).id, id);
    await queue.work(({ payload }) => (stop.abort(), payload), { signal: stop.signal }).done;
    await stage.reconnect();
    assert.equal(
      await inTime(
        "the result",
        result.then((each) => each.ok || each.reason),
      ),
      "not-found",
    );
    await assert.rejects(inTime("the next state", next), { code: "LOST" });
  },

  "[EPO-6] a follower of a document receives the loss, however long the log is by then": async (
    stage,
  ) => {
    await stage.q.document("a").append(Uint8Array.of(1));
    await stage.detachReplica();
    await stage.q.document("a").append(Uint8Array.of(2));
    const changes = stage.q.document("a").follow();
    await changes.next();
    const next = changes.next();
    await (await stage.failOver()).document("a").append([Uint8Array.of(3), Uint8Array.of(4)]);
    await stage.reconnect();
    assert.deepEqual((await inTime("the change", next)).value, { kind: "lost" });
  },

  "[EPO-6] a compaction of lost updates deletes no new ones": async (stage) => {
    const document = stage.q.document("a");
    await document.append(Uint8Array.of(1));
    await stage.detachReplica();
    await document.append(Uint8Array.of(2));
    const result = await document.compact(async () => {
      await (await stage.failOver()).document("a").append(Uint8Array.of(3));
      await stage.reconnect();
      return Uint8Array.of(1, 2);
    });
    assert.equal(result.ok || result.reason, "conflict");
    assert.deepEqual(
      (await document.load()).updates.map(([byte]) => byte),
      [1, 3],
    );
  },

  "[EPO-7] a process stops using a block or a machine id whose reservation is lost": async (
    stage,
  ) => {
    const take = async (q: Q) => ({
      number: await q.blockSequence("a", { blockSize: 10 }).next(),
      machine: q.snowflake("a").parse(await q.snowflake("a").next()).machineId,
    });
    await stage.detachReplica();
    await take(stage.q);
    const others = await take(await stage.failOver());
    await stage.reconnect();
    const own = await take(stage.q);
    assert.deepEqual([others.number, own.number], [1, 11]);
    assert.notEqual(own.machine, others.machine);
  },

  "[EPO-6] an operation that is sent during the failover does not damage the text": async (
    stage,
  ) => {
    const server = otServer(stage.q, "a");
    const { generation } = await server.open({ initial: "a" });
    const first = { generation, position: 1, client: "ann", sequence: 1 };
    await stage.detachReplica();
    await server.submit({ ...first, operation: [1, "lost"] });
    const other = otServer(await stage.failOver(), "a");
    await other.submit({ ...first, client: "bob", operation: [1, "b"] });
    const second = { ...first, position: 2, sequence: 2, operation: [5, "!"] };
    const [result] = await Promise.all([
      server.submit(second, { timeoutMs: 60_000 }),
      stage.reconnect(),
    ]);
    assert.equal((await other.open()).text, "ab");
    assert.equal(result.ok || result.reason, "too-old");
  },

  "[EPO-2] [REG-2] views drop a lost member, although nobody joins afterwards": async (stage) => {
    const registry = stage.q.registry("a");
    await registry.lease({ address: "kept", ttlMs: 600_000 });
    await stage.detachReplica();
    await registry.lease({ address: "lost", ttlMs: 600_000 });
    const views = registry.views();
    const before = (await views.next()).value ?? assert.fail();
    const next = views.next();
    const other = await stage.failOver();
    await stage.reconnect();
    const after = (await inTime("the view", next)).value ?? assert.fail();
    assert.deepEqual([after.members.length, after.epoch > before.epoch], [1, true]);
    assert.deepEqual(after, await other.registry("a").view());
    await views.return();
  },

  "[EPO-1] the client logs the loss once": async ({ q, detachReplica, failOver, reconnect }) => {
    await detachReplica();
    await q.kv.put("a", "lost");
    await (await failOver()).kv.put("a", "new");
    await reconnect();
    await Promise.all([q.kv.put("b", "1"), q.counter("n").add(1), q.kv.get("a")]);
    const lines = LOGS.get(q.commitment.keyspace)?.filter((line) => /has lost ack/.test(line));
    assert.equal(lines?.length, 1);
  },
};

const scenarios = Object.entries(SCENARIOS);
runScenarios("a promoted standby of PostgreSQL", postgresMissing, postgresFailover, scenarios);
runScenarios("a promoted replica of Redis", redisMissing, redisFailover, scenarios);
runScenarios("a client of HTTP", redisMissing, () => redisFailover().then(overHttp), scenarios);

test(
  "[PG-6] a lease outlasts a promotion that has lost its renewal",
  { skip: postgresMissing },
  async () => {
    await using stage = await postgresFailover();
    const { keyspace } = stage.q.commitment;
    const { id, ttlMs } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 600_000 });
    await stage.detachReplica();
    const renewed = await keyspace.call({ kind: "status" });
    await keyspace.call({ kind: "leaseKeepAlive", id });
    const other = (await stage.failOver()).commitment.keyspace;
    // Concurrent reads share one statement, so they see the same time.
    const [left, { time }] = await Promise.all([
      other.call({ kind: "leaseTimeToLive", id }),
      other.call({ kind: "status" }),
    ]);
    assert.ok(time + left.ttlMs >= renewed.time + ttlMs);
  },
);
