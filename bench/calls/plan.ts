/** What the `calls-…` benchmarks measure: loads, the paces at which they run, backends and peers. */
import { type BenchOptions, chosenRows } from "../options.ts";

/** What a product must implement. Loads of one kind differ only in their keys. */
export type CallKind = "limit" | "once" | "lock" | "add" | "bulk";

interface Load {
  readonly title: string;
  readonly kind: CallKind;
  /** The key of each call: a user, always the same one, a new one, or none. */
  readonly keys: "users" | "hot" | "new" | "none";
  readonly hasTenants?: boolean;
}

export type LoadName =
  | "limit"
  | "hot-limit"
  | "once"
  | "lock"
  | "hot-lock"
  | "add"
  | "add-id"
  | "add-tenant"
  | "bulk";

export const LOADS: Readonly<Record<LoadName, Load>> = {
  limit: { title: "`limit.allow`", kind: "limit", keys: "users" },
  "hot-limit": { title: "`limit.allow` of one key", kind: "limit", keys: "hot" },
  once: { title: "`once.run`", kind: "once", keys: "new" },
  lock: { title: "`lock.run`", kind: "lock", keys: "new" },
  "hot-lock": { title: "`lock.run` of one lock", kind: "lock", keys: "hot" },
  add: { title: "`queue.add`", kind: "add", keys: "none" },
  "add-id": { title: "`queue.add` with an id", kind: "add", keys: "new" },
  "add-tenant": { title: "`queue.add` with tenants", kind: "add", keys: "none", hasTenants: true },
  bulk: { title: "`queue.addMany`", kind: "bulk", keys: "none" },
};
const ALL_LOADS = Object.keys(LOADS) as LoadName[];
const USUAL_LOADS: readonly LoadName[] = ["limit", "once", "lock", "add"];

export function hasJobs(load: LoadName): boolean {
  const { kind } = LOADS[load];
  return kind === "add" || kind === "bulk";
}

/** Each pace with its title, in the order in which they run. Full load is first, because it warms up best. */
export const PACES = {
  full: "at full load",
  steady: "at a fixed rate",
  single: "from a single caller",
  blocked: "while neighbours block",
} as const;
export type Pace = keyof typeof PACES;
const ALL_PACES = Object.keys(PACES) as Pace[];

/** Each peer with its title. */
export const PEERS = {
  sql: "plain SQL",
  "pg-boss": "pg-boss",
  "pg-boss-notify": "pg-boss with notifications",
  "graphile-worker": "graphile-worker",
  bullmq: "BullMQ",
  "rate-limiter-flexible": "rate-limiter-flexible",
  redlock: "redlock",
  "set-nx": "`SET NX`, then `SET`",
} as const;
export type PeerName = keyof typeof PEERS;
export type ProductName = "quorate" | PeerName;

type PeersOfLoads = Readonly<Partial<Record<LoadName, readonly PeerName[]>>>;

/** No peer takes tenants in turns, so that load has none. */
const PEERS_ON_POSTGRES: PeersOfLoads = {
  limit: ["sql"],
  "hot-limit": ["sql"],
  once: ["sql"],
  lock: ["sql"],
  "hot-lock": ["sql"],
  add: ["pg-boss", "pg-boss-notify", "graphile-worker", "bullmq"],
  "add-id": ["pg-boss"],
  bulk: ["pg-boss", "graphile-worker", "bullmq"],
};

/** The peers of a server run on Redis. */
const PEERS_OF_SERVER: PeersOfLoads = {
  limit: ["rate-limiter-flexible"],
  once: ["set-nx"],
  lock: ["redlock"],
  "hot-lock": ["redlock"],
  add: ["bullmq"],
  bulk: ["bullmq"],
};

const PEERS_ON_REDIS: PeersOfLoads = {
  ...PEERS_OF_SERVER,
  "hot-limit": ["rate-limiter-flexible"],
  "add-id": ["bullmq"],
};

interface Backend {
  readonly title: string;
  readonly peers: PeersOfLoads;
  /** The loads that run at each pace, unless `--rows` names others. */
  readonly plan: Readonly<Partial<Record<Pace, readonly LoadName[]>>>;
}

export type BackendName = "server" | "postgres" | "slow-postgres" | "redis";

const PLAN = { full: ALL_LOADS, steady: USUAL_LOADS, single: USUAL_LOADS };

export const BACKENDS: Readonly<Record<BackendName, Backend>> = {
  server: { title: "a server", peers: PEERS_OF_SERVER, plan: PLAN },
  postgres: { title: "PostgreSQL", peers: PEERS_ON_POSTGRES, plan: { ...PLAN, blocked: ["add"] } },
  "slow-postgres": {
    title: "slow PostgreSQL",
    peers: { ...PEERS_ON_POSTGRES, add: ["pg-boss", "pg-boss-notify"] },
    plan: { steady: USUAL_LOADS },
  },
  redis: { title: "Redis", peers: PEERS_ON_REDIS, plan: { ...PLAN, blocked: ["add"] } },
};

/**
 * Returns the paces of each load that runs. `--rows` takes loads and paces. Names of one kind filter the
 * backend's plan. With names of both kinds, every combination runs.
 */
export function chooseLoads(backend: BackendName, options: BenchOptions): Map<LoadName, Pace[]> {
  const named = options.rows === undefined ? [] : chosenRows(options, [...ALL_LOADS, ...ALL_PACES]);
  const loads = ALL_LOADS.filter((load) => named.includes(load));
  const paces = ALL_PACES.filter((pace) => named.includes(pace));
  const ignoresPlan = loads.length > 0 && paces.length > 0;

  const chosen = new Map<LoadName, Pace[]>();
  for (const load of loads.length > 0 ? loads : ALL_LOADS) {
    const planned = (paces.length > 0 ? paces : ALL_PACES).filter(
      (pace) => ignoresPlan || BACKENDS[backend].plan[pace]?.includes(load),
    );
    if (planned.length > 0) chosen.set(load, planned);
  }
  return chosen;
}

/** Returns the peers of one row. To save time, the two lesser paces have only the first. */
export function choosePeers(
  backend: BackendName,
  load: LoadName,
  pace: Pace,
  { withoutPeers }: BenchOptions,
): readonly PeerName[] {
  if (withoutPeers === true) return [];
  const peers = BACKENDS[backend].peers[load] ?? [];
  return pace === "single" || pace === "blocked" ? peers.slice(0, 1) : peers;
}
