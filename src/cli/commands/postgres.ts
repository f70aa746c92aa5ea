/** `quorate postgres init`, `doctor` and `raise-tokens`. */
import { NEVER } from "../../backends/executor/role.ts";
import { Connection } from "../../backends/postgres/connection.ts";
import { awaitChange, failureOf } from "../../backends/postgres/errors.ts";
import { findStore, migrate, raiseTokens, requireStore } from "../../backends/postgres/install.ts";
import { LAYOUT } from "../../backends/postgres/layout.ts";
import { schemaSql } from "../../backends/postgres/schema.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { DATA_FORMAT } from "../../contract/formats.ts";
import { hostClock } from "../../host/clock.ts";
import { redactUrl } from "../../sdk/address.ts";
import { postgresBackend } from "../../sdk/postgres-backend.ts";
import { isPostgresUrl, postgresTarget, schemaName } from "../../sdk/postgres-options.ts";
import type { Context, CommandHandler } from "../context.ts";
import { printChecks } from "../doctor/check.ts";
import { postgresChecks, type Database } from "../doctor/postgres-checks.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";

export const init: CommandHandler = async (context, _operands, flags) => {
  const { terminal } = context;
  const given = flags.text("schema");
  if (flags.on("print")) {
    const sql = schemaSql(schemaName(given));
    if (terminal.format === "json") terminal.json({ sql });
    else terminal.line(sql);
    return EXIT.ok;
  }
  return await withDatabase(context, given, async ({ connection, schema, label }) => {
    const before = (await findStore(connection, schema, label))?.layout ?? 0;
    if (before < LAYOUT) await awaitChange(migrate(connection, schema, label), label);
    const { layout, dataFormat } = await requireStore(connection, schema, label);
    // A client upgrades the keys when it connects.
    if (dataFormat !== DATA_FORMAT) {
      const backend = postgresBackend({ url: context.url, schema: given }, false, NEVER);
      await (await backend.open()).close();
    }
    const change =
      before === 0
        ? "created"
        : before < layout
          ? `upgraded from layout ${before}`
          : "is up to date";
    if (terminal.format === "json") terminal.json({ schema, created: before === 0, layout });
    else terminal.line(`schema ${schema} ${change} at ${label}, layout ${layout}`);
    return EXIT.ok;
  });
};

export const doctor: CommandHandler = (context, _operands, flags) =>
  withDatabase(context, flags.text("schema"), async (database) =>
    printChecks(context.terminal, await postgresChecks(database)),
  );

export const raise: CommandHandler = (context, _operands, flags) =>
  withDatabase(context, flags.text("schema"), async ({ connection, schema, label }) => {
    const { terminal } = context;
    await requireStore(connection, schema, label);
    await awaitChange(raiseTokens(connection, schema), label);
    if (terminal.format === "json") terminal.json({ schema, raised: true });
    else terminal.line(`new tokens of schema ${schema} at ${label} start from the current time`);
    return EXIT.ok;
  });

async function withDatabase(
  { url }: Context,
  givenSchema: string | undefined,
  use: (database: Database) => Promise<ExitCode>,
): Promise<ExitCode> {
  if (!isPostgresUrl(url)) {
    const remedy = "Give --url postgres://USER@HOST/DATABASE, or set QUORATE_URL.";
    throw fail("CONFIG", {
      object: `url ${redactUrl(url)}`,
      what: "is not a PostgreSQL URL",
      remedy,
    });
  }
  const { label, schema, driver } = postgresTarget({ url, schema: givenSchema });
  const connect = await driver();
  const connection = new Connection(connect, hostClock);
  try {
    return await use({ connect, connection, schema, label });
  } catch (error) {
    if (QuorateError.is(error)) throw error;
    throw new QuorateError(failureOf(error, label, "definite"), error);
  } finally {
    connection.close();
  }
}
