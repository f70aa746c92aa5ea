/**
 * The backends that the conformance suites run on. Each test variant starts one backend and opens
 * connections to it. Each connection has its own session.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { OpenVariant, Variant } from "../../src/conformance/variant.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { connect, type ConnectOptions } from "../../src/sdk/index.ts";
import { redis, type RedisClient } from "../../src/sdk/redis/index.ts";
import { Quorate } from "../../src/sdk/quorate.ts";
import { hostClock } from "../../src/host/clock.ts";
import { hostEntropy } from "../../src/host/entropy.ts";
import { storageBackend } from "../../src/sdk/own-backend.ts";
import { memoryStorage } from "../support/memory-storage.ts";
import { optimisticKeyspace } from "../support/optimistic-keyspace.ts";
import { etcdMissing, startEtcd } from "../backends/etcd/etcd-process.ts";
import { handling, listen } from "../backends/http/gateway.ts";
import {
  clientsIn,
  EXECUTOR_MODE,
  type Clients,
  type ExecutorMode,
} from "../backends/postgres/executor-mode.ts";
import { postgresMissing, startPostgres } from "../backends/postgres/postgres-process.ts";
import {
  programMissing,
  redisMissing,
  startRedis,
  type RedisProcess,
} from "../backends/redis/redis-process.ts";
import { keysOf, startCluster } from "../backends/redis/topologies.ts";
import { move } from "./keyspace/move-steps.ts";
import { isFull, TIER } from "../support/effort.ts";
import { startServer } from "../../src/server/index.ts";

export type { OpenVariant, Variant };

/** Opens an embedded backend that all clients share. Closing a client leaves the backend open. */
async function openEmbedded(
  url: string,
  options: ConnectOptions,
  wrap: (keyspace: Keyspace) => Keyspace = (keyspace) => keyspace,
): Promise<OpenVariant> {
  const owner = await connect(url, options);
  const close = (): Promise<void> => Promise.resolve();
  const clients: Quorate[] = [];
  return {
    client: (service, sessionTtlMs = 10_000) => {
      const identity = { service, host: "here", pid: process.pid };
      const shared = { ...wrap(owner.commitment.keyspace), close };
      const q = new Quorate(shared, { identity, sessionTtlMs });
      clients.push(q);
      return Promise.resolve(q);
    },
    close: async () => {
      for (const each of clients) await each.close();
      await owner.close();
    },
  };
}

/** Re-executes procedures at random to detect nondeterminism. */
export const strictVariant: Variant = {
  name: "memory: strict",
  open: () => openEmbedded("memory:", { strict: true }),
};

export const fileVariant: Variant = {
  name: "file:",
  open: async () => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-variant-"));
    const variant = await openEmbedded(`file:${directory}`, {});
    return {
      client: (service, sessionTtlMs) => variant.client(service, sessionTtlMs),
      close: async () => {
        await variant.close();
        rmSync(directory, { recursive: true, force: true });
      },
    };
  },
};

function clientsOf(
  url: string,
  stop: () => Promise<void>,
  open: Clients["connect"] = connect,
): OpenVariant {
  const clients: Quorate[] = [];
  return {
    client: async (service, sessionTtlMs = 10_000) => {
      const q = await open(url, { service, sessionTtlMs });
      clients.push(q);
      return q;
    },
    close: async () => {
      for (const each of clients) await each.close();
      await stop();
    },
  };
}

export const serverVariant: Variant = {
  name: "quorate://",
  open: async () => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    return clientsOf(server.url, () => server.close());
  },
};

/**
 * Simulates a slow backend that cannot run procedures. Each client runs them locally as optimistic
 * transactions.
 */
export const optimisticVariant: Variant = {
  name: "optimistic",
  open: () =>
    openEmbedded("memory:", {}, (keyspace) =>
      optimisticKeyspace(keyspace, { clock: hostClock, entropy: hostEntropy }),
    ),
};

/** What `quorate/backend` makes of a store that has only transactions. */
const storageVariant: Variant = {
  name: "storage",
  open: () => {
    const backend = storageBackend(memoryStorage());
    const open: Clients["connect"] = (_, options) => connect(backend, options);
    return Promise.resolve(clientsOf("", () => Promise.resolve(), open));
  },
};

/** Opens `etcd://` connections to the server at `endpoint`. */
function etcdClients(endpoint: string, stop: () => Promise<void>): OpenVariant {
  return clientsOf(`etcd://${endpoint}`, stop, async (url, options) => {
    const q = await connect(url, options);
    // The first call to the backend stores an offset for fencing tokens. Wait for it now, so that
    // its write does not change the revision during a test.
    await move(q.commitment.keyspace, { kind: "show" });
    return q;
  });
}

export const etcdVariant: Variant = {
  name: "etcd",
  skip: etcdMissing,
  open: async () => {
    const server = await startEtcd();
    return etcdClients(server.endpoint, () => server.stop());
  },
};

/** The etcd backend, connected to the etcd API of a Quorate server. */
export const etcdApiVariant: Variant = {
  name: "etcd, served by quorate",
  open: async () => {
    const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    return etcdClients(server.url.replace("quorate://", ""), () => server.close());
  },
};

