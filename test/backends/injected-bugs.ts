/**
 * Runs the general checks of `postgres/checks.ts` on a real PostgreSQL or Redis, with a bug in the
 * shipped SQL or Lua.
 *
 * The seed fixes the commands. It fixes neither the cuts of connections nor how clients interleave.
 */
import pg from "pg";
import { NEVER } from "../../src/backends/executor/role.ts";
import { schemaSql } from "../../src/backends/postgres/schema.ts";
import { BODY } from "../../src/backends/redis/lua/script.ts";
import { allProcedures } from "../../src/mechanisms/procedures.ts";
import type { Backend } from "../../src/sdk/backend.ts";
import { pollerProcedures } from "../../src/backends/deadline-poller.ts";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { postgresBackend } from "../../src/sdk/postgres-backend.ts";
import { redisBackend } from "../../src/sdk/redis/backend.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { checkAgainstModel, checkCounter } from "./postgres/checks.ts";
import { postgresMissing, startPostgres } from "./postgres/postgres-process.ts";
import { COMMIT } from "./postgres/proxy.ts";
import { redisMissing, SCRIPT, startRedis } from "./redis/redis-process.ts";
import { ACCEPT } from "./redis/scene.ts";
import { openEdited } from "./redis/store.ts";

/** A part of the shipped text, and what replaces it. */
export type Edit = readonly [correct: string, wrong: string];

const SHIPPED = { postgres: schemaSql("quorate"), redis: BODY };
export type Server = keyof typeof SHIPPED;

/** The reason why the checks cannot run on a server, or false. */
export const MISSING = { postgres: postgresMissing, redis: redisMissing };

/** Returns the shipped text with the edit. Throws unless the edit matches in exactly one place. */
export function editedText(server: Server, edit?: Edit): string {
  if (edit === undefined) return SHIPPED[server];
  const [correct, wrong] = edit;
  const parts = SHIPPED[server].split(correct);
  // An AssertionError would count as a found bug.
  if (parts.length !== 2)
    throw new Error(`the ${server} backend has ${parts.length - 1} matches, not 1, of: ${correct}`);
  return parts.join(wrong);
}

export async function checkPostgres(seed: number, edit?: Edit): Promise<void> {
  const sql = editedText("postgres", edit);
  const server = await startPostgres();
  try {
    const pool = new pg.Pool({ connectionString: server.url });
    await pool.query(sql).finally(() => pool.end());
    await check(seed, server.url, COMMIT, (url) => postgresBackend({ url }, false, NEVER));
  } finally {
    await server.stop();
  }
}

export async function checkRedis(seed: number, edit?: Edit): Promise<void> {
  const lua = editedText("redis", edit);
  const replace = (text: string): string => text.replace(BODY, () => lua);
  const procedures = [...allProcedures, ...pollerProcedures];
  const server = await startRedis({ config: ['save ""'] });
  try {
    await check(seed, server.url, SCRIPT, (url) => ({
      ...redisBackend({ url }),
      open: () => openEdited({ port: Number(new URL(url).port) }, replace, procedures),
    }));
  } finally {
    await server.stop();
  }
}

/** Runs the checks while a proxy cuts some of the requests that match `commit`. */
async function check(
  seed: number,
  url: string,
  commit: RegExp,
  backendAt: (url: string) => Backend,
): Promise<void> {
  const proxy = await TcpProxy.start(url);
  const clients: Quorate[] = [];
  const client = async (): Promise<Quorate> => {
    const q = await connect(backendAt(proxy.url), ACCEPT);
    clients.push(q);
    return q;
  };
  try {
    const [{ commitment }] = [await client(), await client(), await client()];
    proxy.cutAtRandom(commit, 0.05);
    await checkAgainstModel(commitment.keyspace, seed, { count: 40, ms: Infinity });
    await checkCounter(clients, (added) => added >= 100);
  } finally {
    await Promise.all(clients.map((q) => q.close()));
    proxy.close();
  }
}
