/** The whole way of a growing program, and the ways from etcd and through a file. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { openEtcd } from "../../../src/backends/etcd/etcd.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { grpcClient } from "../../../src/host/grpc-client.ts";
import { etcdMissing, startEtcd } from "../../backends/etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { ProcessCluster } from "../cluster/processes.ts";
import { moveAlong } from "./chain.ts";
import { PAST } from "./samples.ts";

test(
  "[MIG-1] [MIG-8] live data goes from file: to PostgreSQL, to Redis and to a cluster",
  { skip: postgresMissing || redisMissing, timeout: 400_000 },
  async (t) => {
    const [postgres, redis, cluster] = await Promise.all([
      startPostgres(),
      startRedis(),
      ProcessCluster.start(3),
    ]);
    t.after(() => Promise.all([postgres.stop(), redis.stop(), cluster.close()]));
    await moveAlong([
      { url: postgres.url, killAt: /copying/ },
      { url: redis.url, killAt: /verifying/ },
      { url: cluster.url, killAt: /copying/ },
    ]);
  },
);

test(
  "[MIG-1] [MIG-8] live data goes from etcd to PostgreSQL, and through a file to a data directory",
  { skip: postgresMissing || etcdMissing, timeout: 400_000 },
  async (t) => {
    const [postgres, etcd] = await Promise.all([startPostgres(), startEtcd()]);
    t.after(() => Promise.all([postgres.stop(), etcd.stop()]));
    const directory = mkdtempSync(join(tmpdir(), "quorate-moved-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const hops = [
      { url: postgres.url, killAt: /waiting|opening/ },
      { url: `file:${directory}`, killAt: /verifying/, throughFile: true },
    ];
    await moveAlong(hops, async () => {
      const client = await grpcClient([etcd.endpoint], undefined);
      const options = { client, clock: PAST, entropy: hostEntropy, label: "etcd" };
      return { url: `etcd://${etcd.endpoint}`, keyspace: await openEtcd(options) };
    });
  },
);
