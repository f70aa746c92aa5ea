/**
 * Writes and restores the dumps of PostgreSQL, Redis and etcd. A restored store's time is two hours
 * after the dump's, on whichever day the test runs.
 */
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { schemaSql } from "../../../src/backends/postgres/schema.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { ETCD, etcdctlMissing, startEtcd } from "../../backends/etcd/etcd-process.ts";
import { quorate } from "../../backends/postgres/fixture.ts";
import {
  postgresMissing,
  programPath,
  startPostgres,
} from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis, type RedisProcess } from "../../backends/redis/redis-process.ts";
import { CHECKED_AT_MS, clockAt, temporaryDirectory, WRITTEN_AT_MS } from "./fixture.ts";
import { HOUR_MS } from "./samples.ts";

export interface Store {
  readonly url: string;
  dump(): Promise<Buffer>;
  stop(): Promise<void>;
}

export interface Dumped {
  /** The name of the dump in a fixture's folder. */
  readonly file: string;
  readonly skip: string | false;
  /** Starts a server with `dump`, or with an empty store. */
  start(dump?: Buffer): Promise<Store>;
}

export const onPostgres: Dumped = {
  file: "postgres.sql",
  skip: postgresMissing,
  async start(dump) {
    const server = await startPostgres();
    const { url } = server;
    const psql = (input: string | Buffer): unknown =>
      execFileSync(programPath("psql"), ["-Xq", "-v", "ON_ERROR_STOP=1", url], { input });
    psql(dump ?? "");
    // The script replaces the function that the next statement changes, so `init` comes after both.
    psql(schemaSql("quorate"));
    // These rows expire by the real clock.
    psql(`update quorate.once set expires = ${Date.now() + HOUR_MS} where expires > 0;
      update quorate.meta set hashed_keys_until = ${Date.now() + HOUR_MS} where hashed_keys_until > 0`);
    const offsetMs = WRITTEN_AT_MS + (dump === undefined ? 0 : 2 * HOUR_MS) - Date.now();
    psql(`create or replace function quorate.wall_ms() returns bigint language sql as
      $$ select floor(date_part('epoch', clock_timestamp()) * 1000)::bigint + ${offsetMs} $$;
      ${dump === undefined ? "update quorate.history set at = 0" : ""}`);
    const { code, stderr } = await quorate("postgres", "init", "--url", url);
    if (code !== undefined) throw new Error(stderr);
    const save = (): Promise<Buffer> => {
      // A commit that is on its way holds a lock on this table.
      psql("begin; lock table quorate.staged in share mode; commit");
      const sql = execFileSync(programPath("pg_dump"), ["--no-owner", url], { encoding: "utf8" });
      // Only the newest versions of psql know these lines.
      return Promise.resolve(Buffer.from(sql.replaceAll(/^\\(un)?restrict .*\n/gm, "")));
    };
    return { url, dump: save, stop: () => server.stop() };
  },
};

/** A script cannot replace Redis's clock, but a store's time never goes back from a later one. */
const REDIS_WRITTEN_AT_MS = Date.UTC(2080, 0, 1);

export const onRedis: Dumped = {
  file: "redis.rdb",
  skip: redisMissing,
  async start(dump) {
    const server = await startRedis({ config: ['save ""'] });
    const path = join(server.directory, "dump.rdb");
    const url = `${server.url}?accept=best-effort`;
    if (dump === undefined) await (await connect(url)).close();
    else {
      writeFileSync(path, dump);
      await server.restart();
    }
    await setTime(server, REDIS_WRITTEN_AT_MS + (dump === undefined ? 0 : 2 * HOUR_MS));
    const save = (): Promise<Buffer> => server.command("SAVE").then(() => readFileSync(path));
    return { url, dump: save, stop: () => server.stop() };
  },
};

async function setTime(server: RedisProcess, timeMs: number): Promise<void> {
  const [meta] = (await server.command("KEYS", "*meta")) as readonly [string];
  // With the lead of a dump, the store's time would also advance by the age of that dump.
  await server.command("HSET", meta, "time", `${timeMs}`, "lead", "0");
}

/** The time of etcd is that of its clients, so `start` sets the wall clock of this process. */
export const onEtcd: Dumped = {
  file: "etcd.db",
  skip: etcdctlMissing,
  async start(dump) {
    const usual = { ...hostClock };
    const directory = temporaryDirectory();
    const path = join(directory, "etcd.db");
    if (dump !== undefined) writeFileSync(path, dump);
    const server = await startEtcd(ETCD, directory);
    if (dump !== undefined) await server.restore(path);
    const startMs = dump === undefined ? WRITTEN_AT_MS : CHECKED_AT_MS;
    Object.assign(hostClock, clockAt(startMs));
    const save = (): Promise<Buffer> => {
      const args = [`--endpoints=${server.endpoint}`, "snapshot", "save", path];
      execFileSync("etcdctl", args, { stdio: "ignore" });
      return Promise.resolve(readFileSync(path));
    };
    const stop = async (): Promise<void> => {
      Object.assign(hostClock, usual);
      await server.stop();
      rmSync(directory, { recursive: true });
    };
    return { url: `etcd://${server.endpoint}`, dump: save, stop };
  },
};

/** The writer's session outlasts the two hours. */
export function connectTo({ url }: Store, warn: (message: string) => void): Promise<Quorate> {
  return connect(url, { service: "fixture", sessionTtlMs: 24 * HOUR_MS, logger: { warn } });
}
