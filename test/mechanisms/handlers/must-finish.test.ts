/** Tests in virtual time that work which must finish outlasts an outage of its receiver. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { define, JobError, type SagaOptions, steps, type Steps } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";

const OUTAGE_MS = 600_000;
const decline = (): never => {
  throw new JobError("declined", { retry: false });
};

/** Each saga calls `send` in the step named `it`, and ends in the given state if that succeeds. */
const SAGAS: Record<
  string,
  [string, (list: Steps<unknown>, send: () => unknown) => Steps<unknown>]
> = {
  "a compensation": [
    "compensated",
    (list, send) =>
      list.step("it", { run: () => {}, compensate: send }).step("last", { run: decline }),
  ],
  "the pivot": ["done", (list, send) => list.pivot("it", { run: send })],
  "a step after the pivot": [
    "done",
    (list, send) => list.pivot("pivot", { run: () => {} }).step("it", { run: send }),
  ],
  "an item after the pivot": [
    "done",
    (list, send) =>
      list.pivot("pivot", { run: () => {} }).each("it", { items: () => [1], run: send }),
  ],
  "the compensation of an item": [
    "compensated",
    (list, send) =>
      list
        .each("it", { items: () => [1], run: () => {}, compensate: send })
        .step("last", { run: decline }),
  ],
};

for (const [name, [end, build]] of Object.entries(SAGAS))
  describe(name, () => {
    /** Returns a run whose receiver has been down for ten minutes. */
    async function stuck(options: SagaOptions<unknown> = {}) {
      const world = await virtual();
      const { clock, q } = world;
      const receiver = { isUp: false, slowMs: 0, calls: 0, running: 0, finals: 0 };
      const send = async (): Promise<void> => {
        receiver.calls++;
        assert.equal(receiver.running++, 0);
        await clock.sleep(receiver.slowMs);
        receiver.running--;
        if (!receiver.isUp) throw new Error("down");
      };
      const definition = define.saga("s", options);
      const runs = q.saga(definition);
      runs.work(build(steps(definition), send), {
        onError: (error, _step, { isFinal }) =>
          void (isFinal && String(error).includes("down") && receiver.finals++),
      });
      await runs.start(null, { id: "r" });
      await clock.advance(OUTAGE_MS);
      const stateAfter = async (ms: number) => (
        await clock.advance(ms),
        (await runs.get("r"))?.state
      );
      assert.equal(await stateAfter(0), "needs-attention");
      return { clock, runs, receiver, stateAfter, [Symbol.asyncDispose]: () => world.close() };
    }

    test("[SAG-70] needs attention once, and finishes when its receiver is back", async () => {
      await using run = await stuck();
      assert.match((await run.runs.explain()).trouble ?? "", /down/);
      run.receiver.isUp = true;
      assert.equal(await run.stateAfter(61_000), end);
      assert.equal(run.receiver.finals, 1);
      assert.equal((await run.runs.explain()).trouble, undefined);
    });

    test("[WRK-33] is not repeated if it succeeds after its timeout", async () => {
      await using run = await stuck();
      Object.assign(run.receiver, { isUp: true, slowMs: 40_000, calls: 0 });
      assert.equal(await run.stateAfter(OUTAGE_MS), end);
      assert.equal(run.receiver.calls, 1);
    });

    if (name === "the pivot")
      test("[SAG-70] is not compensated during a retry that succeeds", async () => {
        await using run = await stuck();
        const { clock, runs, receiver } = run;
        Object.assign(receiver, { isUp: true, slowMs: 10_000 });
        while (receiver.running === 0) await clock.advance(100);
        assert.equal((await clock.runUntil(runs.compensate("r"))).ok, false);
        assert.equal(await run.stateAfter(10_000), "done");
      });

    test("[SAG-70] ends after the attempts that the definition states", async () => {
      await using run = await stuck({ retry: { attempts: 5 } });
      run.receiver.isUp = true;
      assert.equal(await run.stateAfter(OUTAGE_MS), "needs-attention");
      assert.equal(run.receiver.calls, 5);
    });

    test("[SAG-70] an operator's retry runs it at once", async () => {
      await using run = await stuck();
      run.receiver.isUp = true;
      assert.ok((await run.runs.retry("r")).ok);
      assert.equal(await run.stateAfter(100), end);
    });

    for (const isInAttempt of [false, true])
      for (const decision of ["skip", "delete"] as const)
        test(`[SAG-70] ${decision} ends the retries${isInAttempt ? ", also during one" : ""}`, async () => {
          await using run = await stuck();
          const { clock, runs, receiver } = run;
          receiver.slowMs = isInAttempt ? 1_000 : 0;
          while (isInAttempt && receiver.running === 0) await clock.advance(100);
          const decided = decision === "skip" ? runs.skip("r", "it") : runs.delete("r");
          assert.ok((await clock.runUntil<{ ok: boolean }>(decided)).ok);
          const { calls } = receiver;
          assert.equal(await run.stateAfter(OUTAGE_MS), decision === "skip" ? end : undefined);
          assert.equal(receiver.calls, calls);
        });
  });

for (const attempts of [undefined, 5])
  test(`[CON-10] a partition ${attempts ? "stays stopped after its attempts" : "goes on by itself after an outage"}`, async () => {
    await using world = await virtual();
    const { clock, q } = world;
    const refunds = q.topic<number>("refunds", { retry: { attempts } });
    const made: number[] = [];
    let finals = 0;
    refunds.work(
      ({ payload }) => {
        if (clock.elapsedMs < OUTAGE_MS) throw new Error("down");
        made.push(payload);
      },
      { group: "bank", onError: (_error, _event, { isFinal }) => void (isFinal && finals++) },
    );
    for (const payload of [1, 2, 3]) await refunds.publish(payload);
    await clock.advance(OUTAGE_MS - 1);
    assert.match((await refunds.explain()).trouble ?? "", /has stopped at event 0/);
    await clock.advance(61_000);
    assert.deepEqual([made, finals], [attempts ? [] : [1, 2, 3], 1]);
  });
