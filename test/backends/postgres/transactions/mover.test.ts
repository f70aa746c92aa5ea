/** Tests the pauses of a mover in virtual time, without PostgreSQL. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Mover } from "../../../../src/backends/postgres/transactions/mover.ts";
import { fail } from "../../../../src/base/errors.ts";
import { sleep } from "../../../../src/base/ports/clock.ts";
import { procedureSet } from "../../../../src/contract/procedure.ts";
import { VirtualServers } from "../../../server/virtual-servers.ts";

const status = () => ({ epoch: 0 });

for (const [attemptMs, pauseMs] of [
  [10, 500],
  [200, 2_000],
  [3_000, 5_000],
] as const)
  test(`[UTX-25] a mover that loses after ${attemptMs} ms pauses for ${pauseMs} ms`, async () => {
    const { clock: time, machine } = new VirtualServers(0);
    const { clock, random: entropy } = machine;
    const startMs = clock.monotonicMs();
    const readsMs: number[] = [];
    const query = () => {
      readsMs.push(clock.monotonicMs() - startMs);
      return Promise.resolve([{ id: "1", procedure: "test/put@1", call: "{}" }]);
    };
    const run = async (): Promise<never> => {
      await sleep(clock, attemptMs);
      throw fail("KEY_NOT_FOUND", { object: "row 1", what: "is gone", remedy: "Read again." });
    };
    const options = { clock, entropy, procedures: procedureSet([]) };
    const mover = new Mover({ label: "x", schema: "x", query, run, status }, options);
    void mover.run(new AbortController().signal, () => {});
    const periodMs = attemptMs + pauseMs;
    await time.advance(2.5 * periodMs);
    assert.deepEqual(readsMs, [0, periodMs, 2 * periodMs]);
  });

test("[UTX-26] slow commits get fewer rows, fast ones more, and the rows keep their order", async () => {
  const { clock: time, machine } = new VirtualServers(0);
  const { clock, random: entropy } = machine;
  const all = Array.from({ length: 384 }, (_, at) => ({ id: `${at}`, procedure: "a", call: "{}" }));
  const commits: { id: string }[][] = [];
  const query = () => Promise.resolve(all.slice(commits.flat().length).slice(0, 96));
  const run = async (_procedure: unknown, rows: unknown): Promise<never> => {
    commits.push(rows as { id: string }[]);
    return (await sleep(clock, commits.length <= 4 ? 600 : 10)) as never;
  };
  const options = { clock, entropy, procedures: procedureSet([]) };
  const mover = new Mover({ label: "x", schema: "x", query, run, status }, options);
  void mover.run(new AbortController().signal, () => {});
  await time.advance(3_000);
  assert.deepEqual(
    commits.map(({ length }) => length),
    [96, 48, 24, 16, 8, 32, 48, 16, 80, 16],
  );
  assert.deepEqual(
    commits.flat().map(({ id }) => id),
    all.map(({ id }) => id),
  );
});
