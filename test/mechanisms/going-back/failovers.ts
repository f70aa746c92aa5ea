/** Real failovers to a replica that lacks writes. A proxy stands for the address of the primary. */
import pg from "pg";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { handling, listen } from "../../backends/http/gateway.ts";
import { startPostgres } from "../../backends/postgres/postgres-process.ts";
import { makeStandby } from "../../backends/postgres/standby.ts";
import { startRedis } from "../../backends/redis/redis-process.ts";
import { replicate, VOLATILE } from "../../backends/redis/topologies.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { eventually, type Failover } from "./scenario.ts";

interface Server {
  readonly url: string;
  stop(): Promise<void>;
}

/** No scenario can pass by waiting for a session to expire. */
const OPTIONS = { accept: "best-effort", sessionTtlMs: 600_000 } as const;

/** What the client that has seen the lost writes has logged, by its connection. */
export const LOGS: WeakMap<object, readonly string[]> = new WeakMap();

async function failover(
  [primary, replica]: readonly [Server, Server],
  detachReplica: () => Promise<void>,
  promote: () => Promise<unknown>,
): Promise<Failover> {
  const [proxy, log] = [await TcpProxy.start(primary.url), [] as string[]];
  const q = await connect(proxy.url, { ...OPTIONS, logger: { warn: (line) => log.push(line) } });
  LOGS.set(q.commitment.keyspace, log);
  let other: Quorate | undefined;
  return {
    q,
    detachReplica,
    failOver: async () => {
      proxy.set("away");
      await promote();
      return (other = await connect(replica.url, { ...OPTIONS, logger: { warn() {} } }));
    },
    reconnect: async () => {
      proxy.port = Number(new URL(replica.url).port);
      proxy.set("up");
      await q.kv.get("reconnected", { timeoutMs: 60_000 });
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([q.close(), other?.close()]);
      proxy.close();
      await Promise.all([primary.stop(), replica.stop()]);
    },
  };
}

export async function redisFailover(): Promise<Failover> {
  const start = () => startRedis({ config: VOLATILE });
  const [primary, replica] = await Promise.all([start(), start()]);
  await replicate(primary, replica);
  const detach = async (): Promise<void> => {
    await primary.command("SET", "mark", "1");
    await eventually("the replica", async () => (await replica.command("GET", "mark")) === "1");
    await replica.command("REPLICAOF", "127.0.0.1", 1);
  };
  return await failover([primary, replica], detach, () =>
    replica.command("REPLICAOF", "NO", "ONE"),
  );
}

async function valueOf({ url }: Server, text: string): Promise<unknown> {
  const client = new pg.Client(url);
  await client.connect();
  const { rows } = await client.query({ text, rowMode: "array" }).finally(() => client.end());
  return rows[0]?.[0];
}

export async function postgresFailover(): Promise<Failover> {
  const [primary, standby] = await Promise.all([startPostgres(), startPostgres()]);
  const link = await TcpProxy.start(primary.url);
  await makeStandby(standby, primary, link.url);
  const detach = async (): Promise<void> => {
    const end = String(await valueOf(primary, "select pg_current_wal_flush_lsn()"));
    const hasAll = `select pg_last_wal_replay_lsn() >= '${end}'`;
    await eventually("the standby", () => valueOf(standby, hasAll));
    link.close();
  };
  return await failover([primary, standby], detach, () => valueOf(standby, "select pg_promote()"));
}

/** Puts the client behind HTTP. After the failover, it reaches a handler that has seen no lost write. */
export async function overHttp(direct: Failover): Promise<Failover> {
  const options = { authorize: () => ({ access: "write", keyspace: true }) as const };
  let handler = handling(direct.q, options);
  let other = direct.q;
  const [gateway, log] = [await listen((...call) => handler(...call)), [] as string[]];
  const q = await connect(gateway.url(), {
    ...OPTIONS,
    logger: { warn: (line) => log.push(line) },
  });
  LOGS.set(q.commitment.keyspace, log);
  return {
    q,
    detachReplica: direct.detachReplica,
    failOver: async () => (other = await direct.failOver()),
    reconnect: async () => {
      handler = handling(other, options);
      await q.kv.get("reconnected", { timeoutMs: 60_000 });
      await direct.reconnect();
    },
    async [Symbol.asyncDispose]() {
      await q.close();
      await gateway.close();
      await direct[Symbol.asyncDispose]();
    },
  };
}
