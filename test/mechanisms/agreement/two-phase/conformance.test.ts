/** Conformance tests for two-phase commit. */
import assert from "node:assert/strict";
import { failing, gate, MemoryParticipant } from "./participant.ts";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

const WORK = { east: "debit", west: "credit" };
const pair = () => ({ east: new MemoryParticipant(), west: new MemoryParticipant() });

for (const variant of variants) {
  onVariant("two-phase", variant, (test) => {
    test("[TPC-1] all participants commit, and no record remains", async ({ a }) => {
      const participants = pair();
      const bank = a.twoPhase("commit", { participants });
      const results = await Promise.all([bank.run(WORK), bank.run({ west: "alone" })]);
      for (const result of results) assert.deepEqual(result.ok && result.waitingFor, []);
      assert.deepEqual(participants.east.committed, ["debit"]);
      assert.deepEqual(participants.west.committed.toSorted(), ["alone", "credit"]);
      assert.equal((await bank.explain()).oldest, undefined);
    });

    test("[TPC-2] if one participant refuses, all abort", async ({ a }) => {
      const { east, west } = pair();
      // The reply is lost, so the participant that refuses has prepared too.
      west.after = failing("prepare");
      const bank = a.twoPhase("refuse", { participants: { east, west } });
      const result = await bank.run(WORK);
      assert.equal(result.ok || result.why, "participant west refused: Error: prepare failed");
      for (const each of [east, west]) assert.deepEqual([each.held.size, each.committed], [0, []]);
      assert.equal((await bank.explain()).oldest, undefined);
    });

    test("[TPC-5] [TPC-9] another process lists and finishes a commit that a participant missed", async ({
      a,
      b,
    }) => {
      const participants = pair();
      participants.west.before = failing("commit");
      const result = await a.twoPhase("missed", { participants }).run(WORK);
      assert.ok(result.ok);
      const bank = b.twoPhase("missed", { participants });
      await assert.rejects(bank.recover(), { code: "UNAVAILABLE", outcome: "indefinite" });
      const { value: listed } = await b.twoPhase("missed").list().next();
      assert.deepEqual(
        [listed?.id, listed?.state, listed?.waitingFor, result.waitingFor],
        [result.id, "committing", ["west"], ["west"]],
      );
      participants.west.before = () => {};
      assert.deepEqual(await bank.recover(), { committed: 1, aborted: 0 });
      assert.deepEqual(participants.west.committed, ["credit"]);
      assert.equal((await bank.explain()).oldest, undefined);
    });

    test("[TPC-6] recovery aborts work that is prepared after its transaction has ended", async ({
      a,
      b,
    }) => {
      const participants = pair();
      const [late, stop] = [gate("prepare"), new AbortController()];
      participants.west.before = late.hook;
      const running = a.twoPhase("late", { participants }).run(WORK, { signal: stop.signal });
      await late.reached;
      const bank = b.twoPhase("late", { participants });
      assert.deepEqual(await bank.recover(), { committed: 0, aborted: 0 });
      stop.abort();
      await assert.rejects(running, { code: "ABORTED", outcome: "definite" });
      assert.equal((await bank.explain()).oldest, undefined);
      late.open();
      await until(
        () => participants.west.held.size === 1,
        () => "west has not prepared",
      );
      assert.deepEqual(await bank.recover(), { committed: 0, aborted: 1 });
      assert.deepEqual([participants.west.held.size, participants.west.committed], [0, []]);
    });
  });
}
