/** Tests a holder that is paused past its lease, as by SIGSTOP, a debugger or a sleeping laptop. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { on } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

/** Long enough that the lease does not expire before the pause, even on a busy machine. */
const TTL_MS = 1_500;

test(
  "[SEL-24] a holder paused by SIGSTOP sees its signal aborted as soon as it resumes",
  { timeout: 180_000 },
  async (t) => {
    const isAborted = async (form: string, triesLeft = 8): Promise<unknown> => {
      const child = fork(join(import.meta.dirname, "paused-holder.js"), [form, String(TTL_MS)]);
      t.after(() => child.kill("SIGKILL"));
      // A stall of the machine also pauses the child, so its report can come at any time.
      const messages = on(child, "message");
      await messages.next();
      // Let the child become idle after it has sent its message.
      await sleep(50);
      child.kill("SIGSTOP");
      // The pause must outlast the lease.
      await sleep(1.2 * TTL_MS);
      child.kill("SIGCONT");
      const [aborted]: unknown[] = (await messages.next()).value ?? [];
      child.kill("SIGKILL");
      // If SIGSTOP interrupts running code, an abort signal derived from the lock's signal aborts
      // one event-loop turn late. Retry in that case.
      const wasRunning = form === "combined" && aborted === "a turn later";
      return wasRunning && triesLeft > 0 ? await isAborted(form, triesLeft - 1) : aborted;
    };
    const forms = ["acquire", "combined", "run", "tryRun", "lead"];
    const found = await Promise.all(forms.map(async (form) => [form, await isAborted(form)]));
    assert.deepEqual(
      found,
      forms.map((form) => [form, true]),
    );
  },
);
