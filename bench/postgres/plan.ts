/** What the `postgres` and `redis` benchmarks measure: their rows, products and callers. */
export const ROWS = {
  queue: "jobs, added one by one",
  bulk: "jobs, added in bulk",
  limit: "one limit",
  limits: "a limit for each user",
  once: "idempotency keys",
  locks: "a lock for each caller",
  lock: "one hot lock",
} as const;
export type RowName = keyof typeof ROWS;

/** For each backend, the rows that it runs and the peers in each. */
export const PEERS = {
  postgres: {
    queue: ["pg-boss", "graphile-worker"],
    bulk: ["pg-boss", "graphile-worker"],
    limit: ["sql"],
    once: ["sql"],
    locks: ["sql"],
    lock: ["sql"],
  },
  redis: {
    queue: ["bullmq"],
    bulk: ["bullmq"],
    limit: ["rate-limiter-flexible"],
    limits: ["rate-limiter-flexible"],
    once: ["set-nx"],
    locks: ["redlock"],
    lock: ["redlock"],
  },
} as const;
export type BackendName = keyof typeof PEERS;
type PeerOf<Rows> = Rows extends Record<string, readonly (infer Peer)[]> ? Peer : never;
export type ProductName = "quorate" | PeerOf<(typeof PEERS)[BackendName]>;

/** The peers whose name in a table differs from their id. */
export const PEER_NAMES: Partial<Record<ProductName, string>> = {
  sql: "plain SQL",
  bullmq: "BullMQ",
  "set-nx": "`SET NX`, then `SET`",
};

/** One measurement: a product that runs a row. */
export interface Cell {
  readonly row: RowName;
  readonly product: ProductName;
  readonly url: string;
}

export const isQueue = (row: RowName): boolean => row === "queue" || row === "bulk";

export const rowsOn = (backend: BackendName): RowName[] => Object.keys(PEERS[backend]) as RowName[];

/** Returns the products that run `row`. Quorate comes first. */
export function productsOf(backend: BackendName, row: RowName): ProductName[] {
  const peers: Partial<Record<RowName, readonly ProductName[]>> = PEERS[backend];
  return ["quorate", ...(peers[row] ?? [])];
}

/** There are 64 callers in all, but at least 4 in each process. */
export const callersPerProcess = (processes: number): number =>
  Math.max(4, Math.round(64 / processes));

/** In bulk, each process adds one batch at a time. */
export const BULK_JOBS = 500;
