/**
 * The `inventory` benchmark: 64 buyers sell out one concert, on Quorate and with the same logic in
 * PostgreSQL. A sale holds two seats and confirms the hold. Both sides flush before they reply. The
 * sides alternate, and the first round is an uncounted warm-up.
 */
import { connect, define } from "../src/sdk/index.ts";
import { startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { median } from "../tools/figures/rows.ts";
import { PER_CUSTOMER, sqlShop, STYLES, type Shop, type Wanted } from "./inventory-sql.ts";
import type { BenchOptions } from "./options.ts";
import { requirePostgres } from "./programs.ts";
import { alternate, beside, type Report } from "./rounds.ts";
import { startQuorate } from "./servers.ts";

const BUYERS = 64;
/** The number of sales in a round is this value times `--seconds`. */
const SALES_PER_SECOND = 400;
/** PostgreSQL is measured with each of these pool sizes, and the best result counts. */
const CONNECTIONS = [8, 32];

export async function inventoryBench(options: BenchOptions, report: Report): Promise<void> {
  requirePostgres();
  const sales = Math.ceil(options.seconds * SALES_PER_SECOND);
  const seats = Array.from({ length: 2 * sales }, (_, at) => `S${String(at).padStart(6, "0")}`);
  const loads = [
    ["chosen seats", "row locks", seats, (sale: number) => seats.slice(2 * sale, 2 * sale + 2)],
    ["best free seats", "SKIP LOCKED", seats, () => 2],
    ["counted tickets", "one locked row", seats.length, () => 2],
  ] as const;
  const server = await startQuorate();
  const postgres = await startPostgres({ durable: true });
  const shops = Object.values(STYLES).flatMap((hold) =>
    CONNECTIONS.map((connections) => sqlShop(postgres.url, connections, hold)),
  );
  try {
    shops.unshift(await quorateShop(`quorate://127.0.0.1:${server.port}`));
    for (const [what, how, stock, wanted] of loads) {
      const [ours, ...peers] = await alternate(shops, options, async (shop) => {
        await shop.open(stock);
        return await sellOut(shop, sales, wanted);
      });
      for (const style of Object.keys(STYLES)) {
        const [best] = peers.splice(0, CONNECTIONS.length).sort((a, b) => median(b) - median(a));
        report({ what, unit: "sales/s", ...beside(`${how} in ${style}`, [ours, best]) });
      }
    }
  } finally {
    for (const shop of shops) await shop.close();
    await Promise.all([server.remove(), postgres.stop()]);
  }
}

/** Returns sales per second. Throws if the shop's own count of sold seats disagrees. */
async function sellOut(
  shop: Shop,
  sales: number,
  wanted: (sale: number) => Wanted,
): Promise<number> {
  let [next, sold] = [0, 0];
  const buyer = async (): Promise<void> => {
    for (let sale = next++; sale < sales; sale = next++)
      if (await shop.buy(`customer ${sale}`, wanted(sale))) sold++;
  };
  const started = performance.now();
  await Promise.all(Array.from({ length: BUYERS }, buyer));
  const perSecond = (sold * 1_000) / (performance.now() - started);
  // With SKIP LOCKED the last buyers can each lock one seat, and all be refused.
  if (sold < sales - BUYERS || (await shop.sold()) !== 2 * sold)
    throw new Error(`too few sales succeeded (${sold} of ${sales}), or the shop's count differs`);
  return perSecond;
}

async function quorateShop(url: string): Promise<Shop> {
  const q = await connect(url);
  let concerts = 0;
  let concert = q.inventory("none");
  return {
    open: async (stock) => {
      concert = q.inventory(define.inventory([++concerts], { perCustomer: PER_CUSTOMER }));
      await concert.stock(stock);
    },
    buy: async (customer, wanted) => {
      const hold = await concert.hold(wanted, { for: customer });
      return hold.ok && (await concert.confirm(hold.id, { key: `payment of ${customer}` })).ok;
    },
    sold: async () => (await concert.explain()).sold,
    close: () => q.close(),
  };
}
