/**
 * A process that holds a lock or leads, and says whether its signal was aborted at the first look after a pause:
 * `paused-holder.js FORM TTL_MS`. Its parent pauses it when it has said `held`.
 */
import { connect } from "../../../../src/sdk/index.ts";

const [form = "", ttl] = process.argv.slice(2);
const ttlMs = Number(ttl);
const q = await connect("memory:", { sessionTtlMs: ttlMs });
const never = new AbortController().signal;

/** Looks at `signal` from a timer, for the first time when the process has been paused for longer than the lease. */
function lookAfterPause({ signal }: { readonly signal: AbortSignal }): Promise<void> {
  let last = performance.now();
  // Not before `last` is known: the pause begins as soon as this is sent.
  process.send?.("held");
  return new Promise((resolve) => {
    const timer = setInterval(() => {
      const now = performance.now();
      const paused = now - last > ttlMs;
      last = now;
      if (!paused) return;
      clearInterval(timer);
      if (signal.aborted) process.send?.(true);
      else setImmediate(() => process.send?.(signal.aborted && "a turn later"));
      resolve();
    }, 5);
  });
}

const forms: Readonly<Record<string, () => Promise<unknown>>> = {
  acquire: async () => lookAfterPause(await q.lock("a").acquire()),
  combined: async () => {
    const { signal } = await q.lock("a").acquire();
    return await lookAfterPause({ signal: AbortSignal.any([signal, never]) });
  },
  run: () => q.lock("a").run(lookAfterPause),
  tryRun: () => q.lock("a").tryRun(lookAfterPause),
  lead: () => q.election("a").lead(lookAfterPause, { signal: never }),
};
await forms[form]?.();
