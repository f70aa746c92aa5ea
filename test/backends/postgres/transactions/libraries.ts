/** Wraps the real SQL libraries in one interface. Each library is imported on first use. */
import pg from "pg";
import type { SqlTransaction } from "../../../../src/sdk/index.ts";

export type Work<T> = (
  tx: SqlTransaction,
  run: (sql: string) => PromiseLike<unknown>,
) => Promise<T>;

export interface Database extends AsyncDisposable {
  /** The library's connection pool, which is not a transaction. */
  readonly pool: object;
  /** Commits unless `work` throws. */
  transaction<T>(work: Work<T>): Promise<T>;
}

function database(
  pool: object,
  end: () => Promise<void>,
  transaction: Database["transaction"],
): Database {
  return { pool, transaction, [Symbol.asyncDispose]: end };
}

/** Runs `work` in a transaction of `pg`, and commits unless it throws. */
export async function inTransaction<T>(
  pool: pg.Pool,
  work: (tx: pg.PoolClient) => Promise<T>,
): Promise<T> {
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    const result = await work(tx);
    await tx.query("commit");
    return result;
  } catch (error) {
    await tx.query("rollback");
    throw error;
  } finally {
    tx.release();
  }
}

export function withPg(connectionString: string, max = 10, pipeline = false): Database {
  const pool = new pg.Pool({ connectionString, max, ...{ pipeline } });
  return database(
    pool,
    () => pool.end(),
    (work) => inTransaction(pool, (tx) => work(tx, (sql) => tx.query(sql))),
  );
}

export const libraries: Readonly<Record<string, (url: string) => Promise<Database>>> = {
  pg: (url) => Promise.resolve(withPg(url)),
  "pg with a pipeline": (url) => Promise.resolve(withPg(url, 10, true)),
  "a function": (connectionString) => {
    const pool = new pg.Pool({ connectionString });
    const through = (on: pg.Pool | pg.PoolClient) => (sql: string, values?: unknown[]) =>
      on.query(sql, values);
    const transaction: Database["transaction"] = (work) =>
      inTransaction(pool, (tx) => work(through(tx), through(tx)));
    return Promise.resolve(database(through(pool), () => pool.end(), transaction));
  },
  TypeORM: async (url) => {
    const { DataSource } = await import("typeorm");
    const db = await new DataSource({ type: "postgres", url }).initialize();
    return database(
      db,
      () => db.destroy(),
      (work) => db.transaction((tx) => work(tx, (sql) => tx.query(sql))),
    );
  },
  Sequelize: async (url) => {
    const db = new (await import("sequelize")).Sequelize(url, { logging: false });
    return database(
      db,
      () => db.close(),
      (work) => db.transaction((tx) => work(tx, (sql) => db.query(sql, { transaction: tx }))),
    );
  },
  MikroORM: async (clientUrl) => {
    const { MikroORM } = await import("@mikro-orm/postgresql");
    const discovery = { warnWhenNoEntities: false };
    const orm = await MikroORM.init({ clientUrl, entities: [], discovery });
    return database(
      orm.em.fork(),
      () => orm.close(),
      (work) => orm.em.fork().transactional((tx) => work(tx, (sql) => tx.execute(sql))),
    );
  },
  "Prisma 8": async (url) => {
    const { default: postgres } = await import("@prisma/orm-postgres/runtime");
    const { defineContract, postgres15, postgresDriver } =
      await import("@prisma/orm-postgres/contract-builder");
    const requiredCapabilities = [...postgres15, ...postgresDriver];
    const contract = defineContract({ requiredCapabilities }, () => ({ models: {} }));
    const db = postgres({ contract, url });
    const planOf = (sql: string) =>
      db.raw
        .sql(Object.assign([sql], { raw: [sql] }))
        .affectedCount()
        .build();
    return database(
      db,
      () => db.close(),
      (work) => db.transaction((tx) => work(tx, (sql) => tx.execute(planOf(sql)))),
    );
  },
  "postgres.js": async (url) => {
    const { default: postgres } = await import("postgres");
    const db = postgres(url, { transform: postgres.pascal });
    return database(
      db,
      () => db.end(),
      <T>(work: Work<T>) => db.begin((tx) => work(tx, (sql) => tx.unsafe(sql))) as Promise<T>,
    );
  },
  Drizzle: async (url) => {
    const db = (await import("drizzle-orm/node-postgres")).drizzle(url);
    return database(
      db,
      () => db.$client.end(),
      (work) => db.transaction((tx) => work(tx, (sql) => tx.execute(sql))),
    );
  },
  "Drizzle on postgres.js": async (url) => {
    const db = (await import("drizzle-orm/postgres-js")).drizzle(url);
    return database(
      db,
      () => db.$client.end(),
      (work) => db.transaction((tx) => work(tx, (sql) => tx.execute(sql))),
    );
  },
  Kysely: async (connectionString) => {
    const { CamelCasePlugin, Kysely, ParseJSONResultsPlugin, PostgresDialect, sql } =
      await import("kysely");
    const dialect = new PostgresDialect({ pool: new pg.Pool({ connectionString }) });
    const db = new Kysely({
      dialect,
      plugins: [new CamelCasePlugin(), new ParseJSONResultsPlugin()],
    });
    return database(
      db,
      () => db.destroy(),
      (work) => db.transaction().execute((tx) => work(tx, (text) => sql.raw(text).execute(tx))),
    );
  },
  Knex: async (connection) => {
    const db = (await import("knex")).default({ client: "pg", connection });
    return database(
      db,
      () => db.destroy(),
      (work) => db.transaction((tx) => work(tx, (sql) => tx.raw(sql))),
    );
  },
  Prisma: async (connectionString) => {
    const { PrismaPg } = await import("@prisma/adapter-pg");
    const PrismaClient = await prismaClient();
    const db = new PrismaClient({ adapter: new PrismaPg({ connectionString }) });
    const longTimeouts = { maxWait: 60_000, timeout: 60_000 };
    return database(
      db,
      () => db.$disconnect(),
      (work) =>
        db.$transaction(
          (tx: typeof db) => work(tx, (sql) => tx.$executeRawUnsafe(sql)),
          longTimeouts,
        ),
    );
  },
};

/**
 * Returns the class that `prisma generate` would create for a schema without models. It needs no
 * native engine.
 */
async function prismaClient() {
  const { getPrismaClient } = await import("@prisma/client/runtime/client");
  const compiler = "@prisma/client/runtime/query_compiler_small_bg.postgresql";
  const { Module } = Reflect.get(globalThis, "WebAssembly") as {
    Module: new (code: Uint8Array) => object;
  };
  return getPrismaClient({
    clientVersion: "7",
    engineVersion: "",
    previewFeatures: [],
    activeProvider: "postgresql",
    inlineSchema: 'datasource db {\n  provider = "postgresql"\n}\n',
    runtimeDataModel: { models: {}, enums: {}, types: {} },
    parameterizationSchema: { strings: [], graph: "AAAA" },
    compilerWasm: {
      importName: "./query_compiler_small_bg.js",
      getRuntime: () => import(`${compiler}.mjs`),
      getQueryCompilerWasmModule: async () => {
        const { wasm } = (await import(`${compiler}.wasm-base64.mjs`)) as { wasm: string };
        return new Module(Buffer.from(wasm, "base64"));
      },
    },
  });
}
