/** Tests deadlines that read large values, while those change and messages are lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { FIRE_DEADLINE } from "../../../src/contract/deadline.ts";
import { procedure, procedureSet } from "../../../src/contract/procedure.ts";
import type { KeyValue } from "../../../src/contract/requests.ts";
import type { Client } from "../../support/executor/client.ts";
import { World } from "../../support/executor/world.ts";
import { ALWAYS } from "./scenes.ts";

const SIZES = [0, 100, 600, 3_000, 9_000, 9_000];
const KEYS = 6;

/** Each stored value repeats one character, so a mixture of two values differs at its ends. */
const show = ({ key, value, modRevision }: KeyValue): string =>
  [key, modRevision, value.length, value.at(0), value.at(-1)].join();

/** Deletes the first or the last two keys, and returns them. */
const take = procedure(
  FIRE_DEADLINE,
  (tx, reverse: boolean): string[] | "postponed" => {
    const kvs = tx.range("k/" as Bytes, "k0" as Bytes, { limit: 2, reverse });
    for (const { key } of kvs) tx.delete(key);
    return kvs.map(show);
  },
  String,
);

/** Returns how often a deadline was postponed. */
async function run(seed: number): Promise<number> {
  const world = new World(seed, { changesMax: seed % 2 === 0 ? 0 : 512, pacedBytesMax: 2_000 });
  const { random, store } = world;
  world.faultRates.set("lostReply", 20).set("lostRequest", 20);
  const taken: (readonly [revision: number, reverse: boolean, kvs: string[]])[] = [];
  let [postponed, running] = [0, 3];
  const write = (at: number): void => {
    const value = String.fromCharCode(store.revision % 256).repeat(random.pick(SIZES));
    store.write(`k/${at}` as Bytes, value as Bytes);
  };
  const rewrite = async (): Promise<void> => {
    for (let left = 60; left > 0; left--) {
      await sleep(world.machine.clock, random.below(8));
      write(random.below(KEYS));
    }
  };
  const poll = async ({ runner }: Client, reverse: boolean): Promise<void> => {
    while (store.kvs.size > 0) {
      const { result, revision } = await runner.run(take, reverse, { timeoutMs: 60_000 });
      if (result === "postponed") postponed++;
      else if (result.length > 0) taken.push([revision, reverse, result]);
    }
  };
  for (let at = 0; at < KEYS; at++) write(at);
  const client = (): Client => world.addClient(seed % 3 ? undefined : ALWAYS, procedureSet([take]));
  for (const work of [rewrite(), poll(client(), false), poll(client(), true)])
    void work.then(() => running--);
  await world.run(120_000, () => running === 0);
  assert.equal(running, 0, `seed ${seed}: the deadlines have not finished`);
  for (const [revision, reverse, kvs] of taken) {
    const earlier = store.history.filter((commit) => commit.revision < revision);
    const state = new Map(earlier.flatMap(({ changes }) => changes.map((c) => [c.key, c.kv])));
    const stored = [...state.keys()].sort().flatMap((key) => state.get(key) ?? []);
    assert.deepEqual(
      kvs,
      (reverse ? stored.reverse() : stored).slice(0, 2).map(show),
      `seed ${seed}`,
    );
  }
  return postponed;
}

test("[EXE-33] postponed deadlines finish, and see exactly the values before their commit", async () => {
  let postponed = 0;
  for (let seed = 1; seed <= 60; seed++) postponed += await run(seed);
  assert.ok(postponed > 60, `only ${postponed} were postponed`);
});
