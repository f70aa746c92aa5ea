/**
 * Runs Debian's unmodified Patroni, which stores the leader of a PostgreSQL cluster in etcd. The
 * tests start two members, then kill the store and the primary. They run on both `quorate etcd` and
 * a real etcd, so any difference points to Quorate.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { text, utf8 } from "../../../src/base/bytes.ts";
import { METHODS, type KeyValue } from "../../../src/wire/etcd/messages.ts";
import { GrpcClient } from "../etcd/grpc-client.ts";
import {
  ETCD,
  etcdMissing,
  QUORATE_ETCD,
  startEtcd,
  type EtcdCommand,
  type EtcdProcess,
} from "../../backends/etcd/etcd-process.ts";
import { PatroniMember, patroniMissing, SCOPE, type MemberRow } from "./patroni-member.ts";
import { openFixture, type Fixture } from "./fixture.ts";
import { pollUntil } from "./until.ts";
import { prefixEnd } from "../../../src/mechanisms/kit/values/name.ts";

const PREFIX = utf8(`/service/${SCOPE}/`);
const STATE = ["config", "initialize", "leader", "members/one", "members/two", "status", "sync"];
/**
 * Keys that Patroni writes only when its cluster changes. A restart of the store must not change
 * them.
 */
const STABLE_KEYS = ["config", "initialize", "leader", "sync"];

/** The store and two Patroni members with their current roles. */
class Cluster {
  readonly #fixture: Fixture = openFixture();
  #store: EtcdProcess | undefined;
  #client: GrpcClient | undefined;
  #members: readonly PatroniMember[] = [];
  /** The number of watches that the store reports before any client opens one. */
  #baselineWatches = 0;
  primary!: PatroniMember;
  standby!: PatroniMember;

  get store(): EtcdProcess {
    return this.#store ?? assert.fail("the store was not started");
  }

  get client(): GrpcClient {
    return this.#client ?? assert.fail("the store was not started");
  }

