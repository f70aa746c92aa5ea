/** Runs examples/saas, the application of docs/guide/hono-drizzle.md, and kills it during requests. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import {
  postgresMissing,
  startPostgres,
  type PostgresProcess,
} from "../../backends/postgres/postgres-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import {
  bundle,
  deliver,
  loginOf,
  request,
  SCHEMA,
  SECRETS,
  SOURCE,
  startInstance,
} from "../../system/saas/application.ts";
import { closeGate, GATES, openGate, waitersAtGates } from "../../system/saas/gates.ts";
import { assertLimits } from "../frameworks/requests.ts";
import { blocksOf, TOUR } from "../programs/blocks.ts";
import { readGuide, type Recipe, type RunningProgram } from "./recipe.ts";

const read = (file: string): string => readFileSync(join(SOURCE, file), "utf8");

test("[FRW-2] the application has at most 500 lines", () => {
  const files = readdirSync(SOURCE).filter((name) => /\.(ts|sql)$/.test(name));
  const lines = files.map(read).join("").trimEnd().split("\n").length;
  assert.ok(lines <= 500, `${lines} lines`);
});

test("[FRW-2] each block of the guide is an excerpt of the application", () => {
  const unindent = (text: string): string => text.replaceAll(/^ +/gm, "");
  const blocks = blocksOf(TOUR, readGuide("hono-drizzle"));
  assert.notEqual(blocks.length, 0);
  for (const { source, line } of blocks) {
    const [, file = "", excerpt = ""] =
      /^\/\/ From (\S+)(\n[^]+)/.exec(source) ?? assert.fail(source);
    assert.ok(
      unindent(read(file)).includes(unindent(excerpt)),
      `${TOUR}:${line} is not in ${file}`,
    );
  }
});

/** These payments stop at the gate before their commit. All others stop in it. */
const EARLY_GATE = `
  create trigger early after insert on payments for each row
    when (new.id in ('before', 'broken', 'running')) execute function gate()`;

