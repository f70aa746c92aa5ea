/**
 * A small shop for `quorate serve --demo`, which gives the console some activity to show. It uses
 * only the public API. Each service has its own connection, as if it were a separate process.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define, type Quorate, type Build, type RunningEvent } from "../../sdk/index.ts";
import { onboardSellers, placeOrder, workOnEmails, workOnImports, workOnOrders } from "./orders.ts";

const DAY_MS = 86_400_000;

const PageViews = define.topic<{ readonly visitor: string; readonly page: string }>("page-views", {
  partitions: 3,
  key: ({ visitor }) => visitor,
  retention: { ageMs: 3_600_000 },
  retry: { attempts: 2, minMs: 100 },
  onFailure: "dead-letter",
  slowMs: 20_000,
});

function viewOf(number: number): { payload: { visitor: string; page: string } } {
  const page = ["/", "/teapot", "/cart", "/checkout"][number % 4] ?? "/";
  return { payload: { visitor: `visitor-${number % 23}`, page } };
}

/** Two views fail all their attempts. They succeed when they are redriven. */
function recommend({ partition, position, attempt }: RunningEvent): void {
  if (partition < 2 && position === 5 && attempt <= 2) throw new Error("the model is not loaded");
}

/** Starts the shop on the store at `url`. Disposing of the result stops it. */
export async function openShop(url: string): Promise<AsyncDisposable> {
  const stop = new AbortController();
  const { signal } = stop;
  const connections: Quorate[] = [];
  const service = async (name: string): Promise<Quorate> => {
    // The failures are intended, and the console shows them.
    const q = await connect(url, { service: name, logger: { warn: () => {} } });
    connections.push(q);
    return q;
  };
  const [web, orders, billing] = [
    await service("web"),
    await service("orders"),
    await service("billing"),
  ];
  const [warehouse, mailer] = [await service("warehouse"), await service("mailer")];

  await web.config("flags").set({ checkout: true, freeShippingCents: 5_000 });
  await web.namespace("staging").config("flags").set({ checkout: false });
  await writeReturnsPolicy(web);
  await web.topic(PageViews).publishMany(Array.from({ length: 120 }, (_, at) => viewOf(at)));
  for (const q of [orders, warehouse])
    q.topic(PageViews).work(({ signal }) => sleep(2_000, undefined, { signal }), {
      group: "analytics",
      drainMs: 500,
    });
  mailer.topic(PageViews).work(recommend, { group: "recommendations" });
  workOnOrders(orders);
  // The console's search box suggests this id.
  await web
    .once("checkouts", { keepMs: DAY_MS, onUnknown: "rerun" })
    .run("order-42", () => placeOrder(web, 42));
  await workOnEmails(mailer);
  await workOnImports(warehouse);
  await onboardSellers(billing);
  billing
    .schedule("sales-report", { cron: "*/10 * * * * *" })
    .work(({ signal }) => sleep(1_200, undefined, { signal }));
  for (const q of [orders, warehouse, billing])
    q.group("price-feeds", { partitions: 24 }).work(({ signal }) =>
      sleep(DAY_MS, undefined, { signal }),
    );
  await shardCarts([web, orders, warehouse]);
  for (const [at, q] of [web, orders, warehouse].entries()) {
    const member = { address: `10.0.1.${at + 1}:9200`, meta: { zone: "ab"[at % 2] } };
    await q.registry("search").join({ ...member, healthy: q !== warehouse });
  }
  for (const order of [997, 998, 999])
    await billing.sequence("invoices").next(`order-${order}`, { data: { cents: 4_200 } });
  const loops = [
    takeOrders(web, signal),
    ...[orders, warehouse, web].map((q) => countStock(q, signal)),
    ...[billing, warehouse].map((q) => lead(q, signal)),
    ...(await deadlock(billing, warehouse, signal)),
  ];
  const running = Promise.allSettled(loops);
  return {
    [Symbol.asyncDispose]: async () => {
      stop.abort();
      await running;
      await Promise.all(connections.map((q) => q.close()));
    },
  };
}

/** Orders come in waves, so that the queue of emails grows and shrinks. */
async function takeOrders(q: Quorate, signal: AbortSignal): Promise<void> {
  const checkout = q.limit("checkout", { rate: "300/min", onOutage: "open" });
  for (let number = 1_000; ; number++) {
    await q.topic(PageViews).publishMany([viewOf(number)]);
    if ((await checkout.allow("everyone")).ok) await placeOrder(q, number);
    await sleep(number % 20 < 10 ? 200 : 1_800, undefined, { signal });
  }
}

async function countStock(q: Quorate, signal: AbortSignal): Promise<void> {
  for (;;) await q.lock("stock/teapot").run(() => sleep(4_000, undefined, { signal }), { signal });
}

function lead(q: Quorate, signal: AbortSignal): Promise<unknown> {
  const updatePrices = ({ signal }: { readonly signal: AbortSignal }): Promise<void> =>
    sleep(3_600_000, undefined, { signal });
  return q.election("price-updater").lead(updatePrices, { signal });
}

/** Three services share the carts. An operator has split one range, and moved a half. */
async function shardCarts(members: readonly [Quorate, ...Quorate[]]): Promise<void> {
  const Carts = define.shards("carts", { by: "key", boundaries: ["e", "k", "p", "t"] });
  for (const [at, q] of members.entries())
    q.shards(Carts).work(({ serve }) => serve(), { address: `10.0.0.${at + 1}:8080` });
  const carts = members[0].shards(Carts);
  while ((await carts.explain()).holders.length < members.length) await sleep(10);
  const split = await carts.split(3, { boundary: "mia" });
  if (split.ok) await carts.move(split.right, { to: "10.0.0.3:8080" });
}

/** Two services take two locks in opposite order. Returns their waits, which never end. */
async function deadlock(
  one: Quorate,
  other: Quorate,
  signal: AbortSignal,
): Promise<readonly Promise<unknown>[]> {
  await one.lock("orders/42").acquire();
  await other.lock("customers/7").acquire();
  return [one.lock("customers/7").acquire({ signal }), other.lock("orders/42").acquire({ signal })];
}

/** A document whose updates are pieces of text, so that joining them merges them. */
async function writeReturnsPolicy(q: Quorate): Promise<void> {
  const policy = q.document("pages/returns");
  const type = (text: string) => policy.append(text.split("").map((key) => Buffer.from(key)));
  const join: Build = ({ snapshot, updates }) =>
    Buffer.concat(snapshot ? [snapshot.bytes, ...updates] : updates);
  await type("You can return any item within 30 days.");
  await policy.saveVersion("first draft", join);
  await type(" We pay for the parcel.");
  await policy.saveVersion("approved", join);
  await policy.compact(join);
  await type(" Teapots too.");
}