function withExecutor(
  name: string,
  skip: Variant["skip"],
  start: () => Promise<{ readonly url: string; stop(): Promise<void> }>,
  mode: ExecutorMode = EXECUTOR_MODE,
): Variant {
  return {
    name,
    skip,
    open: async () => {
      const server = await start();
      const clients = clientsIn(mode, server.url);
      const stop = (): Promise<void> => clients.close().then(() => server.stop());
      return clientsOf(server.url, stop, clients.connect);
    },
  };
}

const CHANGING = " with a changing executor";
export const postgresVariant: Variant = withExecutor("postgres://", postgresMissing, startPostgres);
const executorVariant = withExecutor(
  `postgres://${CHANGING}`,
  postgresMissing,
  startPostgres,
  "changing",
);
export const redisVariant: Variant = withExecutor("redis://", redisMissing, startRedis);
const redisExecutorVariant = withExecutor(
  `redis://${CHANGING}`,
  redisMissing,
  startRedis,
  "changing",
);

/** Connects with the user's client, whose `keyPrefix` is `app:`. No key may be outside of it. */
function withKeyPrefix(nodes: readonly RedisProcess[], client: RedisClient): OpenVariant {
  const stop = async (): Promise<void> => {
    const keys = (await Promise.all(nodes.map(keysOf))).flat();
    for (const node of nodes) await node.stop();
    assert.deepEqual(
      keys.filter((key) => !key.startsWith("app:")),
      [],
    );
  };
  const accept = "best-effort";
  return clientsOf("", stop, (_, options) => connect(redis({ client }), { ...options, accept }));
}

const PREFIXED = { keyPrefix: "app:", lazyConnect: true };
const valkeyVariant: Variant = {
  name: "Valkey",
  skip: programMissing("valkey-server"),
  open: async () => {
    const { Redis } = await import("ioredis");
    const server = await startRedis({ program: "valkey-server" });
    return withKeyPrefix([server], new Redis(server.url, PREFIXED));
  },
};
const redisClusterVariant: Variant = {
  name: "Redis Cluster",
  skip: redisMissing,
  open: async () => {
    const [{ Cluster }, nodes] = await Promise.all([import("ioredis"), startCluster(3)]);
    return withKeyPrefix(
      nodes,
      new Cluster(
        nodes.map(({ port }) => port),
        PREFIXED,
      ),
    );
  },
};

/** Connects through a protocol handler over `store`, as a user of one namespace. */
function throughHttp(name: string, store: Variant): Variant {
  return {
    name,
    skip: store.skip,
    open: async () => {
      const behind = await store.open();
      const q = await behind.client("handler");
      const gateway = await listen(handling(q, { basePath: "/ops" }));
      const stop = (): Promise<void> => gateway.close().then(() => behind.close());
      const clients = clientsOf(`${gateway.url("write.tenant")}/ops`, stop);
      return { ...clients, operator: q.commitment.keyspace };
    },
  };
}

export const httpVariant: Variant = throughHttp("http://", strictVariant);
const httpPostgresVariant = throughHttp("http:// over postgres://", postgresVariant);

const builtIn = [strictVariant, fileVariant, serverVariant];
const all = [
  ...builtIn,
  optimisticVariant,
  etcdVariant,
  etcdApiVariant,
  postgresVariant,
  executorVariant,
  redisVariant,
  redisExecutorVariant,
  valkeyVariant,
  redisClusterVariant,
  httpVariant,
  httpPostgresVariant,
];
const services = [etcdVariant, postgresVariant, executorVariant, redisVariant];
/**
 * For each of these, the CI tier runs the primitives on a variant with the same client code. So the
 * long tier gives them only the keyspace tests, unless it runs at full size.
 */
const similar = [storageVariant, etcdApiVariant, redisExecutorVariant, valkeyVariant];
const byTier: Readonly<Record<string, readonly Variant[]>> = {
  // The short tier runs each primitive once. Its other backends take only the keyspace tests.
  short: [strictVariant],
  // One PostgreSQL variant is enough here: the other tests of this tier use the usual executor.
  ci: [serverVariant, optimisticVariant, etcdVariant, executorVariant, redisVariant],
  // The variants that neither of those has run.
  long: [
    fileVariant,
    storageVariant,
    etcdApiVariant,
    postgresVariant,
    redisExecutorVariant,
    valkeyVariant,
    redisClusterVariant,
    httpPostgresVariant,
  ],
};
const tierVariants = byTier[TIER ?? ""] ?? [...builtIn, ...services];

/** Set QUORATE_BACKEND to a variant's name, such as `postgres://`, to run only that variant. */
const only = process.env["QUORATE_BACKEND"];
const named =
  only === undefined ? undefined : [...all, storageVariant].filter(({ name }) => name === only);

/** The backends on which the primitives' tests run. */
export const variants: readonly Variant[] =
  named ?? tierVariants.filter((each) => isFull || !similar.includes(each));
/**
 * The backends on which the keyspace tests run. Every test tier includes the server's etcd API. The
 * CI tier includes HTTP.
 */
export const keyspaceVariants: readonly Variant[] = named ?? [
  ...new Set([
    ...tierVariants,
    ...(TIER === "short" ? [serverVariant, optimisticVariant] : []),
    etcdApiVariant,
    ...(TIER === "ci" ? [httpPostgresVariant] : [fileVariant, storageVariant]),
  ]),
];
