/** Runs the shop of docs/guide/hono-drizzle.md on PostgreSQL, and kills it during checkouts. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { build } from "esbuild";
import pg from "pg";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import {
  postgresMissing,
  startPostgres,
  type PostgresProcess,
} from "../../backends/postgres/postgres-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { assertLimits, assertReplays, post } from "../frameworks/requests.ts";
import { readGuide, Recipe, type RunningProgram } from "./recipe.ts";

/** While the test holds advisory lock 1, Cy's order stops in its commit, and Bob's, Dan's and Fay's before. */
const GATE = `
  create function gate() returns trigger language plpgsql as
    'begin perform pg_advisory_xact_lock_shared(1); return new; end';
  create trigger early after insert on orders for each row
    when (new.customer in ('bob', 'dan', 'fay')) execute function gate();
  create constraint trigger late after insert on orders initially deferred for each row
    when (new.customer = 'cy') execute function gate()`;
const WAITERS = "select 1 from pg_locks where classid = 0 and objid = 1 and not granted";

describe("the shop", { skip: postgresMissing, timeout: 300_000 }, () => {
  let recipe: Recipe;
  let postgres: PostgresProcess;
  let db: pg.Client;
  let q: Quorate;
  let shop: RunningProgram;
  let base = "";
  let env: Record<string, string> = {};

  /** What the partners have received, by idempotency key. */
  const received = new Map<string, string>();
  let mayReply = Promise.resolve();
  const partners = createServer(async (request, response) => {
    const { customer } = (await json(request)) as { customer: string };
    const key = `${request.url} ${String(request.headers["idempotency-key"])}`;
    received.set(key, `${request.url} ${customer}`);
    await mayReply;
    response.end();
  });

  const start = async (): Promise<void> => {
    const PORT = String(await freePort());
    base = `http://127.0.0.1:${PORT}`;
    shop = recipe.run("main.js", { ...env, PORT });
    await shop.waitForOutput("listening");
  };
  /** Holds a seat, and returns a function that sends its checkout. */
  const hold = async (user: string, seat: string): Promise<() => Promise<Response>> => {
    const held = (await (await post(`${base}/seats/${seat}/hold`, user, "-")).json()) as {
      hold: string;
    };
    return () => post(`${base}/checkout?hold=${held.hold}`, user, "1");
  };
  const rows = async (sql: string): Promise<unknown[]> =>
    (await db.query({ text: sql, rowMode: "array" })).rows.flat();
  const customers = (): Promise<unknown[]> => rows("select customer from orders order by 1");
  const atGate = (count: number): Promise<boolean> =>
    until(async () => (await rows(WAITERS)).length === count, shop.output);
  const isSent = async (): Promise<boolean> => {
    for (const each of [q.queue("receipts"), q.outbox("sales")])
      for await (const _ of each.list()) return false;
    return true;
  };

  before(async () => {
    recipe = new Recipe("hono-drizzle");
    await build({
      ...{ absWorkingDir: recipe.folder, entryPoints: ["main.ts", "app.test.ts"], outdir: "." },
      ...{ bundle: true, format: "esm", platform: "node", external: ["quorate", "pg"] },
    });
    postgres = await startPostgres();
    db = new pg.Client(postgres.url);
    await db.connect();
    await db.query(`${/```sql\n([^]*?)```/.exec(readGuide("hono-drizzle"))?.[1]}${GATE}`);
    q = await connect(postgres.url);
    const port = await freePort();
    partners.listen(port, "127.0.0.1");
    env = { DATABASE_URL: postgres.url, PARTNERS_URL: `http://127.0.0.1:${port}` };
    await start();
  });

  after(async () => {
    shop?.child.kill("SIGKILL");
    partners.close().closeAllConnections();
    await q?.close();
    await db?.end();
    await postgres?.stop();
    recipe?.[Symbol.dispose]();
  });

  test("[FRW-1] a repeated checkout gets the first response, and nobody else gets the seat", async () => {
    const checkout = await hold("ann", "A1");
    const { id } = (await q.inventory("concert").holds({ for: "ann" }))[0] ?? assert.fail();
    assert.equal((await post(`${base}/checkout?hold=${id}`, "eve", "1")).status, 404);
    assert.equal((await post(`${base}/checkout?hold=nonsense`, "eve", "2")).status, 404);
    assert.match(await assertReplays(201, checkout), /"customer":"ann","seats":\["A1"\]/);
    assert.equal((await post(`${base}/seats/A1/hold`, "eve", "-")).status, 409);
    assert.deepEqual(await customers(), ["ann"]);
  });

  test("[FRW-1] kill -9 before and after a commit loses nothing and doubles nothing", async () => {
    const checkouts = [await hold("bob", "A2"), await hold("cy", "A3")];
    await db.query("select pg_advisory_lock(1)");
    const broken = checkouts.map((checkout) => assert.rejects(checkout()));
    await atGate(2);
    shop.child.kill("SIGKILL");
    await Promise.all([...broken, shop.waitForExit(null)]);
    await db.query("select pg_advisory_unlock(1)");
    await db.query("begin; lock table orders; commit"); // waits until both transactions have ended
    assert.deepEqual(await customers(), ["ann", "cy"]);

    await start();
    const retries = checkouts.map((checkout) =>
      until(
        async () => (await checkout()).status === 201,
        () => shop.output(),
      ),
    );
    await Promise.all(retries);
    await until(async () => received.size >= 6 && (await isSent()), shop.output);
    assert.deepEqual(await customers(), ["ann", "bob", "cy"]);
    const expected = ["/mail", "/venue"].flatMap((to) =>
      ["ann", "bob", "cy"].map((of) => `${to} ${of}`),
    );
    assert.deepEqual([...received.values()].sort(), expected);
  });

  test("[FRW-2] a flood gets 429, and the schedule runs", async () => {
    await assertLimits(() => post(`${base}/none`, "mallory", "-"));
    assert.ok((await q.schedule("sales-report").runNow()).ok);
    await shop.waitForOutput("orders so far: 3");
  });

  test("[FRW-2] the shop survives a connection that breaks in a transaction", async () => {
    await q.inventory("concert").stock(["B1"]);
    const checkout = await hold("fay", "B1");
    await db.query("select pg_advisory_lock(1)");
    const broken = checkout();
    await atGate(1);
    await db.query(WAITERS.replace("1", "pg_terminate_backend(pid)"));
    assert.equal((await broken).status, 500);
    await db.query("select pg_advisory_unlock(1)");
    assert.equal((await post(`${base}/none`, "fay", "-")).status, 404);
  });

  test("[FRW-2] at SIGTERM, a running request and a running job finish", async () => {
    const checkout = await hold("dan", "A4");
    let reply = (): void => {};
    mayReply = new Promise((resolve) => (reply = resolve));
    await q.queue("receipts").add({ customer: "slow" }, { id: "slow" });
    await db.query("select pg_advisory_lock(1)");
    const running = checkout();
    await atGate(1);
    await until(
      () => received.has("/mail slow"),
      () => shop.output(),
    );
    shop.child.kill("SIGTERM");
    await shop.waitForOutput("stopping");
    await db.query("select pg_advisory_unlock(1)");
    assert.equal((await running).status, 201);
    reply();
    await shop.waitForExit();
    assert.equal(await q.queue("receipts").get("slow"), undefined);
  });

  test("[FRW-2] the page's own test passes", async () => {
    const output = await recipe.run("app.test.js", { ...env, NODE_TEST_CONTEXT: "" }).waitForExit();
    assert.match(output, /^(#|ℹ) pass 1$/m);
  });
});
