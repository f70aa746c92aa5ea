/** A process that is paused past its lease: by SIGSTOP, a debugger, a laptop that sleeps. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

/** Long enough that a busy machine does not end the lease before the pause does. */
const TTL_MS = 1_500;

test(
  "[SEL-24] a paused holder sees its signal aborted at the first look, in each form of holding (SIGSTOP)",
  { timeout: 180_000 },
  async (t) => {
    const isAborted = async (form: string, triesLeft = 8): Promise<unknown> => {
      const child = fork(join(import.meta.dirname, "paused-holder.js"), [form, String(TTL_MS)]);
      t.after(() => child.kill("SIGKILL"));
      await once(child, "message");
      // Right after its message the child is still running code.
      await sleep(50);
      child.kill("SIGSTOP");
      // The pause itself is what is tested: it has to outlast the lease.
      await sleep(1.2 * TTL_MS);
      const looked = once(child, "message");
      child.kill("SIGCONT");
      const [aborted]: unknown[] = await looked;
      child.kill("SIGKILL");
      // SIGSTOP may hit running code. Then a combined signal is a turn late; otherwise it must not be.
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
