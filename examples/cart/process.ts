/** One server of the shop. It is a replica of the carts, and takes orders through the backend. */
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { connect } from "quorate";
import { quorumStore } from "quorate/mesh";
import { joinMesh } from "../member.ts";
import { REPLICAS, type Order } from "./protocol.ts";

const { PORT, DATA_DIR, UNSAFE } = process.env;
const timeoutMs = 1_000;

const q = await connect();
const carts = await quorumStore<readonly string[]>(await joinMesh("cart"), "carts", {
  replicas: REPLICAS,
  storage: await connect(`file:${DATA_DIR}`),
  quorum: "sloppy",
  // Concurrent writes are siblings. A store in which the last writer wins keeps only one of them.
  merge: (siblings) =>
    UNSAFE === undefined ? [...new Set(siblings.flat())] : (siblings.at(-1) ?? []),
});

/** Works on each side of a partition that has two replicas. Repeating it changes nothing. */
async function add(cart: string, item: string): Promise<unknown> {
  return await carts.update(cart, (items = []) => [...new Set([...items, item])], { timeoutMs });
}

/** Turns an intent into a commitment. It waits for the partition to end. */
async function checkOut(cart: string): Promise<Order> {
  // A write has two copies, and only one replica is no owner. So the three owners have every item.
  const read = await carts.get(cart, { quorum: "strict", r: 3, timeoutMs });
  // The bridge is a compare-and-set: the first order of a cart stays its only one.
  const order = await q.transact(async (tx) => {
    const placed = await tx.get(`orders/${cart}`);
    if (placed !== undefined) return JSON.parse(placed.value) as Order;
    const fresh = { id: randomUUID(), items: read.value ?? [] };
    tx.put(`orders/${cart}`, JSON.stringify(fresh));
    return fresh;
  });
  if (!order.ok) throw new Error(order.why);
  await carts.delete(cart, { context: read.context, timeoutMs });
  return order.value;
}

createServer(({ url = "" }, response) => {
  const [, cart = "", item] = url.split("/");
  (item === undefined ? checkOut(cart) : add(cart, item)).then(
    (result) => response.end(JSON.stringify(result)),
    () => response.writeHead(503).end(),
  );
}).listen(Number(PORT), "127.0.0.1", () => console.log("ready"));
