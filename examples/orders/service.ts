/**
 * A simulated service, such as a warehouse. It fails, hangs and handles requests late. It shares
 * nothing with the shop, so its guard is in a store of its own.
 */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "quorate";
import { STEP_TIMEOUT_MS, type Booking, type Reply } from "./protocol.ts";

const FAULTS = ["fails before", "fails after", "hangs after", "is late"] as const;
/** The share of requests that have one of the faults. */
const FAULT_SHARE = 0.2;
/** The share of steps that are declined: no stock, no money, or no such address. */
const DECLINED_SHARE = 0.05;
/** By this time the shop may have given up on both attempts, and sent the compensation. */
const LATE_MS = 3 * STEP_TIMEOUT_MS;
const STATUS: Readonly<Record<Reply, number>> = { ok: 200, declined: 409, failed: 500 };

export type Service = Awaited<ReturnType<typeof startService>>;

/** Starts a service that books an amount for a step, and takes it back for a compensation. */
export async function startService(name: string) {
  const q = await connect("memory:");
  const guard = q.sagaGuard<Reply>(name, { keepMs: 3_600_000 });
  /** The balances of each order: the units of each product, the cents charged or the parcels sent. */
  const books = new Map<string, number>();
  const pending = new Set<Promise<unknown>>();
  let [faultShare, refusals] = [FAULT_SHARE, 0];

  const accountOf = ({ order, what }: Booking): string => `${order}/${what}`;
  const balanceOf = (booking: Booking): number => books.get(accountOf(booking)) ?? 0;
  async function book(booking: Booking, amount: number): Promise<Reply> {
    await sleep(Math.random() * 10);
    books.set(accountOf(booking), balanceOf(booking) + amount);
    return "ok";
  }
  const apply = async (booking: Booking): Promise<Reply> =>
    Math.random() < DECLINED_SHARE ? "declined" : await book(booking, booking.amount);
  const undo = (booking: Booking): Promise<Reply> => book(booking, -balanceOf(booking));

  async function handle({ url, headers }: IncomingMessage, booking: Booking): Promise<Reply> {
    const key = headers["idempotency-key"];
    if (typeof key !== "string") return await (url === "/undo" ? undo(booking) : apply(booking));
    if (url === "/undo") {
      await guard.compensate(key, () => undo(booking));
      return "ok";
    }
    const step = await guard.run(key, () => apply(booking));
    if (step.ok) return step.value;
    refusals++;
    return "failed";
  }

  /** Returns undefined for a request that gets no response. */
  async function handleWithFaults(request: IncomingMessage): Promise<Reply | undefined> {
    // A killed process leaves an incomplete request.
    const booking = (await json(request).catch(() => undefined)) as Booking | undefined;
    if (booking === undefined) return undefined;
    const hasFault = Math.random() < faultShare;
    const fault = hasFault ? FAULTS[Math.floor(Math.random() * FAULTS.length)] : undefined;
    if (fault === "fails before") return "failed";
    if (fault === "is late") await sleep(LATE_MS);
    const reply = await handle(request, booking);
    if (fault === "hangs after") return undefined;
    return fault === "fails after" ? "failed" : reply;
  }

  const server = createServer((request, response) => {
    const handled = handleWithFaults(request).then((reply) => {
      if (reply !== undefined) response.writeHead(STATUS[reply]).end(JSON.stringify(reply));
      pending.delete(handled);
    });
    pending.add(handled);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    name,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    balanceOf,
    /** Returns the number of steps that the guard has refused. */
    refusals: () => refusals,
    stopFaults: () => void (faultShare = 0),
    /** Waits until the late requests have been handled. */
    drain: async () => void (await Promise.all(pending)),
    async close(): Promise<void> {
      server.close().closeAllConnections();
      await Promise.all(pending);
      await q.close();
    },
  };
}
