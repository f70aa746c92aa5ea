/**
 * The workload's constants. Both sides use the same key and value, so they transfer the same amount
 * of data.
 */
export const KEY = "bench/key";
export const VALUE_BYTES = 128;
export const VALUE: string = "x".repeat(VALUE_BYTES);

/** The watchers all watch one key, and are spread over `WATCH_CONNECTIONS` connections. */
export const WATCHERS = 1_000;
export const WATCH_CONNECTIONS = 10;

/** Returns a different lock name for each worker, so that workers do not contend. */
export function lockName(worker: number): string {
  return `bench/lock/${worker}`;
}

/** The result that is stored for each idempotency key. */
export const RESULT: { readonly status: number; readonly id: string } = {
  status: 201,
  id: "0123456789",
};
export const KEEP_MS = 3_600_000;

/** The settings of the queue in `queue` and `growing`. */
export const CLAIM_MS = 2_000;
export const CONCURRENCY = 200;
