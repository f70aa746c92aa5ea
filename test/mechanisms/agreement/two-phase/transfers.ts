/** Runs transfers between two PostgreSQL servers while their coordinators are killed and paused. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { must } from "../../../../src/base/assert.ts";
import { connect } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { postgresMissing, startPostgres } from "../../../backends/postgres/postgres-process.ts";
import { until } from "../../../support/until.ts";
import { ACCOUNTS, BALANCE, column, openBank, SCHEMA } from "./bank.ts";

const COORDINATORS = 3;
/** Longer than the time limit of a transfer, so that recovery takes over. */
const PAUSE_MS = 600;

/** The coordinator processes, and the ids of the transfers whose outcome they have printed. */
class Coordinators {
  readonly told = { committed: [] as string[], aborted: [] as string[], unknown: [] as string[] };
  readonly faults = { kills: 0, pauses: 0 };
  readonly #urls: readonly string[];
  readonly #running = new Set<ChildProcess>();
  /** The processes that have ended a transfer and are not paused. */
  readonly #working = new Set<ChildProcess>();

  constructor(urls: readonly string[]) {
    this.#urls = urls;
    for (let count = 0; count < COORDINATORS; count++) this.#start();
  }

  /** Kills or pauses a process that is in the middle of its transfers. */
  async disturb(): Promise<void> {
    await until(
      () => this.#working.size > 1,
      () => "the coordinators do not work",
    );
    const victim = must([...this.#working][randomInt(this.#working.size)], "one works");
    this.#working.delete(victim);
    if (this.faults.kills <= this.faults.pauses) {
      this.faults.kills++;
      await this.#kill(victim);
      return this.#start();
    }
    this.faults.pauses++;
    victim.kill("SIGSTOP");
    await sleep(PAUSE_MS);
    victim.kill("SIGCONT");
    this.#working.add(victim);
  }

  async killAll(): Promise<void> {
    await Promise.all([...this.#running].map((each) => this.#kill(each)));
  }

  #start(): void {
    const program = new URL("coordinator.js", import.meta.url).pathname;
    const child = spawn(process.execPath, [program, ...this.#urls], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.#running.add(child);
    createInterface(child.stdout)
      .once("line", () => this.#working.add(child))
      .on("line", (line) => {
        const [outcome, id = ""] = line.split(" ");
        this.told[outcome as "committed"].push(id);
      });
  }

  async #kill(child: ChildProcess): Promise<void> {
    this.#running.delete(child);
    const closed = child.exitCode === null ? once(child, "close") : undefined;
    child.kill("SIGKILL");
    await closed;
    assert.equal(child.exitCode, null, "a coordinator ended by itself");
  }
}

/** Declares a test that ends once it has reached both numbers. */
export function transfersTest(transfers: number, faults: number): void {
  const title = `[TPC-4] [TPC-11] ${transfers} transfers with ${faults} kills and pauses keep the sum, and nothing stays prepared`;
  test(title, { skip: postgresMissing, timeout: 240_000 }, async (t) => {
    const settings = { maxPreparedTransactions: 100 };
    const [east, west] = await Promise.all([startPostgres(settings), startPostgres(settings)]);
    const server = await startServer({ listen: "127.0.0.1:0" });
    t.after(() => Promise.all([east.stop(), west.stop(), server.close()]));
    await using q = await connect(server.url);
    await using opened = openBank(q, { east: east.url, west: west.url });
    const both = (sql: string): Promise<unknown[][]> =>
      Promise.all(Object.values(opened.pools).map((pool) => column(pool, sql)));
    await Promise.all(Object.values(opened.pools).map((pool) => pool.query(SCHEMA)));

    const coordinators = new Coordinators([server.url, east.url, west.url]);
    const { told } = coordinators;
    try {
      for (let count = 0; count < faults || told.committed.length < transfers; count++)
        await coordinators.disturb();
    } finally {
      await coordinators.killAll();
    }
    const stop = new AbortController();
    const recovering = opened.bank.keepRecovering({ signal: stop.signal, everyMs: 10 });
    // A session of a killed process may still be about to prepare, so look at the sessions first.
    const unfinished = `select 1 from pg_stat_activity where backend_xid is not null`;
    await until(
      async () =>
        (await both(unfinished)).flat().length === 0 &&
        (await opened.bank.explain()).oldest === undefined &&
        (await both("select gid from pg_prepared_xacts")).flat().length === 0,
      () => "a transaction stays in doubt",
      30_000,
    );
    stop.abort();
    await recovering;

    const [eastSum, westSum] = (await both("select sum(balance)::int from accounts")).flat();
    assert.equal(Number(eastSum) + Number(westSum), 2 * ACCOUNTS * BALANCE);
    const [inEast = [], inWest] = await both("select id from transfers order by id");
    assert.deepEqual(inEast, inWest);
    const stored = new Set(inEast);
    assert.ok(told.committed.every((id) => stored.has(id)));
    assert.ok(!told.aborted.some((id) => stored.has(id)));
    const counts = Object.entries(told).map(([outcome, ids]) => `${ids.length} ${outcome}`);
    t.diagnostic(
      `${stored.size} stored; ${counts.join(", ")}; ${JSON.stringify(coordinators.faults)}`,
    );
  });
}