describe("the application", { skip: postgresMissing, timeout: 300_000 }, () => {
  let recipe: Recipe;
  let postgres: PostgresProcess;
  let db: pg.Client;
  let q: Quorate;
  let app: RunningProgram;
  let port = 0;

  const start = async (): Promise<void> => {
    port = await freePort();
    app = await startInstance(recipe, port, { DATABASE_URL: postgres.url });
  };
  const statusOf = async (response: Promise<Response>): Promise<number> => (await response).status;
  const pay = (id: string, cents = 500): Promise<number> =>
    statusOf(deliver(port, { id, tenant: "acme", cents }));
  const rows = async (sql: string): Promise<unknown[]> =>
    (await db.query({ text: sql, rowMode: "array" })).rows.flat();
  const atGates = (count: number): Promise<boolean> =>
    until(async () => (await waitersAtGates(db)).length === count, app.output);
  const assertBookedOnce = async (...ids: string[]): Promise<void> => {
    for (const from of ["id from payments", "payment from invoices", "ref from ledger"]) {
      await until(
        async () => (await rows(`select distinct ${from}`)).length >= ids.length,
        app.output,
      );
      assert.deepEqual(await rows(`select ${from} order by 1`), ids);
    }
  };

  before(async () => {
    recipe = bundle();
    postgres = await startPostgres();
    db = new pg.Client(postgres.url);
    await db.connect();
    await db.query(SCHEMA + GATES + EARLY_GATE);
    q = await connect(postgres.url);
    await start();
  });

  after(async () => {
    app?.child.kill("SIGKILL");
    await q?.close();
    await db?.end();
    await postgres?.stop();
    recipe?.[Symbol.dispose]();
  });

  test("[FRW-1] a repeated webhook is booked once, and a changed one is refused", async () => {
    assert.deepEqual(await Promise.all([pay("twice"), pay("twice")]), [202, 202]);
    assert.deepEqual([await pay("twice", 1), await pay("negative", -1)], [409, 400]);
    await assertBookedOnce("twice");
  });

  test("[FRW-1] kill -9 before and after a commit loses nothing and doubles nothing", async () => {
    await closeGate(db, "payments");
    const broken = ["before", "after"].map((id) => assert.rejects(pay(id)));
    await atGates(2);
    app.child.kill("SIGKILL");
    await Promise.all([...broken, app.waitForExit(null)]);
    await openGate(db, "payments");
    await db.query("begin; lock table payments; commit"); // waits until both transactions have ended
    assert.deepEqual(await rows("select id from payments order by 1"), ["after", "twice"]);

    await start();
    assert.deepEqual([await pay("before"), await pay("after")], [202, 202]);
    await assertBookedOnce("after", "before", "twice");
  });

  test("[FRW-1] an order gets all its seats or costs nothing, and only its tenant sees it", async () => {
    const login = await loginOf("globex");
    const buy = async (id: string, ...emails: string[]): Promise<unknown> => {
      const send = (): Promise<number> =>
        statusOf(request(port, "/orders", login, { id, emails, tenant: "acme" }));
      assert.deepEqual(await Promise.all([send(), send()]), [202, 202]);
      await q.saga("buy-seats").result(`globex/${id}`);
      return await (await request(port, `/orders/${id}`, login)).json();
    };
    assert.deepEqual(await buy("1", "ann@x.com", "bob@x.com"), { state: "done" });
    assert.deepEqual(await buy("2", "cy@x.com", "ann@x.com"), { state: "failed" });
    assert.deepEqual(await rows("select email from seats order by 1"), ["ann@x.com", "bob@x.com"]);
    assert.deepEqual(await rows("select sum(cents) from ledger where tenant = 'globex'"), [
      "-1900",
    ]);
    assert.equal(await statusOf(request(port, "/orders/1", await loginOf("acme"))), 404);
  });

  test("[FRW-1] an open order fails if its run is compensated, but not if it has no run yet", async () => {
    await db.query("insert into orders values ('globex/0', 'open')");
    await db.query("update orders set state = 'open' where id = 'globex/2'");
    assert.ok((await q.schedule("close-orders").runNow()).ok);
    const states = () => rows("select state from orders order by id");
    await until(async () => (await states()).join() === "open,done,failed", app.output);
  });

  test("[FRW-2] the webhook, the orders and the console refuse strangers", async () => {
    assert.equal(await statusOf(request(port, "/webhooks/payments", {}, {})), 401);
    assert.equal(await statusOf(deliver(port, {}, Date.now() - 600_000)), 401);
    assert.equal(
      await statusOf(request(port, "/orders", await loginOf("acme", "forged"), {})),
      401,
    );
    const staff = { authorization: `Basic ${btoa(`ops:${SECRETS.OPS_PASSWORD}`)}` };
    for (const path of ["/ops", "/ops/", "/ops/v1/find?id=twice"]) {
      assert.equal(await statusOf(request(port, path)), 401, path);
      assert.equal(await statusOf(request(port, path, staff)), 200, path);
    }
  });

  test("[FRW-2] only the tenant that floods gets 429, and the schedule runs", async () => {
    await assertLimits(async () => request(port, "/orders/1", await loginOf("mallory")));
    assert.equal(await statusOf(request(port, "/orders/1", await loginOf("globex"))), 200);
    assert.ok((await q.schedule("reports").runNow()).ok);
    await until(async () => (await rows("select seats from reports")).includes(2), app.output);
  });

  test("[FRW-2] the application survives a connection that breaks in a transaction", async () => {
    await closeGate(db, "payments");
    const broken = pay("broken");
    await atGates(1);
    await db.query("select pg_terminate_backend($1)", [(await waitersAtGates(db))[0]?.pid]);
    assert.equal(await broken, 500);
    await openGate(db, "payments");
    assert.equal(await pay("broken"), 202);
    await until(async () => (await rows("table invoices")).includes("broken"), app.output);
  });

  test("[FRW-2] at SIGTERM, a running request and a running job finish", async () => {
    await closeGate(db, "invoices");
    await pay("slow");
    await closeGate(db, "payments");
    const running = pay("running");
    await atGates(2);
    app.child.kill("SIGTERM");
    await app.waitForOutput("stopping");
    await openGate(db, "payments");
    assert.equal(await running, 202);
    await openGate(db, "invoices");
    await app.waitForExit();
    assert.equal(await q.queue("invoices").get("slow"), undefined);
  });

  test("[FRW-2] the application's own tests pass", async () => {
    const output = await recipe.run("app.test.js", { NODE_TEST_CONTEXT: "" }).waitForExit();
    assert.match(output, /^(#|ℹ) pass 4$/m);
  });
});
