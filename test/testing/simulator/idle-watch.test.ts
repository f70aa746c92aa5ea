/**
 * Tests watches on a range that stays idle for longer than history is kept, while other keys
 * change.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { simulate, virtual } from "../../../src/testing/index.ts";

const MINUTE_MS = 60_000;

function put(keyspace: Keyspace, key: string): Promise<unknown> {
  return keyspace.call({ kind: "put", key: utf8(key), value: utf8("") }, { timeoutMs: 20_000 });
}

/** Writes an unwatched key twice a minute. */
async function writeFor(
  keyspace: Keyspace,
  minutes: number,
  sleep: (ms: number) => Promise<unknown>,
): Promise<void> {
  for (let at = 0; at < 2 * minutes; at++) {
    await put(keyspace, "elsewhere");
    await sleep(MINUTE_MS / 2);
  }
}

test("[WATCH-12] an idle watch with progress notifications gets the current revision within two minutes (memory:)", async () => {
  await using world = await virtual();
  const { keyspace } = world.q.commitment;
  const revisions: number[] = [];
  const read = async (progress: boolean): Promise<void> => {
    for await (const { revision, events } of keyspace.watch({ key: utf8("quiet"), progress })) {
      assert.deepEqual([events, progress], [[], true]);
      revisions.push(revision);
    }
  };
  const reading = [read(true), read(false)];
  await writeFor(keyspace, 4, (ms) => world.clock.advance(ms));
  const last = await keyspace.call({ kind: "range", key: utf8("elsewhere") });
  await world.clock.advance(2 * MINUTE_MS);
  assert.ok(revisions.length >= 3 && revisions.length <= 6, revisions.join());
  assert.equal(revisions.at(-1), last.revision);
  await world.q.close();
  await Promise.allSettled(reading);
});

test("[REM-2] an idle watch resumes after a restart even if its start revision was compacted (quorate://)", async () => {
  let received = 0;
  await simulate({ seed: 1, servers: 1, faults: [], faultsMs: 30 * MINUTE_MS }, async (world) => {
    const client = world.process("client", async ({ q }) => {
      const { keyspace } = q.commitment;
      const watch = keyspace.watch({ key: utf8("quiet") });
      const first = await watch.ready;
      const reading = (async (): Promise<void> => {
        for await (const { events } of watch) if ((received += events.length) > 0) return;
      })();
      await writeFor(keyspace, 15, (ms) => world.sleep(ms));
      const { compactRevision } = await keyspace.call({ kind: "status" });
      assert.ok(compactRevision > first, "the start revision must be compacted");
      world.fault.crash("server", { forMs: 1_000 });
      await world.sleep(5_000);
      await put(keyspace, "quiet");
      await reading;
    });
    await client.done;
  });
  assert.equal(received, 1);
});
