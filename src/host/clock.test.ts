/** Tests the timers of the real clocks. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { sleep } from "../base/ports/clock.ts";
import { hostClock as edgeClock } from "./clock.edge.ts";
import { hostClock } from "./clock.ts";

for (const [name, clock] of Object.entries({ Node: hostClock, "an edge runtime": edgeClock }))
  test(`[SEL-32] a timer never fires early on ${name}`, async () => {
    for (let round = 0; round < 20; round++) {
      // Node drops the fraction of a delay.
      const dueAt = clock.monotonicMs() + 1.99;
      await sleep(clock, 1.99);
      assert.ok(clock.monotonicMs() >= dueAt);
    }
  });

describe("long timers", { concurrency: true }, () => {
  /** Returns what `code` prints, in a process that has `clock`. */
  async function outputOf(code: string): Promise<string> {
    const program = `import { hostClock as clock } from "${import.meta.resolve("./clock.js")}"; ${code}`;
    const args = ["--expose-gc", "--input-type=module", "--eval", program];
    return (await promisify(execFile)(process.execPath, args, { timeout: 30_000 })).stdout.trim();
  }

  test("fire on time, each in the async context of its caller, unless they are cancelled", async () => {
    const caller = new AsyncLocalStorage<string>();
    const fired: (string | undefined)[] = [];
    const set = (name: string, delayMs: number) =>
      caller.run(name, () => hostClock.after(delayMs, () => fired.push(caller.getStore())));
    const dueAt = hostClock.monotonicMs() + 1_100;
    set("cancelled at once", 1_000)();
    set("second", 1_050);
    set("first", 1_000);
    hostClock.after(1_000, set("cancelled later", 1_020));
    await sleep(hostClock, 1_100);
    assert.ok(hostClock.monotonicMs() >= dueAt);
    assert.deepEqual(fired, ["first", "second"]);
  });

  test("keep the process alive only if they are set and not idle", async () => {
    const idle = `clock.after(60_000, () => {}, { idle: true });`;
    const cancelledTwice = `const cancel = clock.after(60_000, () => {}); cancel(); cancel();`;
    const alive = `console.log(process.getActiveResourcesInfo().includes("Timeout"));`;
    const last = `clock.after(1_000, () => console.log("fired"));`;
    assert.equal(await outputOf(idle + cancelledTwice + alive + last), "false\nfired");
  });

  test("do not retain the async context of a caller that has cancelled", async () => {
    const output = await outputOf(`
      import { AsyncLocalStorage } from "node:async_hooks";
      const caller = new AsyncLocalStorage();
      const request = caller.run({}, () => {
        clock.after(60_000, () => {})();
        return new WeakRef(caller.getStore());
      });
      setImmediate(() => {
        gc();
        console.log(request.deref());
      });`);
    assert.equal(output, "undefined");
  });

  test("fire before the program's later timers after a pause, and can cancel each other", async () => {
    const output = await outputOf(`
      const cancel = clock.after(1_020, () => console.log("cancelled"));
      clock.after(1_000, () => (console.log("expired"), cancel()));
      setTimeout(() => console.log("program"), 1_050);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100);`);
    assert.equal(output, "expired\nprogram");
  });
});
