/**
 * A program that only waits in a watch loop. Its timers are unreferenced, so only the loop keeps
 * the process alive.
 */
import { connect, type Quorate } from "quorate";

const [, , url, wanted = ""] = process.argv;
const q = await connect(url);

let seen = 0;

/** Waits until more than `before` changes have been seen, without keeping the process alive. */
function waitForChange(before: number): Promise<void> {
  return new Promise((resolve) => {
    const poll = (): void => void (seen > before ? resolve() : setTimeout(poll, 5).unref());
    poll();
  });
}

/**
 * Each entry opens a stream with `changes`, waits for `count` events, and causes events with
 * `change`.
 */
const loops: Readonly<
  Record<
    string,
    {
      readonly changes: (q: Quorate) => AsyncGenerator<unknown, void>;
      readonly count: number;
      readonly change: (q: Quorate) => Promise<unknown>;
    }
  >
> = {
  "lock.watch": {
    changes: () => q.lock("a").watch(),
    count: 2,
    change: () => q.lock("a").run(() => {}),
  },
  // The first event reports the current leader. The observer may miss a short-lived leader.
  "election.observe": {
    changes: () => q.election("a").observe(),
    count: 2,
    change: async () => {
      // Read the count first, because the observer may see the leader before `campaign` returns.
      const before = seen;
      const leadership = await q.election("a").campaign();
      await waitForChange(before);
      await leadership.resign();
    },
  },
  "latch.watch": {
    changes: () => q.latch("a", { count: 99 }).watch(),
    count: 2,
    change: () => q.latch("a", { count: 99 }).countDown(),
  },
  "barrier.watch": {
    changes: () => q.barrier("a", { parties: 2 }).watch(),
    count: 2,
    change: () => q.barrier("a", { parties: 2 }).arrive({ waitMs: 1 }),
  },
};

const loop = loops[wanted];
if (loop === undefined) throw new Error(`no loop ${wanted}`);
const changing = setInterval(() => void loop.change(q).catch(() => {}), 100).unref();
for await (const _ of loop.changes(q)) if (++seen === loop.count) break;
clearInterval(changing);
console.log(`saw ${seen}`);
