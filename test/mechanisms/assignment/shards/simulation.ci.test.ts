/**
 * Simulates members, routers and an operator while they and the servers are killed, paused and
 * partitioned. The checks use only what callbacks and requests saw.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  QuorateError,
  type OwnedShard,
  type ShardRouter,
  type ShardsHandle,
} from "../../../../src/sdk/index.ts";
import { type Incarnation, simulate, type World } from "../../../../src/testing/index.ts";
import { sumOverSeeds } from "../../sum-over-seeds.ts";

const KEYS = "a b c d e f g h".split(" ");
const MEMBERS = ["x", "y", "z"];
const OPTIONS = { by: "key", boundaries: ["c", "f"] } as const;
const TTL_MS = 2_000;
/** After the faults, every key must be served again within this time. */
const RECOVERY_MS = 30_000;

const pick = <T>(all: readonly T[]): T => all[Math.floor(Math.random() * all.length)] as T;

class Observer {
  readonly counts = { requests: 0, refusals: 0, changes: 0, released: 0, lost: 0 };
  /** For each key: the token of the latest callback, and of the latest request. */
  readonly owners = new Map<string, number>();
  readonly writers = new Map<string, number>();
  /** The state of each callback, by shard and token. */
  readonly calls = new Map<string, "loading" | "serving" | "ended">();
  /** The keys that were served after the faults had ended. */
  readonly recovered = new Set<string>();
  readonly violations: string[] = [];

  begin({ shard, token, previous, contains }: OwnedShard): void {
    this.calls.set(`${shard} ${token}`, "loading");
    for (const key of KEYS.filter(contains)) {
      this.#expect(token > (this.owners.get(key) ?? 0), `the token of ${key} has not grown`);
      this.owners.set(key, token);
      const part = previous.find(({ start, end = "~" }) => key >= start && key < end);
      const isCurrent = (part?.token ?? 0) >= (this.writers.get(key) ?? 0);
      this.#expect(isCurrent, `the previous owner of ${key} lacks its latest data`);
      if (part === undefined) continue;
      const state = this.calls.get(`${part.shard} ${part.token}`);
      this.#expect(
        state === "ended" || (state === "serving" && !part.released),
        `the previous owner of ${key} is ${state}`,
      );
      this.counts[part.released ? "released" : "lost"]++;
    }
  }

  /** Called whenever a member believes that it owns `key`. */
  use(key: string, { token }: OwnedShard): void {
    this.#expect(token === this.owners.get(key), `${key} has two owners`);
    this.writers.set(key, token);
  }

  /** Only the end of a session may take a shard from a running request. */
  fail(error: unknown): void {
    this.#expect(QuorateError.is(error) && error.code !== "CANCELLED", String(error));
  }

  #expect(holds: boolean, what: string): void {
    if (!holds) this.violations.push(what);
  }
}

/** Sends the requests that its router has for this member to its own owner. */
async function runMember(world: World, seen: Observer, { q, name }: Incarnation): Promise<void> {
  const shards = q.shards("s", OPTIONS);
  const callback = async (owned: OwnedShard): Promise<void> => {
    const call = `${owned.shard} ${owned.token}`;
    seen.begin(owned);
    await world.sleep(Math.random() * 100);
    if (Math.random() < 0.05) throw new Error("could not load");
    seen.calls.set(call, "serving");
    await owned.serve();
    await world.sleep(Math.random() * 200);
    seen.calls.set(call, "ended");
  };
  const owner = shards.work(callback, { address: name, onError: () => {} });
  await using router = await shards.router();
  const request = async (key: string, epoch: number): Promise<void> => {
    const { ok } = await owner.tryRun({ key, epoch }, async (owned) => {
      seen.use(key, owned);
      if (world.calm.aborted) seen.recovered.add(key);
      await world.sleep(Math.random() * 300);
      owned.assertHeld();
      seen.use(key, owned);
    });
    seen.counts[ok ? "requests" : "refusals"]++;
  };
  /** Like a client's cache, this keeps a route until the router has a new one for this member. */
  const epochs = new Map<string, number>();
  for (let leftMs = RECOVERY_MS; leftMs > 0 && seen.recovered.size < KEYS.length;) {
    const key = pick(KEYS);
    const route = router.route(key);
    if (route.ok && route.address === name) epochs.set(key, route.epoch);
    const epoch = epochs.get(key);
    if (epoch !== undefined) request(key, epoch).catch((error: unknown) => seen.fail(error));
    await world.sleep(30);
    if (world.calm.aborted) leftMs -= 30;
  }
}

function changeAtRandom(shards: ShardsHandle, router: ShardRouter): Promise<{ ok: boolean }> {
  const at = Math.floor(Math.random() * router.shards.length);
  const [id = 1, next = 1] = router.shards.slice(at).map((shard) => shard.id);
  const split = () => shards.split(id, { boundary: pick(KEYS) });
  return pick<() => Promise<{ ok: boolean }>>([
    ...[split, split, split, split],
    () => shards.merge(id, next),
    () => shards.move(id, { to: pick(MEMBERS) }),
    () => shards.unpin(id),
    () => shards.drain(pick(MEMBERS)),
    () => shards.undrain(pick(MEMBERS)),
  ])();
}

test("[SHA-2] [SHA-3] [SHA-5] no key has two owners despite kills, pauses and partitions, and all are served afterwards", async (t) => {
  const sum = await sumOverSeeds(t, { count: Infinity, ms: 2_000 }, async (seed) => {
    const seen = new Observer();
    await simulate({ seed, faultsMs: 12_000, smallerRuns: 0 }, (world) => {
      for (const name of MEMBERS)
        world.process(name, (own) => runMember(world, seen, own), { sessionTtlMs: TTL_MS });
      world.process("operator", async ({ q, calm }) => {
        const shards = q.shards("s");
        await using router = await shards.router();
        for (; !calm.aborted; await world.sleep(Math.random() * 300))
          if ((await changeAtRandom(shards, router)).ok) seen.counts.changes++;
      });
      world.process("disturber", async ({ calm }) => {
        for (; !calm.aborted; await world.sleep(Math.random() * 3_000)) {
          const fault = world.fault[pick(["pause", "partition", "crash"] as const)];
          fault(pick([...MEMBERS, "operator"]), { forMs: Math.ceil(Math.random() * 2 * TTL_MS) });
        }
      });
      world.check("safety", () => assert.deepEqual(seen.violations, []));
      world.check("every key is served again", () => seen.recovered.size === KEYS.length);
    });
    return seen.counts;
  });
  assert.ok(sum.requests > 0 && sum.changes > 0, JSON.stringify(sum));
});
