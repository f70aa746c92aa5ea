/** What closing does to work that runs: by the program, by a signal of the process, by the end of a leadership. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { describe, test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";

const aborted = (signal: AbortSignal): Promise<unknown> =>
  signal.aborted ? Promise.resolve() : once(signal, "abort");

describe("closing", { timeout: 60_000 }, () => {
  test("[ELE-3] the next leader begins after the work of the last one has ended (one connection)", async () => {
    const q = await connect("memory:");
    const steps: string[] = [];
    const lead = async (name: string, stop: AbortController): Promise<void> => {
      const work = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
        steps.push(`${name} begins`);
        if (name === "first") stop.abort();
        await aborted(signal);
        // Whoever leads too early does so while the first one comes to its end.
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

  test("[SEL-16] closing asks callbacks to stop, and releases after they have ended (two connections)", async () => {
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
      await aborted(held.signal);
      assert.match(String(held.signal.reason), /SHUTDOWN.*lock a.*being closed/);
      whileWorking = await isFree();
    });
    await works;
    assert.equal(whileWorking, false);
    assert.equal(await isFree(), true);
  });

  test("[SEL-16] closing does not wait for ever for a callback (virtual time)", async () => {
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

  for (const [who, ending] of [
    ["leaves", [null, "SIGTERM"]],
    ["handles", [0, null]],
  ] as const)
    test(`[API-12] closeOn waits for callbacks; a program that ${who} the signal ends by ${ending[1] ?? "itself"} (process)`, async () => {
      const child = fork(join(import.meta.dirname, "closing-program.js"), [who]);
      const said: unknown[] = [];
      child.on("message", (message) => {
        said.push(message);
        if (message === "works") child.kill("SIGTERM");
      });
      assert.deepEqual(await once(child, "exit"), ending);
      assert.deepEqual(said, ["works", "has ended its work"]);
    });
});
