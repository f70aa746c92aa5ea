/** The backends on which swarms run: the embedded store in virtual time, PostgreSQL and Redis. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "pg";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { addJob } from "../../backends/postgres/transactions/add-job.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import type { Stage, Transaction } from "./world.ts";

export interface SwarmBackend {
  readonly name: string;
  readonly skip: string | false;
  /** The longest duration that a program draws. */
  readonly longestMs: number;
  /** The number of programs that run at once. */
  readonly atOnce: number;
  start(): Promise<{ open(seed: number): Promise<Stage>; stop(): Promise<void> }>;
}

export const VIRTUAL: SwarmBackend = {
  name: "virtual",
  skip: false,
  longestMs: 300_000,
  atOnce: 1,
  start: () => Promise.resolve({ open: openVirtual, stop: () => Promise.resolve() }),
};

async function openVirtual(seed: number): Promise<Stage> {
  const world = await virtual({ seed });
  const { q, clock } = world;
  return {
    q,
    slackMs: 1,
    stallMs: () => 0,
    transaction: (work) => world.transaction(work),
    connect: async (service) => {
      const process = await world.another(service);
      return { ...process, close: () => process.q.close() };
    },
    now: () => clock.now().getTime(),
    sleep: (ms) => clock.sleep(ms),
    runUntil: (work, withinMs) => clock.runUntil(work, { withinMs }).then(ignore, ignoreTimeout),
    close: () => world.close(),
  };
}

function ignore(): void {}

function ignoreTimeout(error: unknown): void {
  if ((error as { code?: string }).code !== "TIMEOUT") throw error;
}

/** Programs in real time mostly wait, so several share the server. Each has a namespace. */
const REAL = { longestMs: 1_500, atOnce: 4 };

export const POSTGRES: SwarmBackend = {
  ...REAL,
  name: "postgres://",
  skip: postgresMissing,
  start: async () => {
    const [server, { default: pg }] = await Promise.all([startPostgres(), import("pg")]);
    const pool = new pg.Pool({ connectionString: server.url });
    const transaction: Transaction = async (work) => {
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
    };
    const stop = (): Promise<void> => pool.end().then(() => server.stop());
    return { open: () => openReal(server.url, transaction), stop };
  },
};

export const REDIS: SwarmBackend = {
  ...REAL,
  name: "redis://",
  skip: redisMissing,
  start: async () => {
    const server = await startRedis();
    return { open: () => openReal(server.url, undefined), stop: () => server.stop() };
  },
};

const PROBE_MS = 100;

/** Writes until the connection closes. Returns a function that gives the longest delay of a write. */
function measureStalls({ kv }: Stage["q"]): () => number {
  let [longestMs, dueAt] = [0, performance.now()];
  const stallMs = (): number => Math.max(longestMs, performance.now() - dueAt);
  const probe = async (): Promise<void> => {
    for (; ; await sleep(PROBE_MS, undefined, { ref: false })) {
      await kv.put("probe", "");
      [longestMs, dueAt] = [stallMs(), performance.now() + PROBE_MS];
    }
  };
  probe().catch(ignore);
  return stallMs;
}

async function shortestWriteMs({ kv }: Stage["q"]): Promise<number> {
  let shortestMs = Infinity;
  for (let count = 0; count < 3; count++) {
    const sentAt = performance.now();
    await kv.put("probe", "");
    shortestMs = Math.min(shortestMs, performance.now() - sentAt);
  }
  return shortestMs;
}

let programs = 0;

async function openReal(url: string, transaction: Transaction | undefined): Promise<Stage> {
  const namespace = `swarm${++programs}`;
  const clients: Quorate[] = [];
  let roundTripMs = 0;
  const open: Stage["connect"] = async (service) => {
    const client = await connect(url, { service });
    clients.push(client);
    const measuredMs = await shortestWriteMs(client.namespace(`${namespace}-stalls`));
    roundTripMs = Math.max(roundTripMs, measuredMs);
    return { q: client.namespace(namespace), close: () => client.close() };
  };
  const { q } = await open("test");
  return {
    q,
    stallMs: measureStalls((clients[0] as Quorate).namespace(`${namespace}-stalls`)),
    // On PostgreSQL, "a pod knows the database's time only to within one round trip."
    clockErrorMs: () => (url.startsWith("postgres") ? 2 + roundTripMs : 0),
    slackMs: 5_000,
    transaction,
    addJob:
      transaction && ((tx, args) => addJob(tx as Client, { ...args, namespace: [namespace] })),
    connect: open,
    now: Date.now,
    sleep: (ms) => sleep(ms, undefined, { ref: false }),
    runUntil: async (work, withinMs) => {
      const over = new AbortController();
      const limit = sleep(Math.min(withinMs, 0x7fff_ffff), undefined, over);
      await Promise.race([work, limit]).finally(() => over.abort());
    },
    close: async () => void (await Promise.all(clients.map((client) => client.close()))),
  };
}
