/** Records that a service can forge, and that are expensive to process. */
import { step } from "../../../src/mechanisms/assignment/shards/procedures.ts";
import type { Primitives } from "../../../src/sdk/index.ts";
import { put } from "../keyspace/head-fixture.ts";

/** Gives the inventory `i` a deadline that parses a large record 22 times on each of 1,000 pages. */
export async function forgeInventory(a: Primitives, holdMs: number, keys = 20_000): Promise<void> {
  const { keyspace, prefix } = a.commitment;
  await a.kv.put("inv/i/hx", `[${"{},".repeat(230_000)}0]`);
  for (let from = 1; from <= keys; from += 100) {
    const success = Array.from({ length: 100 }, (_, at) =>
      put(`${prefix}inv/i/e${(from + at).toString(36).padStart(9, "0")}x`, ""),
    );
    await keyspace.call({ kind: "txn", compare: [], success, failure: [] });
  }
  const inventory = a.inventory("i", { holdMs });
  await inventory.stock(5);
  await inventory.hold(1, { for: "c" });
}

/** Stores a valid map of shards whose two lists have 160 million pairs, and joins it. */
export async function joinForgedShards(a: Primitives): Promise<unknown> {
  const position = (at: number): string => `k${String(at).padStart(5, "0")}`;
  const served = Array.from({ length: 8_000 }, (_, at) => ({
    ...{ start: position(at), end: position(at + 1) },
    ...{ shard: 2, address: "a", epoch: 0, token: 0, released: true },
  }));
  const shards = [{ id: 1, start: "" }];
  const retired = Array.from({ length: 20_000 }, () => shards[0]);
  const map = { layout: 1, by: "key", lastId: 1, epoch: 0, shards, drained: [], retired, served };
  await a.kv.put("shards/x/map", JSON.stringify(map));
  const profile = { who: "w", weight: 1, drainMs: 1, meta: "a" };
  const args = { prefix: "shards/x/", id: "m", intent: "join", profile, ended: [] };
  const { keyspace, prefix } = a.commitment;
  return await keyspace.run(step, args as never, { prefix, timeoutMs: 120_000 });
}
