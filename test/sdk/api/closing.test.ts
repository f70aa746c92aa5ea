/** Tests how `close()`, process signals and the end of leadership affect running callbacks. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { describe, test } from "node:test";
import { waitForAbort } from "../../support/shorthands.ts";
import { connect } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";

describe("closing", { timeout: 60_000 }, () => {
  test("[ELE-3] the next leader starts only after the previous leader's callback has returned", async () => {
    const q = await connect("memory:");
    const steps: string[] = [];
    const lead = async (name: string, stop: AbortController): Promise<void> => {
      const work = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
        steps.push(`${name} begins`);
        if (name === "first") stop.abort();
        await waitForAbort(signal);
        // Delay the return, so that a second leader has the chance to start too early.
        for (let n = 0; n < 20; n++) await q.election("e").leader();
        steps.push(`${name} ends`);
      };
      await q.election("e").lead(work, { signal: stop.signal });
    };
    const second = new AbortController();
    const first = lead("first", new AbortController());
    const next = lead("second", second);
    await first;
    second.abort();
    await next;
    assert.deepEqual(steps.slice(0, 2), ["first begins", "first ends"]);
    await q.close();
  });

  test("[SEL-16] close() aborts running callbacks and releases their locks only after they return", async () => {
    const world = await virtual();
    const other = world.q;
    const { q } = await world.another("worker");
    const isFree = async (): Promise<boolean> => {
      await using held = await other.lock("a").tryAcquire();
      return held.ok;
    };
    let whileWorking: boolean | undefined;
    const works = q.lock("a").run(async (held) => {
      void q.close();
      await waitForAbort(held.signal);
      assert.match(String(held.signal.reason), /SHUTDOWN.*lock a.*being closed/);
      whileWorking = await isFree();
    });
    await works;
    assert.equal(whileWorking, false);
    assert.equal(await isFree(), true);
  });

  test("[SEL-16] close() stops waiting for a stuck callback after 25 seconds", async () => {
    const world = await virtual();
    const { q, clock } = world;
    const { q: stuck } = await world.another("stuck");
    const begun = new Promise<void>((resolve) => {
      void stuck.lock("a").run(() => {
        resolve();
        return new Promise(() => {});
      });
    });
    await begun;
    const closed = stuck.close();
    await clock.advance(20_000);
    assert.equal((await q.lock("a").tryAcquire()).ok, false);
    await clock.advance(5_000);
    await closed;
    assert.equal((await q.lock("a").tryAcquire()).ok, true);
  });

  for (const [mode, ending] of [
    ["leaves", [null, "SIGTERM"]],
    ["handles", [0, null]],
  ] as const)
    test(`[API-12] closeOn waits for callbacks, then the process ends by ${ending[1] ?? "itself"} (mode: ${mode})`, async () => {
      const child = fork(join(import.meta.dirname, "closing-program.js"), [mode]);
      const messages: unknown[] = [];
      child.on("message", (message) => {
        messages.push(message);
        if (message === "works") child.kill("SIGTERM");
        if (message === "works" && mode === "leaves") child.kill("SIGUSR2");
      });
      assert.deepEqual(await once(child, "exit"), ending);
      assert.deepEqual(messages, ["works", "has ended its work"]);
    });
});
