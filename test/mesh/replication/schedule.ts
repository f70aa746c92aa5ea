/**
 * Random schedules of writes and faults on whole members. In the end all members are equal, and have
 * every change that a survivor had. A change that only killed members had may be lost.
 */
import assert from "node:assert/strict";
import { presence, replicated, type Mesh, type Tracked } from "quorate/mesh";
import { virtualNetwork } from "quorate/testing";
import { prng } from "../../../src/base/prng.ts";
import { replicationOf } from "../../../src/mesh/replication.ts";
import { becomes } from "./members.ts";

const HOSTS = ["a", "b", "c"];

/** One start of a member, with what it has done. */
function lifeOf(m: Mesh) {
  const objects = {
    count: replicated.pnCounter(m, "count"),
    set: replicated.orSet<number>(m, "set"),
    map: replicated.orMap(m, "map", "pnCounter"),
    last: replicated.lwwRegister(m, "last"),
    all: replicated.mvRegister(m, "all"),
    list: replicated.fugueSequence<number>(m, "list"),
  };
  const room = presence(m, "room");
  const watched = new Set<string>();
  void (async () => {
    for await (const { joins, leaves } of room.watch()) {
      for (const { id } of leaves) assert.ok(watched.delete(id));
      for (const { id } of joins) watched.add(id);
    }
  })();
  const done = { added: [] as number[], deleted: [] as number[], count: 0 };
  return { m, objects, room, watched, tracked: [] as Tracked[], ...done };
}
type Life = ReturnType<typeof lifeOf>;

export async function runSchedule(seed: number): Promise<void> {
  const random = prng(seed);
  const network = virtualNetwork({ seed });
  const start = async (host: string) => lifeOf(await network.start("web", host));
  const lives: Life[] = [];
  for (const host of HOSTS) lives.push(await start(host));
  const killed: Life[] = [];
  network.set({
    loss: random.below(3) / 10,
    duplicates: 0.1,
    delayMs: (draw) => 200 * draw() ** 3,
  });

  let next = 0;
  const write = (life: Life): void => {
    const { count, set, map, last, all, list } = life.objects;
    const add = (): void => void (set.add(++next), life.added.push(next));
    const remove = (element: number): void =>
      void (set.delete(element), life.deleted.push(element));
    random.pick<() => unknown>([
      () => (count.increment(), life.count++),
      add,
      // Enough for the set to be repaired by summaries.
      () => Array.from({ length: 40 }, add),
      () => set.size > 0 && remove(random.pick(set.value)),
      () => map.at(`k${random.below(3)}`).decrement(),
      () => map.delete(`k${random.below(3)}`),
      () => (last.set(++next), all.set(next)),
      () => list.insert(random.below(list.length + 1), [++next]),
      () => list.length > 0 && list.delete(random.below(list.length)),
      () => life.tracked.push(life.room.track(`user ${random.below(2)}`)),
      () => life.tracked.pop()?.untrack(),
    ])();
  };

  for (let step = 0; step < 5; step++) {
    const at = random.below(HOSTS.length);
    const host = HOSTS[at] as string;
    await random.pick<() => unknown>([
      () => network.partition([host], HOSTS.toSpliced(at, 1)),
      () => network.cut(host, random.pick(HOSTS.toSpliced(at, 1))),
      () => network.heal(),
      () => network.pause(host, random.below(3_000)),
      async () => {
        network.kill(host);
        killed.push(...lives.splice(at, 1, await start(host)));
      },
    ])();
    for (let writes = random.below(8); writes > 0; writes--) write(random.pick(lives));
    await network.clock.advance(random.pick([0, 30, 30, 500, 2_500, 9_000]));
  }

  // What a living member has now must survive, unless somebody has deleted it.
  const everybody = [...lives, ...killed];
  const mayBeDeleted = new Set(everybody.flatMap(({ deleted }) => deleted));
  const kept = lives
    .flatMap(({ objects }) => objects.set.value)
    .filter((each) => !mayBeDeleted.has(each));
  const leastCount = Math.max(...lives.map(({ objects }) => objects.count.value), total(lives));
  network.heal();
  network.set({ loss: 0 });

  const ids = lives.flatMap(({ tracked }) => tracked.map(({ id }) => id)).toSorted();
  const valuesOf = ({ objects }: Life) =>
    JSON.stringify(Object.values(objects).map(({ value }) => value));
  const state = () => ({
    views: lives.map(({ m }) => m.view().members.length),
    values: new Set(lives.map(valuesOf)).size,
    // Two counters can have the same value while each still lacks an increment.
    digests: new Set(lives.map(({ m }) => replicationOf("test", m).objects.tree.summary("").digest))
      .size,
    listed: lives.map(({ room }) =>
      [...room.list().values()]
        .flat()
        .map(({ id }) => id)
        .toSorted(),
    ),
    watched: lives.map(({ watched }) => [...watched].toSorted()),
  });
  const everywhere = lives.map(() => ids);
  await becomes(network, state, {
    views: [3, 3, 3],
    values: 1,
    digests: 1,
    listed: everywhere,
    watched: everywhere,
  });

  const { set, count } = (lives[0] as Life).objects;
  const [present, added] = [new Set(set.value), new Set(everybody.flatMap((life) => life.added))];
  assert.deepEqual(
    kept.filter((each) => !present.has(each)),
    [],
    "lost",
  );
  assert.deepEqual(
    lives.flatMap(({ deleted }) => deleted).filter((each) => present.has(each)),
    [],
    "back",
  );
  assert.deepEqual(
    [...present].filter((each) => !added.has(each)),
    [],
    "invented",
  );
  assert.ok(count.value >= leastCount && count.value <= total(everybody), `count ${count.value}`);
}

function total(lives: readonly Life[]): number {
  return lives.reduce((sum, { count }) => sum + count, 0);
}
