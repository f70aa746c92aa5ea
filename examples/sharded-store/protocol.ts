/** What the clients, the nodes and the storage send each other. */

/** The table has one row for each of these keys. A row has a fixed region, and an amount. */
export const KEYS = Array.from({ length: 100 }, (_, at) => `k${String(at).padStart(2, "0")}`);
export const regionOf = (key: string): string =>
  ["north", "south", "west"][+key.slice(1) % 3] ?? "";

export interface Range {
  readonly start: string;
  readonly end?: string | undefined;
}

export const keysIn = ({ start, end }: Range): string[] =>
  KEYS.filter((key) => key >= start && (end === undefined || key < end));

/** `version` counts the writes that the storage has accepted for the row. */
export interface Row {
  readonly amount: number;
  readonly version: number;
}

/**
 * select region, count(*), sum(amount) from rows
 * where key >= :start and key < :end and amount % :multipleOf = 0 group by region
 */
export interface Query extends Range {
  readonly multipleOf: number;
}

export type Totals = Record<string, { count: number; sum: number }>;

/** "refused" means that nothing happened. After "unknown", a write may still take effect. */
export type Reply<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly reason: "refused" | "unknown" };

export const REFUSED = { ok: false, reason: "refused" } as const;

export async function post<T>(url: string, body: object, timeoutMs = 1_000): Promise<Reply<T>> {
  try {
    const response = await fetch(url, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(timeoutMs),
    });
    return (await response.json()) as Reply<T>;
  } catch (error) {
    const { cause } = error as { cause?: { code?: string } };
    return cause?.code === "ECONNREFUSED" ? REFUSED : { ok: false, reason: "unknown" };
  }
}

export const pick = <T>(all: readonly T[]): T => all[Math.floor(Math.random() * all.length)] as T;