  async start(command: EtcdCommand): Promise<void> {
    this.#store = await startEtcd(command, this.#fixture.directory);
    this.#client = new GrpcClient(this.store.endpoint);
    this.#baselineWatches = await this.#watches();
    this.#members = await Promise.all(
      ["one", "two"].map((name) =>
        PatroniMember.make(name, this.#fixture.directory, this.store.endpoint),
      ),
    );
    for (const member of this.#members) member.start();
  }

  async stop(): Promise<void> {
    this.#client?.close();
    await this.#fixture.close();
    await this.#store?.stop();
  }

  /** Returns Patroni's entries in the store, indexed by key without the prefix. */
  async state(): Promise<ReadonlyMap<string, KeyValue>> {
    const request = { key: PREFIX, rangeEnd: prefixEnd(PREFIX) };
    const { kvs } = await this.client.call(METHODS.range, request);
    return new Map(kvs.map((each) => [text(each.key).slice(PREFIX.length), each]));
  }

  async leaderKey(): Promise<KeyValue | undefined> {
    return (await this.state()).get("leader");
  }

  /** Waits until both members have an open watch on the store. */
  async waitForWatches(): Promise<void> {
    await pollUntil(
      "both members watch",
      async () => (await this.#watches()) - this.#baselineWatches === 2,
    );
  }

  async #watches(): Promise<number> {
    const page = await (await fetch(`http://${this.store.endpoint}/metrics`)).text();
    return Number(/^etcd_debugging_mvcc_watcher_total (\d+)$/m.exec(page)?.[1]);
  }

  /** Waits until `patronictl list` shows a leader and a synchronous standby on `timeline`. */
  async waitForRoles(timeline: number, leader?: PatroniMember): Promise<void> {
    const list = await pollUntil(
      `a leader and a synchronous standby on timeline ${timeline}`,
      async () => {
        const list = await (this.#members[0] ?? assert.fail()).list();
        const well =
          list.length === 2 && list.every((each) => isRunning(each) && each.TL === timeline);
        const roles = list.map(({ Role }) => Role).toSorted();
        return well && roles.join() === "Leader,Sync Standby" && list;
      },
      90_000,
    );
    const named = (role: string): PatroniMember => {
      const name = list.find(({ Role }) => Role === role)?.Member;
      return this.#members.find((each) => each.name === name) ?? assert.fail(name);
    };
    this.primary = named("Leader");
    this.standby = named("Sync Standby");
    if (leader !== undefined) assert.equal(this.primary.name, leader.name);
  }

  /** Returns the end of each member's log, to print when a step fails. */
  logs(): string {
    return this.#members.map((each) => `${each.name}:\n${each.log().slice(-5_000)}`).join("\n");
  }

  /**
   * Inserts a row. Replication is synchronous, so the row is on the standby's disk when this
   * returns.
   */
  async write(row: number): Promise<void> {
    await this.primary.query(`insert into kept values (${row})`);
  }

  async assertRows(rows: readonly number[]): Promise<void> {
    const sql = "select n from kept order by n";
    assert.deepEqual((await this.primary.query(sql)).split("\n").map(Number), rows);
    await pollUntil("the standby has the same rows", async () => {
      return (await this.standby.query(sql)) === rows.join("\n");
    });
  }
}

function isRunning({ State }: MemberRow): boolean {
  return State === "running" || State === "streaming";
}

async function startTimeAndRole(member: PatroniMember): Promise<string> {
  return await member.query("select pg_postmaster_start_time(), pg_is_in_recovery()");
}

function defineTests(name: string, command: EtcdCommand, skip: string | false): void {
  describe(name, { concurrency: 1, timeout: 400_000, skip }, () => {
    const cluster = new Cluster();
    let failed = false;
    before(() => cluster.start(command));
    after(() => cluster.stop());

    /**
     * Defines a test that is skipped if an earlier step failed, because each step builds on the
     * previous one.
     */
    const step = (title: string, run: () => Promise<void>): void => {
      test(`${title} (${name}, 2 members)`, async (t) => {
        if (failed) return t.skip("an earlier step failed");
        failed = true;
        await run().catch((error: unknown) => {
          t.diagnostic(cluster.logs());
          throw error;
        });
        failed = false;
      });
    };

    step("[PRG-1] Patroni bootstraps a primary and a streaming standby", async () => {
      await cluster.waitForRoles(1);
      await cluster.waitForWatches();
      await cluster.primary.query("create table kept (n int)");
      await cluster.write(1);
      await cluster.assertRows([1]);
    });

    step(
      "[PRG-2] killing and restarting the store loses no data and causes no failover",
      async () => {
        const processes = await Promise.all([
          startTimeAndRole(cluster.primary),
          startTimeAndRole(cluster.standby),
        ]);
        const logs = [cluster.primary, cluster.standby].map((each) => ({
          each,
          from: each.log().length,
        }));
        const had = await pollUntil("Patroni's state is complete", async () => {
          const state = await cluster.state();
          return [...state.keys()].join() === STATE.join() && state;
        });
        await cluster.store.kill();
        for (const { each, from } of logs)
          await pollUntil(`${each.name} notices that the store is down`, () =>
            each.log().includes("watchprefix failed", from),
          );
        await cluster.store.restart();
        const has = await cluster.state();
        assert.deepEqual([...has.keys()], STATE);
        for (const [key, was] of had) {
          const is = has.get(key) ?? assert.fail(`${key} is gone`);
          if (STABLE_KEYS.includes(key)) assert.deepEqual(is, was, key);
          assert.equal(is.createRevision, was.createRevision, key);
          assert.equal(is.lease, was.lease, key);
          assert.ok(is.modRevision >= was.modRevision, key);
        }
        await cluster.waitForWatches();
        await cluster.write(2);
        const position = Number(
          await cluster.primary.query("select pg_current_wal_flush_lsn() - '0/0'::pg_lsn"),
        );
        await pollUntil("the primary writes its WAL position to the store", async () => {
          const state = await cluster.state();
          const status = state.get("status") ?? assert.fail([...state.keys()].join());
          const { optime } = JSON.parse(text(status.value)) as { optime: number };
          return optime >= position;
        });
        const { primary } = cluster;
        await cluster.waitForRoles(1, primary);
        assert.deepEqual(
          await Promise.all([startTimeAndRole(cluster.primary), startTimeAndRole(cluster.standby)]),
          processes,
          "PostgreSQL must not restart or change roles",
        );
        const leader = (await cluster.leaderKey()) ?? assert.fail("there is no leader key");
        assert.equal(
          leader.createRevision,
          had.get("leader")?.createRevision,
          "the leader key was recreated",
        );
        await cluster.assertRows([1, 2]);
      },
    );

    step(
      "[PRG-3] the standby takes over with every row once the killed primary's lease expires",
      async () => {
        const { primary, standby } = cluster;
        await cluster.write(3);
        const was = (await cluster.leaderKey()) ?? assert.fail("there is no leader key");
        assert.equal(text(was.value), primary.name);
        await primary.kill();
        const began = performance.now();
        const { ttl } = await cluster.client.call(METHODS.leaseTimeToLive, { id: was.lease });
        assert.ok(ttl > 0, "the killed primary's lease expired early");
        await pollUntil("the standby takes the leader key", async () => {
          const leader = await cluster.leaderKey();
          return leader !== undefined && text(leader.value) === standby.name;
        });
        const took = performance.now() - began;
        assert.ok(took >= ttl * 1_000, `failover took ${took} ms, but the lease had ${ttl} s left`);
        const gone = await cluster.client.call(METHODS.leaseTimeToLive, { id: was.lease });
        assert.equal(gone.ttl, -1);
        const promoted = "select not pg_is_in_recovery()";
        await pollUntil(
          "the standby is promoted",
          async () => (await standby.query(promoted)) === "t",
        );
        assert.equal(await standby.query("select n from kept order by n"), "1\n2\n3");
      },
    );

    step("[PRG-4] the old primary rejoins as a standby", async () => {
      const [dead, leader] = [cluster.primary, cluster.standby];
      dead.start();
      await cluster.waitForRoles(2, leader);
      await cluster.waitForWatches();
      await cluster.write(4);
      await cluster.assertRows([1, 2, 3, 4]);
    });

    step(
      "[PRG-5] patronictl can switch over, edit the configuration, pause, resume and show the history",
      async () => {
        const [from, to] = [cluster.primary, cluster.standby];
        const planned = ["--leader", from.name, "--candidate", to.name, "--force"];
        await to.ctl("switchover", SCOPE, ...planned);
        await cluster.waitForRoles(3, to);
        await cluster.write(5);
        await cluster.assertRows([1, 2, 3, 4, 5]);

        await to.ctl("edit-config", SCOPE, "--force", "-p", "work_mem=7MB");
        for (const member of [from, to])
          await pollUntil(`${member.name} applies the setting`, async () => {
            return (await member.query("show work_mem")) === "7MB";
          });

        await to.ctl("pause", SCOPE, "--wait");
        assert.match(await to.ctl("list", SCOPE), /Maintenance mode: on/);
        await to.ctl("resume", SCOPE, "--wait");
        assert.doesNotMatch(await to.ctl("list", SCOPE), /Maintenance mode/);
        assert.match(await to.ctl("show-config", SCOPE), /work_mem: 7MB/);

        const history = await to.ctl("history", SCOPE, "-f", "json");
        assert.deepEqual(
          (JSON.parse(history) as readonly Record<string, unknown>[]).map((each) => [
            each["TL"],
            each["New Leader"],
          ]),
          [
            [1, from.name],
            [2, to.name],
          ],
        );
      },
    );
  });
}

describe("Patroni", { skip: patroniMissing, concurrency: 2 }, () => {
  defineTests("quorate etcd", QUORATE_ETCD, false);
  defineTests("etcd", ETCD, etcdMissing);
});
