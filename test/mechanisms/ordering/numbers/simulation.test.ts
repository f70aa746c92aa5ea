/** Simulates sequences and Snowflake ids under kills, pauses, partitions and jumps of clocks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../../../src/base/errors.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { sumOverSeeds } from "../../sum-over-seeds.ts";
import { FLAKES, Ledger } from "./ledger.ts";

const NAMES = ["p", "q", "r", "s"];

function scenario(world: World, ledger: Ledger, sum: { lostReplies: number }): void {
  const [keys, finished] = [new Set<string>(), new Set<string>()];
  for (const name of NAMES)
    world.process(name, async ({ q, calm }) => {
      const repeat = async (
        call: (options: { timeoutMs: number }) => Promise<void>,
      ): Promise<void> => {
        for (; !calm.aborted; await world.sleep(Math.random() * 300))
          await call({ timeoutMs: Math.random() < 0.3 ? 1 + Math.random() * 20 : 3_000 }).catch(
            (error: unknown) => assert.ok(QuorateError.is(error), error as Error),
          );
      };
      await Promise.all([
        repeat(async (call) => {
          // Half of the calls repeat a recent key.
          const key = `${Math.max(0, keys.size - Math.floor(Math.random() * 2))}`;
          keys.add(key);
          ledger.noteIssued(key, (await q.sequence("invoices").next(key, call)).number);
        }),
        repeat(async (call) =>
          ledger.noteBlockNumber(await q.blockSequence("b", { blockSize: 3 }).next(call)),
        ),
        repeat(async (call) => ledger.noteId(await q.snowflake("f", FLAKES).next(call))),
      ]);
      finished.add(name);
    });
  disturb(world, NAMES);
  world.process("auditor", async ({ q }) => {
    while (finished.size < NAMES.length) await world.sleep(500);
    sum.lostReplies += (await ledger.verify(q, keys)).lostReplies;
  });
}

test("[GAPLESS-1] [GAPLESS-2] [BLOCK-1] [FLAKE-1] a sequence has no gap, and no number or id repeats, despite faults", async (t) => {
  const sum = await sumOverSeeds(t, { count: Infinity, ms: 400 }, async (seed) => {
    const [ledger, audit] = [new Ledger(), { lostReplies: 0 }];
    await simulate({ seed, faultsMs: 5_000, smallerRuns: 0 }, (world) =>
      scenario(world, ledger, audit),
    );
    const { told, blockNumbers, ids } = ledger;
    return { ...audit, issued: told.size, blockNumbers: blockNumbers.size, ids: ids.size };
  });
  assert.ok(sum.issued > 0);
});
