/** What the clients, the nodes and the storage send each other. */
import { type IncomingMessage, request } from "node:http";
import { json } from "node:stream/consumers";

/** The table has one row for each of these keys. A row has a fixed region, and an amount. */
export const KEYS = Array.from({ length: 100 }, (_, at) => `k${String(at).padStart(2, "0")}`);
export const regionOf = (key: string): string =>
  ["north", "south", "west"][+key.slice(1) % 3] ?? "";

export interface Range {
  readonly start: string;
  readonly end?: string | undefined;
}

export const isIn = ({ start, end }: Range, key: string): boolean =>
  key >= start && (end === undefined || key < end);
export const keysIn = (range: Range): string[] => KEYS.filter((key) => isIn(range, key));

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
export const UNKNOWN = { ok: false, reason: "unknown" } as const;

/** Each origin that has failed gets no requests for a moment, so that few callers wait for it. */
const avoidedUntil = new Map<string, number>();

export async function post<T>(url: string, body: object, timeoutMs = 1_000): Promise<Reply<T>> {
  const { origin } = new URL(url);
  if (performance.now() < (avoidedUntil.get(origin) ?? 0)) return REFUSED;
  try {
    const options = { method: "POST", signal: AbortSignal.timeout(timeoutMs) };
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      request(url, options, resolve).on("error", reject).end(JSON.stringify(body)),
    );
    return (await json(response)) as Reply<T>;
  } catch (error) {
    const isDown = (error as { code?: string }).code === "ECONNREFUSED";
    avoidedUntil.set(origin, performance.now() + (isDown ? 100 : 1_000));
    return isDown ? REFUSED : UNKNOWN;
  }
}

export const pick = <T>(all: readonly T[]): T => all[Math.floor(Math.random() * all.length)] as T;
