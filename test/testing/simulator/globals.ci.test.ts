/** Tests that simulated code gets simulated globals while other code keeps the real ones. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { createHash, randomBytes, randomFillSync, randomInt, randomUUID } from "node:crypto";
import { describe, test } from "node:test";
import * as timers from "node:timers";
import * as waits from "node:timers/promises";
import { promisify } from "node:util";
import { simulate, type Incarnation } from "../../../src/testing/index.ts";

/** Runs `program` as the only process in a simulation without faults. */
async function runSimulated(program: (life: Incarnation) => unknown, seed = 1): Promise<void> {
  await simulate({ seed, faults: [], faultsMs: 86_400_000 }, (world) => {
    world.process("a", program);
  });
}

describe("globals of simulated code", { timeout: 240_000 }, () => {
  test("[SIM-GLOB-1] clocks and timers use virtual time", async () => {
    await runSimulated(async () => {
      const from = { date: Date.now(), now: performance.now(), hr: process.hrtime.bigint() };
      assert.match(new Date().toISOString(), /^2026-01-01T00:00:/);
      assert.ok(new Date() instanceof Date);
      assert.equal(new Date(5).getTime(), 5);
      await new Promise((resolve) => setTimeout(resolve, 3_600_000));
      assert.equal(Math.round(performance.now() - from.now), 3_600_000);
      assert.ok(Math.abs(Date.now() - from.date - 3_600_000) <= 1);
      assert.ok(process.hrtime.bigint() - from.hr >= 3_599_999_000_000n);
      assert.ok(process.hrtime()[0] >= 3_600);
      const { Now } = Reflect.get(globalThis, "Temporal") as {
        readonly Now: Record<
          "instant" | "plainDateTimeISO",
          (zone?: string) => { toString(): string }
        >;
      };
      for (const now of [Now.instant(), Now.plainDateTimeISO("UTC")])
        assert.match(now.toString(), /^2026-01-01T01:00:/);
    });
  });

  test("[SIM-GLOB-2] callback and promise timers fire in order and can be cancelled", async () => {
    await runSimulated(async () => {
      const seen: string[] = [];
      const cancelled = setTimeout(() => seen.push("never"), 5);
      clearTimeout(cancelled);
      const byNumber = setTimeout(() => seen.push("never"), 5);
      clearTimeout(Number(byNumber));
      const immediate = setImmediate(() => seen.push("never"));
      clearImmediate(immediate);
      timers.setTimeout((label: string) => seen.push(label), 30, "thirty");
      setImmediate(() => seen.push("immediate"));
      const beat = setInterval(() => seen.push("beat"), 20);
      await waits.setTimeout(50);
      clearInterval(beat);
      assert.deepEqual(seen, ["immediate", "beat", "thirty", "beat"]);
      assert.equal(await waits.setTimeout(5, "value"), "value");
      assert.equal(await promisify(setTimeout)(5, "promised"), "promised");
      let beats = 0;
      for await (const _ of waits.setInterval(1_000)) if (++beats === 3) break;
      await waits.scheduler.wait(10);
      await waits.setImmediate();
      const late = AbortSignal.timeout(1_000);
      await assert.rejects(waits.setTimeout(5_000, undefined, { signal: late }), {
        name: "AbortError",
      });
      assert.equal((late.reason as Error).name, "TimeoutError");
    });
  });

  test("[SIM-GLOB-3] the seed determines Math.random and the random functions of crypto", async () => {
    const draw = async (seed: number): Promise<string> => {
      const drawn: unknown[] = [];
      await runSimulated(() => {
        drawn.push(Math.random(), randomUUID(), crypto.randomUUID(), randomInt(1_000_000));
        drawn.push(randomBytes(8).toString("hex"), [...crypto.getRandomValues(new Uint8Array(4))]);
      }, seed);
      assert.match(
        String(drawn[1]),
        /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/,
      );
      return createHash("sha256").update(JSON.stringify(drawn)).digest("hex");
    };
    assert.equal(await draw(5), await draw(5));
    assert.notEqual(await draw(5), await draw(6));
  });

  test("[SIM-GLOB-3] randomFillSync fills only the requested elements", () =>
    runSimulated(() => {
      const filled = (words: Uint32Array): number[] => [...words].map(Math.sign);
      assert.deepEqual(filled(randomFillSync(new Uint32Array(4), 1, 2)), [0, 1, 1, 0]);
      assert.deepEqual(filled(randomFillSync(new Uint32Array(4).subarray(1), 1)), [0, 1, 1]);
      const words = new Uint32Array(3);
      randomFillSync(words.buffer as never, 4, 4);
      assert.deepEqual(filled(words), [0, 1, 0]);
      assert.throws(() => randomFillSync(words, 2, 2), { code: "ERR_OUT_OF_RANGE" });
    }));

  test("[SIM-GLOB-3] randomInt passes its result to a callback", () =>
    runSimulated(async () => {
      const drawn: number[] = [];
      randomInt(1, (_, value) => drawn.push(value));
      randomInt(7, 8, (_, value) => drawn.push(value));
      assert.equal(drawn.length, 0);
      await waits.setTimeout(5);
      assert.deepEqual(drawn, [0, 7]);
    }));

  test("[SIM-GLOB-4] code outside a simulation uses real time, and the globals are restored afterwards", async () => {
    const globals = (): readonly unknown[] => [
      setTimeout,
      Date,
      Math.random,
      Reflect.get(performance, "now"),
      process.hrtime,
      randomUUID,
    ];
    const before = globals();
    const realNow = Date.now;
    let beats = 0;
    const beside = setInterval(() => {
      beats++;
      assert.ok(Math.abs(Date.now() - realNow()) < 60_000, "Date must use the real clock here");
    }, 1);
    const work = runSimulated(async () => {
      for (let at = 0; at < 2_000; at++) await waits.setTimeout(1_000);
    });
    await work;
    clearInterval(beside);
    assert.ok(beats > 0);
    assert.deepEqual(globals(), before);
  });

  test("[SIM-GLOB-1] the constructor of a date is Date, during and after a simulation", async () => {
    await runSimulated(() => assert.ok(new Date().constructor === Date));
    assert.ok(new Date().constructor === Date);
  });

  test("[SIM-GLOB-2] a timer keeps the AsyncLocalStorage of its caller", async () => {
    const tenant = new AsyncLocalStorage<string>();
    const later = (): Promise<unknown> =>
      new Promise((resolve) => setTimeout(() => resolve(tenant.getStore()), 1));
    await runSimulated(async () => assert.equal(await tenant.run("acme", later), "acme"));
  });
});
