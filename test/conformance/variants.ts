/**
 * The backends that a conformance suite runs over. An arm opens one coordination state and gives connections to it, each
 * with a session of its own.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { ConnectOptions } from "../../src/sdk/index.ts";
import { connect } from "../../src/sdk/index.ts";
import { Quorate } from "../../src/sdk/quorate.ts";
import { hostClock } from "../../src/host/clock.ts";
import { hostEntropy } from "../../src/host/entropy.ts";
import { optimisticKeyspace } from "../support/optimistic-keyspace.ts";
import { etcdMissing, startEtcd } from "../backends/etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "../backends/postgres/postgres-process.ts";
import { TIER } from "../support/effort.ts";
import { startServer } from "../../src/server/index.ts";

export interface OpenVariant {
  /** Another connection to the same state. */
  client(service: string, sessionTtlMs?: number): Promise<Quorate>;
  close(): Promise<void>;
}

export interface Variant {
  readonly name: string;
  /** Why it cannot run here. */
  readonly skip?: string | false | undefined;
  open(): Promise<OpenVariant>;
}

/** Connections over one embedded backend: they share it, so only the arm closes it. */
async function embedded(
  url: string,
  options: ConnectOptions,
  seen: (keyspace: Keyspace) => Keyspace = (keyspace) => keyspace,
): Promise<OpenVariant> {
  const owner = await connect(url, options);
  const close = (): Promise<void> => Promise.resolve();
  const clients: Quorate[] = [];
  return {
    client: (service, sessionTtlMs = 10_000) => {
      const identity = { service, host: "here", pid: process.pid };
      const shared = { ...seen(owner.commitment.keyspace), close };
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

/** Re-executes procedures at random, which shows those that are not deterministic. */
export const strictVariant: Variant = {
  name: "memory: strict",
  open: () => embedded("memory:", { strict: true }),
};

export const fileVariant: Variant = {
  name: "file:",
  open: async () => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-arm-"));
    const variant = await embedded(`file:${directory}`, {});
    return {
      client: (service, sessionTtlMs) => variant.client(service, sessionTtlMs),
      close: async () => {
        await variant.close();
        rmSync(directory, { recursive: true, force: true });
      },
    };
  },
};

function clientsOf(url: string, stop: () => Promise<void>): OpenVariant {
  const clients: Quorate[] = [];
  return {
    client: async (service, sessionTtlMs = 10_000) => {
      const q = await connect(url, { service, sessionTtlMs });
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

/** A backend without procedures behind a slow wire: each client evaluates for itself. */
export const optimisticVariant: Variant = {
  name: "slow twin",
  open: () =>
    embedded("memory:", {}, (keyspace) =>
      optimisticKeyspace(keyspace, { clock: hostClock, entropy: hostEntropy }),
    ),
};

/** Connections of the etcd backend to whatever serves etcd's API at `endpoint`. */
function etcdClients(endpoint: string, stop: () => Promise<void>): OpenVariant {
  const clients: Quorate[] = [];
  return {
    client: async (service, sessionTtlMs = 10_000) => {
      const q = await connect(`etcd://${endpoint}`, { service, sessionTtlMs });
      // The first client stores the token base beside its first call: the revisions of a test begin after it.
      await q.counter("arm").reset();
      clients.push(q);
      return q;
    },
    close: async () => {
      for (const each of clients) await each.close();
      await stop();
    },
  };
}

export const etcdVariant: Variant = {
  name: "etcd",
  skip: etcdMissing,
  open: async () => {
    const server = await startEtcd();
    return etcdClients(server.endpoint, () => server.stop());
  },
};

/** The backend for etcd, and our own server in etcd's place. */
export const etcdApiVariant: Variant = {
  name: "etcd, served by quorate",
  open: async () => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    return etcdClients(server.url.replace("quorate://", ""), () => server.close());
  },
};

export const postgresVariant: Variant = {
  name: "postgres://",
  skip: postgresMissing,
  open: async () => {
    const server = await startPostgres();
    return clientsOf(server.url, () => server.stop());
  },
};

const own = [strictVariant, fileVariant, serverVariant];
const all = [...own, optimisticVariant, etcdVariant, etcdApiVariant, postgresVariant];
const services = [etcdVariant, postgresVariant];
const byTier: Readonly<Record<string, readonly Variant[]>> = {
  // This tier starts no service: the optimistic keyspace stands in for etcd and PostgreSQL.
  short: [...own, optimisticVariant],
  ci: services,
  long: all,
};
const ofTier = byTier[TIER ?? ""] ?? [...own, ...services];

/** QUORATE_BACKEND=postgres:// runs the suites on the backend of that name alone. */
const only = process.env["QUORATE_BACKEND"];
const named = only === undefined ? undefined : all.filter(({ name }) => name === only);

/** For the suites of the primitives. */
export const variants: readonly Variant[] = named ?? ofTier;
/** For the suite of the keyspace, which also checks the server's etcd API in every tier. */
export const keyspaceVariants: readonly Variant[] = named ?? [
  ...new Set([...ofTier, etcdApiVariant]),
];
