/** Stops each party of a hand-over in each of its phases. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import type { ShardsHandle } from "../../../../src/sdk/index.ts";
import { type Node, Service, TTL_MS } from "./fixture.ts";

/** The old owner is paused for 50 ms and the others for 250 ms. Releasing and loading take 100 ms. */
const PHASES = [
  { name: "the request is on its way", atMs: undefined, state: "serving" },
  { name: "the old owner has not heard of it", atMs: 25, state: "serving" },
  { name: "the old owner releases", atMs: 100, state: "releasing" },
  { name: "the shard has no owner", atMs: 200, state: "unowned" },
  { name: "the new owner loads", atMs: 300, state: "loading" },
  { name: "the new owner serves", atMs: 400, state: "serving" },
] as const;

/** Each member has one shard, and a has the first. Each change takes the key `c` away from a's callback. */
export const CHANGES: Readonly<Record<string, (shards: ShardsHandle, a: Node) => unknown>> = {
  move: (shards) => shards.move(1, { to: "b" }),
  split: (shards) => shards.split(1, { boundary: "b" }),
  merge: (shards) => shards.merge(1, 2),
  drain: (shards) => shards.drain("a"),
  shutdown: (_, a) => a.stop(),
};
const KEYS = ["a", "c", "i", "z"];

async function stopOne(
  change: string,
  victim: "old" | "new" | "asker",
  { atMs, state }: (typeof PHASES)[number],
  how: "kill" | "pause",
): Promise<void> {
  await using service = await Service.open({ by: "key", boundaries: ["h", "p"] });
  const { world, shards } = service;
  const nodes = new Map<string, Node>();
  for (const address of ["a", "b", "c"]) nodes.set(address, await service.start(address));
  assert.equal((await service.owners())[0], "a");
  const [asker, a] = [await world.another("operator"), must(nodes.get("a"), "a")];
  service.loadMs = service.releaseMs = 100;
  for (const node of nodes.values()) node.pause(node === a ? 50 : 250);
  const asked = Promise.resolve(CHANGES[change]?.(asker.q.shards("s"), a));
  asked.catch(() => {});
  if (atMs !== undefined) await world.clock.advance(atMs);
  const shard = must(await shards.locate("c"), "the shard");
  if (change === "move" && atMs !== undefined) assert.equal(shard.state, state);
  const next = shard.movingTo ?? (shard.address === "a" ? "b" : (shard.address ?? ""));
  const stopped = { old: a, new: must(nodes.get(next), next), asker }[victim];
  if (how === "kill") stopped.kill();
  else stopped.pause(2 * TTL_MS);

  await world.clock.advance(TTL_MS + 1_000);
  const assertOneOwner = async (asked: readonly Node[]): Promise<void> => {
    for (const key of KEYS) {
      const { state, address = "", epoch = 0 } = must(await shards.locate(key), key);
      assert.equal(state, "serving", key);
      const accepting = asked.filter(({ owner }) => owner.check({ key, epoch }).ok);
      assert.ok(accepting.length === 1 && accepting[0] === nodes.get(address), key);
    }
  };
  await assertOneOwner([...nodes.values()].filter((node) => node !== stopped));
  await world.clock.advance(2 * TTL_MS);
  await assertOneOwner([...nodes.values()]);
  for (const key of KEYS) {
    const tokens = service.tenuresOf(key).map(({ owned }) => owned.token);
    assert.deepEqual(
      tokens,
      [...new Set(tokens)].toSorted((x, y) => x - y),
      key,
    );
  }
}

/** Declares a test that stops each of the three parties in each phase of `change`. */
export function testHandOver(change: string, how: "kill" | "pause"): void {
  test(`[SHA-6] every key has one owner within the TTL and 1 s after a ${how} in any phase of a ${change}`, async () => {
    for (const victim of ["old", "new", "asker"] as const)
      for (const phase of PHASES)
        await stopOne(change, victim, phase, how).catch((cause: unknown) => {
          throw new Error(`the ${victim} process, while ${phase.name}`, { cause });
        });
  });
}
