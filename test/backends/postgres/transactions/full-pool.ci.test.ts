/** Runs every call that accepts `tx` while transactions hold all connections of a small pool. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { connect, type Quorate, type SqlTransaction } from "../../../../src/sdk/index.ts";
import { postgres } from "../../../../src/sdk/postgres.ts";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { withPooler } from "../pooler.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";

const [POOL_SIZE, TRANSACTIONS] = [5, 50];
const LOAD_MS = Math.min(120_000, 1_000 * EFFORT_FACTOR);
const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;

type Call = (q: Quorate, tx: SqlTransaction, id: string) => Promise<unknown>;

const CALLS: readonly Call[] = [
  (q, tx, id) => q.queue("jobs").add(id, { tx }),
  (q, tx, id) => q.queue("lists").addMany([{ payload: id }, { payload: id }], { tx }),
  (q, tx, id) => q.outbox("messages").publish(id, { tx }),
  (q, tx, id) => q.topic(`events${id.length % 3}`).publish(id, { tx }),
  (q, tx, id) => q.topic("batches").publishMany([{ payload: id }, { payload: id }], { tx }),
  (q, tx, id) => q.saga("orders").start(id, { tx }),
  (q, tx, id) => q.once("payments", ONCE).run(id, () => id, { tx }),
  (q, tx, id) => q.inbox("messages").receive(id, () => {}, { tx }),
  (q, tx, id) => q.guard(id).admit({ token: 1, holder: "a" }, { tx }),
  (q, tx, id) => q.sagaGuard("steps", { keepMs: ONCE.keepMs }).run(id, () => id, { tx }),
  (q, tx, id) => q.sagaGuard("steps", { keepMs: ONCE.keepMs }).compensate(id, () => {}, { tx }),
];

let ids = 0;

async function inTransaction(pool: pg.Pool, work: (tx: pg.PoolClient) => Promise<unknown>) {
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    await work(tx);
    await tx.query("commit");
  } finally {
    tx.release();
  }
}

/** Each transaction makes every call, and none ends before all that fit the pool have done so. */
async function fillPool(q: Quorate, pool: pg.Pool): Promise<void> {
  const [begun, called] = [barrier(), barrier()];
  const work = async (tx: pg.PoolClient): Promise<void> => {
    await begun();
    for (const call of CALLS) await call(q, tx, `id${++ids}`);
    await called();
  };
  await Promise.all(Array.from({ length: POOL_SIZE }, () => inTransaction(pool, work)));
}

function barrier(): () => Promise<void> {
  let [left, open] = [POOL_SIZE, (): void => {}];
  const opened = new Promise<void>((resolve) => (open = resolve));
  return () => (--left === 0 && open(), opened);
}

/** Returns the number of commits in each third of the time. */
async function mixedLoad(pool: pg.Pool, q: Quorate, confirming: Quorate): Promise<number[]> {
  const stock = confirming.inventory(`stock${++ids}`);
  await stock.stock(1_000_000);
  const [commits, beganAt] = [[0, 0, 0], performance.now()];
  const loop = async (_: unknown, at: number): Promise<void> => {
    for (let third = 0; third < 3; at++) {
      const [id, call] = [`id${++ids}`, CALLS[at % (CALLS.length + 1)]];
      if (call !== undefined) await inTransaction(pool, (tx) => call(q, tx, id));
      else {
        const hold = await stock.hold(1, { for: id });
        assert.ok(hold.ok);
        await inTransaction(pool, (tx) => stock.confirm(hold.id, { key: id, tx }));
      }
      third = Math.floor((3 * (performance.now() - beganAt)) / LOAD_MS);
      if (third < 3) commits[third] = (commits[third] ?? 0) + 1;
    }
  };
  await Promise.all(Array.from({ length: TRANSACTIONS }, loop));
  return commits;
}

describe("transactions that fill the pool", { skip: postgresMissing, timeout: 400_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  function requireSteady(commits: readonly number[]): string {
    const [first = 0, , last = 0] = commits;
    // A short run shows only that every call ends.
    if (LOAD_MS >= 30_000) assert.ok(last > first / 3, commits.join());
    return `commits in each third of ${LOAD_MS} ms: ${commits.join(", ")}`;
  }

  test("[UTX-12] calls with tx need no connection of the pool, also before the schema exists", async (t) => {
    const pool = new pg.Pool({ connectionString: fixture.url, max: POOL_SIZE });
    const q = connect.lazy(postgres({ pool, schema: "fresh" }));
    t.after(() => q.close().then(() => pool.end()));
    await fillPool(q, pool);
    assert.equal((await q.queue("jobs").explain()).ready, POOL_SIZE);
    t.diagnostic(requireSteady(await mixedLoad(pool, q, q)));
  });

  test("[UTX-12] calls with tx need no connection of a pooler, also as the first of a process", (t) => {
    const use = async (url: string): Promise<void> => {
      const pool = new pg.Pool({ connectionString: url, max: TRANSACTIONS });
      const q = connect.lazy(url);
      try {
        await fillPool(q, pool);
        assert.equal((await q.queue("jobs").explain()).ready, POOL_SIZE);
        t.diagnostic(requireSteady(await mixedLoad(pool, q, fixture.q)));
      } finally {
        await Promise.all([q.close(), pool.end()]);
      }
    };
    return withPooler(fixture.url, use, POOL_SIZE);
  });

  test("[UTX-12] confirm and effectKey fail with a remedy if a pooler has no connection left", () => {
    const use = async (url: string): Promise<void> => {
      const stock = fixture.q.inventory("starved");
      await stock.stock(1);
      const hold = await stock.hold(1, { for: "ann" });
      assert.ok(hold.ok);
      await using open = await connect(url);
      await using lazy = connect.lazy(url);
      const pool = new pg.Pool({ connectionString: url });
      const starved = { code: "UNAVAILABLE", outcome: "definite", message: /a pool of its own/ };
      const cases = [
        [open, "refuse"],
        [open, "retake"],
        [lazy, "refuse"],
      ] as const;
      try {
        // The caller ignores the error and commits.
        await inTransaction(pool, (tx) =>
          assert.rejects(
            open.once("starved", ONCE).run("k", (a) => a.effectKey, { tx }),
            starved,
          ),
        );
        for (const [q, onExpired] of cases)
          await inTransaction(pool, (tx) =>
            assert.rejects(
              q.inventory("starved").confirm(hold.id, { key: "a", onExpired, tx }),
              starved,
            ),
          );
      } finally {
        await pool.end();
      }
      assert.ok((await stock.confirm(hold.id, { key: "b" })).ok);
    };
    return withPooler(fixture.url, use, 1);
  });
});
