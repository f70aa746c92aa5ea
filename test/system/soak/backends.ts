/** Starts the backend of a soak run, and measures it. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { RETENTION_MS } from "../../../src/backends/commands/dialect.ts";
import { exitWithError } from "../../../tools/command-line.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { Child } from "./child.ts";
import type { Usage } from "./probe.ts";
import { MB, type Measure } from "./series.ts";
import { CLI } from "../../support/cli.ts";

export interface Backend {
  readonly url: string;
  /** The time between two rounds of a client. */
  readonly roundMs: number;
  measure(): Promise<readonly Measure[]>;
  stop(): Promise<void>;
}

/** A new process compiles code and grows its heap for about this long. */
const WARM_UP_MS = 30_000;
/**
 * A table's file grows until autovacuum has freed its first dead rows. It visits once a minute, and
 * acts when a fifth of the rows are dead. That takes up to three visits after rows begin to expire.
 */
const VACUUM_MS = 180_000;
const HISTORY_S = 10;

export function memoryOf(
  name: string,
  { liveBytes, residentBytes }: Usage,
  allowanceMb = 0,
): readonly Measure[] {
  return [
    { name: `${name}: live memory, MB`, value: liveBytes / MB, share: 0.1, slack: 1 + allowanceMb },
    resident(name, residentBytes),
  ];
}

function resident(name: string, bytes: number): Measure {
  const limits = { share: 0.2, slack: 10, settlesMs: WARM_UP_MS };
  return { name: `${name}: resident memory, MB`, value: bytes / MB, ...limits };
}

const count = (name: string, value: number, slack: number): Measure => ({
  name,
  value,
  share: 0.2,
  slack,
});

export async function startQuorate(): Promise<Backend> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-soak-"));
  const address = `127.0.0.1:${await freePort()}`;
  const place = ["--listen", address, "--data-dir", directory];
  const limits = ["--quota-bytes", "64m", "--history-keep", `${HISTORY_S}s`];
  const server = new Child(CLI, ["serve", ...place, ...limits]);
  process.once("exit", () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
  const readMetrics = async (): Promise<string> =>
    (await fetch(`http://${address}/metrics`)).text();
  while ((await readMetrics().catch(() => undefined)) === undefined) await sleep(50);
  const measure = async (): Promise<readonly Measure[]> => {
    const metrics = await readMetrics();
    const metric = (name: string): number =>
      Number(
        new RegExp(`^quorate_${name} (.+)`, "m").exec(metrics)?.[1] ??
          exitWithError(`no metric ${name}`),
      );
    const usage = await server.usage();
    // Keys and history have a series of their own, with a longer warm-up.
    const liveBytes = usage.liveBytes - metric("bytes");
    return [
      ...memoryOf("server", { ...usage, liveBytes }),
      count("connections", metric("connections"), 0),
      count("watches", metric("watchers"), 5),
      count("leases", metric("leases"), 2),
      count("keys", metric("keys"), 200),
      { ...count("keys and history, MB", metric("bytes") / MB, 0.5), settlesMs: 2_000 * HISTORY_S },
    ];
  };
  return { url: `quorate://${address}`, roundMs: 500, measure, stop: async () => server.stop() };
}

export async function startDatabase(): Promise<Backend> {
  if (postgresMissing !== false) exitWithError(`${postgresMissing}: apt-get install postgresql`);
  const server = await startPostgres();
  const client = new pg.Client(server.url);
  await client.connect();
  const measure = async (): Promise<readonly Measure[]> => {
    const { rows: sessions } = await client.query<{ pid: number }>(
      "select pid from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()",
    );
    const { rows: tables } = await client.query<{ name: string }>(
      "select tablename as name from pg_tables where schemaname = 'quorate' order by 1",
    );
    const privateBytes = sessions.reduce((sum, { pid }) => sum + privateBytesOf(pid), 0);
    const measures = [resident("server", privateBytes), count("connections", sessions.length, 0)];
    for (const { name } of tables) {
      const { rows } = await client.query<{ rows: string; bytes: string }>(
        `select count(*) as rows, pg_total_relation_size('quorate.${name}') as bytes from quorate.${name}`,
      );
      const keptMs = name === "history" || name === "replies" ? RETENTION_MS : 0;
      const sizeMb = Number(rows[0]?.bytes) / MB;
      measures.push(
        { ...count(`table ${name}: rows`, Number(rows[0]?.rows), 100), settlesMs: keptMs },
        { ...count(`table ${name}: MB`, sizeMb, 2), settlesMs: keptMs + VACUUM_MS },
      );
    }
    return measures;
  };
  return {
    url: server.url,
    roundMs: 2_000,
    measure,
    stop: () => client.end().then(() => server.stop()),
  };
}

export async function startRedisServer(): Promise<Backend> {
  if (redisMissing !== false) exitWithError(`${redisMissing}: apt-get install redis-server`);
  const server = await startRedis();
  const measure = async (): Promise<readonly Measure[]> => {
    const info = String(await server.command("INFO"));
    const field = (name: string): number =>
      Number(new RegExp(`^${name}:(\\d+)`, "m").exec(info)?.[1]);
    const size = async (key: string, command: string, slack: number): Promise<Measure> =>
      count(
        `key ${key}: entries`,
        Number(await server.command(command, `{quorate}:${key}`)),
        slack,
      );
    return [
      { ...count("server: memory, MB", field("used_memory") / MB, 1), settlesMs: RETENTION_MS },
      count("connections", field("connected_clients"), 0),
      await size("index", "ZCARD", 200),
      await size("owned", "ZCARD", 20),
      await size("leases", "HLEN", 2),
      await size("posts", "HLEN", 10),
      await size("replies", "HLEN", 2),
      { ...(await size("history", "XLEN", 100)), settlesMs: RETENTION_MS },
    ];
  };
  return { url: server.url, roundMs: 1_000, measure, stop: () => server.stop() };
}

/** Returns the memory of a process without PostgreSQL's shared buffers, or 0 if it has ended. */
function privateBytesOf(pid: number): number {
  try {
    return (
      1_024 *
      Number(/^RssAnon:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0)
    );
  } catch {
    return 0;
  }
}
