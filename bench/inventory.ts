/**
 * The `inventory` benchmark: 64 buyers sell out one concert, on Quorate and with the same logic in
 * PostgreSQL. A sale holds two seats and confirms the hold. Both sides flush before they reply. The
 * sides alternate, and the first round is an uncounted warm-up.
 */
import { connect, define } from "../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { exitWithError } from "../tools/command-line.ts";
import { median } from "./drivers.ts";
import { progress } from "./keys-report.ts";
import type { Shop, Wanted } from "./inventory-sql.ts";
import { PER_CUSTOMER, sqlShop, STYLES } from "./inventory-sql.ts";
import type { BenchOptions } from "./options.ts";
import type { Row } from "./rows.ts";
import { startQuorate } from "./servers.ts";
import { settingOf } from "./conditions.ts";

const BUYERS = 64;
/** The number of sales in a round is this value times `--seconds`. */
const SALES_PER_SECOND = 400;
/** PostgreSQL is measured with each of these pool sizes, and the best result counts. */
const CONNECTIONS = [8, 32];

export async function inventoryBench(
  options: BenchOptions,
  report: (row: Row) => void,
): Promise<void> {
  if (postgresMissing !== false) exitWithError(`${postgresMissing}: apt-get install postgresql`);
  const sales = options.seconds * SALES_PER_SECOND;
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
    for (const [driver, how, stock, wanted] of loads) {
      progress(driver);
      const figures = shops.map((): number[] => []);
      for (let round = 0; round <= options.rounds; round++)
        for (const [at, shop] of shops.entries()) {
          await shop.open(stock);
          figures[at]?.push(await sellOut(shop, sales, wanted));
        }
      const [ours = 0, ...peers] = figures.map((rounds) => median(rounds.slice(1)));
      for (const style of Object.keys(STYLES)) {
        const pools = peers.splice(0, CONNECTIONS.length);
        const peer = Math.max(...pools);
        report({
          bench: "inventory",
          inFlight: BUYERS,
          driver,
          unit: "sales/s",
          ours,
          peer,
          peerName: `PostgreSQL, ${how} in ${style}`,
          ratio: ours / peer,
          setting: settingOf(options, { flushesFrom: "not counted" }),
          note: `PostgreSQL with ${CONNECTIONS[pools.indexOf(peer)]} connections and prepared statements`,
        });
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
