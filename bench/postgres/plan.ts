/** What the `postgres` benchmark measures: its rows, its products and its callers. */
export const ROWS = {
  queue: "queue, single adds",
  bulk: "queue, in bulk",
  limit: "one limit",
  once: "once",
  locks: "a lock for each caller",
  lock: "one hot lock",
} as const;
export type RowName = keyof typeof ROWS;

export const PRODUCTS = ["quorate", "pg-boss", "graphile-worker", "sql"] as const;
export type ProductName = (typeof PRODUCTS)[number];

/** The round trip that the proxy adds, in ms. At 0 there is no proxy. */
export const LATENCIES = ["0", "1"] as const;

/** One measurement: a product that runs a row. */
export interface Cell {
  readonly row: RowName;
  readonly product: ProductName;
  readonly url: string;
}

export const isQueue = (row: RowName): boolean => row === "queue" || row === "bulk";

export function productsOf(row: RowName): readonly ProductName[] {
  return isQueue(row) ? ["quorate", "pg-boss", "graphile-worker"] : ["quorate", "sql"];
}

/** There are 64 callers in all, but at least 4 in each process. */
export const callersPerProcess = (processes: number): number =>
  Math.max(4, Math.round(64 / processes));

/** In bulk, each process adds one batch at a time. The peers have a call that adds many jobs. */
export const PEER_BULK_JOBS = 500;
/** Quorate has no such call. Its batch is this many concurrent adds for each caller: 1,024 in all. */
export const BULK_JOBS_PER_CALLER = 16;
