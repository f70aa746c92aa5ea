/** Moves to and from PostgreSQL with the real command. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import {
  postgresMissing,
  startPostgres,
  type PostgresProcess,
} from "../../backends/postgres/postgres-process.ts";
import { Shell } from "../../cli/shell.ts";
import { failing, MemoryParticipant } from "../../mechanisms/agreement/two-phase/participant.ts";
import { until } from "../../support/until.ts";
import { moveAlong } from "./chain.ts";

describe("moves on PostgreSQL", { skip: postgresMissing, timeout: 300_000 }, () => {
  const shell = new Shell();
  let server: PostgresProcess;
  let sql: pg.Client;
  before(async () => {
    server = await startPostgres();
    await (sql = new pg.Client(server.url)).connect();
  });
  after(async () => {
    await Promise.all([shell.close(), sql.end()]);
    await server.stop();
  });
  const urlOf = (schema: string): string =>
    `${server.url.replace("@", ":hunter2@")}?quorate_schema=${schema}`;
  const quorate = async (line: string, code: number): Promise<string> => {
    const ended = await shell.run(`quorate ${line}`);
    const output = ended.stdout + ended.stderr;
    assert.equal(ended.code, code, output);
    assert.doesNotMatch(output, /hunter2/);
    return output;
  };

  test("[MIG-1] [MIG-8] live data goes from file: to PostgreSQL, with the command killed once", () =>
    moveAlong([{ url: urlOf("live"), killAt: /copying/ }]));

  test("[TPC-14] the target does not presume an abort, because the source may have lost writes", async () => {
    const east = Object.assign(new MemoryParticipant(), { before: failing("commit") });
    const old = await connect(urlOf("doubt"));
    const result = await old.twoPhase("bank", { participants: { east } }).run({ east: "credit" });
    await old.kv.delete(`two-phase/bank/t/${result.ok && result.id}`);
    await old.close();
    await quorate(`migrate --from '${urlOf("doubt")}' --to '${urlOf("moved")}' --yes`, 0);
    await using q = await connect(urlOf("moved"));
    await assert.rejects(q.twoPhase("bank", { participants: { east } }).recover(), {
      code: "LOST",
    });
    assert.equal(east.held.size, 1);
  });

  test("[MIG-9] the records of { tx } come along, or the move is refused", async () => {
    const [from, to] = [urlOf("old"), urlOf("fresh")];
    const old = await connect(from);
    const seats = old.inventory("seats");
    await seats.stock(["sold", "undone"]);
    const confirm = async (item: string): Promise<void> => {
      const hold = await seats.hold([item], { for: "ann" });
      assert.ok(hold.ok && (await seats.confirm(hold.id, { key: item, tx: sql })).ok);
    };
    await sql.query("begin");
    await old.queue("mail").add("first $$ ü", { tx: sql });
    await old.inbox("orders").receive("seen", () => {}, { tx: sql });
    await old.guard("row").admit({ token: 7, key: "änn" }, { tx: sql });
    await confirm("sold");
    await sql.query("savepoint undone");
    await confirm("undone");
    // No client is left to run the staged calls.
    await old.close();
    await sql.query("rollback to undone; commit");

    const refused = await quorate(`migrate --from '${from}' --to file:./small --yes`, 2);
    assert.match(refused, /refused: 3 calls with { tx }[^]*refused: .*inbox/);
    assert.equal(existsSync(join(shell.directory, "small")), false);
    await quorate(`export rows --url '${from}' --yes`, 0);
    await quorate(`import rows --url '${to}' --yes`, 0);

    await using q = await connect(to);
    await sql.query("begin");
    await q.queue("mail").add("second", { tx: sql });
    const again = await q.inbox("orders").receive("seen", () => assert.fail(), { tx: sql });
    await sql.query("commit");
    assert.equal(again.duplicate, true);
    assert.deepEqual(await q.guard("row").last(), { token: 7, holder: "änn" });
    await until(
      async () => (await sql.query("select from fresh.staged")).rowCount === 0,
      () => "the staged calls to run",
    );
    const { jobs } = await q.queue("mail").claim({ limit: 5 });
    assert.deepEqual(
      jobs.map(({ payload }) => payload),
      ["first $$ ü", "second"],
    );
    assert.equal((await q.inventory("seats").explain()).sold, 1);
    for await (const hold of q.inventory("seats").list({ state: "confirming" }))
      assert.fail(`${hold.id} is still confirming`);
  });

  test("[MIG-9] a key of once that was used with { tx } moves to another backend with its effectKey", async () => {
    const payments = (q: Quorate) => q.once("payments", { keepMs: 600_000, onUnknown: "rerun" });
    const old = await connect(urlOf("paid"));
    await sql.query("begin");
    const first = await payments(old).run("a", ({ effectKey }) => effectKey, { tx: sql });
    await sql.query("commit");
    await payments(old).explain();
    await old.close();
    await quorate(`migrate --from '${urlOf("paid")}' --to file:./paid --yes`, 0);
    await using q = await connect(`file:${join(shell.directory, "paid")}`);
    assert.deepEqual(await payments(q).run("a", () => assert.fail()), {
      ...first,
      duplicate: true,
    });
    assert.equal((await payments(q).get("a"))?.effectKey, first.ok && first.value);
    assert.equal((await payments(q).run("b", () => 2)).ok, true);
  });

  test("[MIG-5] [MIG-11] the command asks first, creates nothing for a plan, and stores no password", async () => {
    const [from, to] = [urlOf("planned"), urlOf("unborn")];
    const move = `migrate --from '${from}' --to '${to}'`;
    await using q = await connect(from);
    await q.counter("visits").add(1);
    const alias = from.replace("127.0.0.1", "localhost");
    assert.match(await quorate(`migrate --from '${from}' --to '${alias}' --yes`, 2), /same store/);
    assert.match(await quorate(move, 2), /Give --yes/);
    assert.match(await quorate(`${move} --dry-run`, 0), /can go ahead/);
    assert.equal(
      (await sql.query("select from pg_namespace where nspname = 'unborn'")).rowCount,
      0,
    );
    await quorate(`${move} --yes`, 0);
    await assert.rejects(q.counter("visits").add(1), { code: "MOVED", message: /unborn/ });
    const { rows } = await sql.query("table planned.meta union all table unborn.meta");
    assert.doesNotMatch(JSON.stringify(rows), /hunter2/);
    assert.match(await quorate(`${move} --cancel`, 2), /may already have served/);
  });
});
