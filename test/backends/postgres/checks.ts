/** Checks for the backends that execute commands: PostgreSQL and Redis. Each needs an empty store. */
import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import type { QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Keyspace, WatchEvent } from "../../../src/contract/keyspace.ts";
import { OPEN_END } from "../../../src/contract/requests.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { randomCommand } from "../../store/keyspace/keyspace-generators.ts";
import { type Effort, rounds, SEED } from "../../support/effort.ts";
import { ReferenceModel } from "../../support/reference-model.ts";
import { until } from "../../support/until.ts";
import { startLoadGenerator } from "./load-generator.ts";

/** Watches all keys from revision 2. Returns an array that grows as events arrive. */
function eventsOf(keyspace: Keyspace, prevKv = false): readonly WatchEvent[] {
  const events: WatchEvent[] = [];
  const follow = async (): Promise<void> => {
    // Redis refuses a watch that includes rate limits. All keys of these checks come before them.
    const end = /^redis/i.test(keyspace.label) ? utf8("l") : OPEN_END;
    const everything = { key: OPEN_END, end, startRevision: 2, prevKv };
    for await (const batch of keyspace.watch(everything)) events.push(...batch.events);
  };
  follow().catch(() => {});
  return events;
}

/**
 * Removes all `revision` fields. The revisions that this backend reports inside a transaction
 * differ from etcd's, as documented.
 */
const comparable = (value: unknown): unknown =>
  JSON.parse(
    JSON.stringify(value, (name, each: unknown) =>
      name === "revision" ? undefined : typeof each === "bigint" ? `${each}` : each,
    ),
  );

/** Compares the responses to random commands, and their events, with the reference model. */
export async function checkAgainstModel(
  keyspace: Keyspace,
  seed = SEED,
  effort: Effort = { count: 600, ms: 1_000 },
): Promise<void> {
  const [model, random, events] = [new ReferenceModel(1), prng(seed), eventsOf(keyspace, true)];
  for (const _ of rounds(effort)) {
    for (let step = 0; step < 10; step++) {
      let command = randomCommand(random, model.revision);
      if (command.kind === "leaseGrant") command = { ...command, ttlMs: 3_600_000 };
      if (command.kind === "compact")
        await until(
          () => events.length >= model.events.length,
          () => "events are missing",
        );
      const expected = model.call(command);
      const got = await keyspace.call(command).catch((error: QuorateError) => error.code);
      const message = JSON.stringify(comparable({ command, got, expected }));
      if (typeof got === "string") assert.ok(!expected.ok && expected.codes.includes(got), message);
      else
        assert.deepEqual(
          [got.revision, comparable(got)],
          [model.revision, expected.ok && comparable(expected.response)],
          message,
        );
    }
  }
  await until(
    () => events.length >= model.events.length,
    () => "events are missing",
  );
  assert.deepEqual(comparable(events), comparable(model.events));
}

/** Checks that `watcher` sees every change of 64 concurrent writers, in order. */
export async function checkOrderOfEvents(
  watcher: Quorate,
  clients: readonly Quorate[],
): Promise<void> {
  const events = eventsOf(watcher.commitment.keyspace);
  const written: string[] = [];
  const committers = Array.from({ length: 64 }, async (_, at) => {
    const { keyspace } = clients[at % clients.length]?.commitment ?? assert.fail();
    for (const round of rounds({ count: 100, ms: 500 })) {
      // Make some keys too long to fit into a notification.
      const key = utf8(`${at}/${round}`.padEnd(at % 9 === 0 ? 1_000 : 0, "é"));
      written[(await keyspace.call({ kind: "put", key, value: key })).revision] = `put ${key}`;
      written[(await keyspace.call({ kind: "deleteRange", key })).revision] = `delete ${key}`;
    }
  });
  await Promise.all(committers);
  await until(
    () => events.at(-1)?.kv.modRevision === written.length - 1,
    () => "the last event is missing",
  );
  assert.deepEqual(
    events.map(({ kind, kv }) => `${kind} ${kv.key}`),
    written.slice(2),
  );
}

/**
 * Increments one counter from all `clients` until `isEnough` returns true. Returns the number of
 * increments.
 */
export async function contend(
  clients: readonly Quorate[],
  isEnough: (added: number) => boolean,
): Promise<number> {
  let added = 0;
  const adding = clients.map(async (q) => {
    for (; !isEnough(added); added++) await q.counter("n").add(1, { timeoutMs: 60_000 });
  });
  await Promise.all(adding);
  return added;
}

/** Checks that a contended counter has each increment exactly once. */
export async function checkCounter(
  clients: readonly Quorate[],
  isEnough: (added: number) => boolean,
): Promise<void> {
  const added = await contend(clients, isEnough);
  const value = await clients[0]?.counter("n").get();
  assert.equal(value, added, `the counter is ${value} after ${added} increments`);
}

/** Checks that 64 callers in 8 processes contend for a lock, a limit and a queue, each for `ms`. */
export async function checkContention(url: string, ms: number): Promise<void> {
  const generator = await startLoadGenerator(url);
  try {
    let added = 0;
    for (const load of ["lock", "limit", "queue"] as const) {
      const tallies = await generator.run({ load, ms });
      assert.deepEqual(
        tallies.flatMap(({ errors }) => errors),
        [],
      );
      added = tallies.reduce((sum, { operations }) => sum + operations, 0);
    }
    await until(
      async () => (await generator.worked()) >= added,
      () => "jobs are left",
    );
    assert.equal(await generator.worked(), added);
  } finally {
    generator.end();
  }
}

/** Repeats a try that a slow machine can spoil, until it returns true. Fails after five tries. */
export async function inFewTries(attempt: () => Promise<boolean>, message: string): Promise<void> {
  for (let tries = 0; tries < 5; tries++) if (await attempt()) return;
  assert.fail(message);
}
