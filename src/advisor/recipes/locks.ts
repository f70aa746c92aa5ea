/** Recipes for locks, permits and leaders. */
import { type Recipe, withQuorate } from "./recipe.ts";

type Name = "lock" | "fenced-lock" | "guarded-row" | "locks" | "rwlock" | "semaphore" | "election";

export const LOCKS: Record<Name, Recipe> = {
  lock: {
    use: "q.lock",
    why: "It keeps others from doing the work at the same time. With run in place of tryRun, they wait for their turn.",
    layer: "commitment",
    level: "infrastructure",
    state: "holds",
    failure:
      "A holder that is paused past its session still believes that it holds the lock, so the work can run twice.",
    run: "ttl-lock",
    guide: "guide/locks.md",
    code: withQuorate(`
      const report = await q.lock("advice-report").tryRun(async ({ signal }) => {
        signal.throwIfAborted(); // pass it to fetch and to queries: it aborts if the lock is lost
        return "42 pages";
      });
      console.log(report.ok ? report.value : report.why); // 42 pages`),
  },
  "fenced-lock": {
    use: "q.lock with a guard",
    why: "A lock alone cannot stop a paused holder. The resource must refuse its fencing token.",
    layer: "layered",
    bridge: "fencing token",
    level: "layered",
    state: "holds",
    failure:
      "A holder can still be paused between admit and its write. To close that gap, record the token in the storage before you read, and let the storage compare it as it writes.",
    run: "ttl-lock",
    guide: "guide/guards.md",
    code: withQuorate(`
      import type { Held } from "quorate";

      async function write(held: Held, text: string) {
        await q.guard("advice-report").admit(held); // throws if a later holder has been admitted
        return text; // write it here
      }

      async function edit(held: Held) {
        await q.guard("advice-report").admit(held); // before you read, so that earlier holders are refused
        // Read here.
        return await write(held, "new");
      }

      const lock = q.lock("advice-report");
      const old = await lock.run(async (held) => held);
      console.log(await lock.run(edit)); // new
      console.log(await write(old, "late").catch((error) => error.code)); // STALE_TOKEN`),
  },
  "guarded-row": {
    use: "q.lock with guardedRow",
    why: "The lock needs no open transaction, and the row refuses a holder that was replaced.",
    layer: "layered",
    bridge: "fencing token",
    level: "layered",
    state: "holds",
    failure:
      "Only the row is protected. A paused holder can still repeat its calls to other systems, so give them an idempotency key.",
    run: "ttl-lock",
    guide: "guide/guards.md",
    code: withQuorate(`
      import pg from "pg";
      import { guardColumnsSql, guardedRow } from "quorate/postgres";

      const db = new pg.Client(process.env.DATABASE_URL);
      await db.connect();
      await db.query("create temp table reports as select 42 as id, 'draft' as body");
      await db.query(guardColumnsSql("reports")); // once, in a migration

      const edit = () =>
        q.lock(["advice-report", 42]).run(async (owner) => {
          const row = guardedRow(db, { table: "reports", key: { id: 42 }, owner });
          await row.claim(); // from now on, earlier holders are refused
          await row.update({ body: "edited" });
          return row;
        });
      const old = await edit();
      await edit();
      console.log(await old.update({ body: "late" }).catch((error) => error.code)); // STALE_TOKEN
      await db.end();`),
  },
  locks: {
    use: "q.locks",
    why: "It takes all names or none, so two q.locks calls cannot deadlock each other.",
    layer: "layered",
    bridge: "fencing token",
    level: "layered",
    state: "holds",
    failure:
      "A holder that is paused past its session still believes that it holds the locks. Each resource must record the token before you read, and check it at each write.",
    run: "ttl-lock",
    guide: "guide/guards.md",
    code: withQuorate(`
      await q.locks(["advice-room-1", "advice-room-2"]).run(async ({ token }) => {
        console.log("holding both, with a token:", token > 0); // holding both, with a token: true
      });`),
  },
  rwlock: {
    use: "q.rwlock",
    why: "Readers share it, a writer has it alone, and neither starves.",
    layer: "layered",
    bridge: "fencing token",
    level: "layered",
    state: "holds",
    failure:
      "A holder that is paused past its session still believes that it holds the lock. The resource must record a writer's token before that writer reads, and check it at each write.",
    run: "ttl-lock",
    guide: "guide/guards.md",
    code: withQuorate(`
      const index = q.rwlock("advice-index");
      console.log(await index.run(async () => "searched", { mode: "read" })); // searched
      console.log(await index.run(async () => "rebuilt", { mode: "write" })); // rebuilt`),
  },
  semaphore: {
    use: "q.semaphore",
    why: "Permits go to callers in arrival order, and those of a dead process come back.",
    layer: "commitment",
    level: "infrastructure",
    state: "holds",
    failure:
      "A holder that is paused past its session still believes that it holds a permit, so more than N can work for a moment.",
    run: "ttl-lock",
    guide: "guide/locks.md",
    code: withQuorate(`
      const exports = q.semaphore("advice-exports", { permits: 2 });
      const files = ["a", "b", "c"].map((name) => exports.run(async () => name + ".csv"));
      console.log((await Promise.all(files)).join()); // a.csv,b.csv,c.csv`),
  },
  election: {
    use: "q.election",
    why: "One instance leads, and another takes over when its session ends.",
    layer: "layered",
    bridge: "fencing token",
    level: "layered",
    state: "holds",
    failure:
      "A paused leader still believes that it leads. Its storage must record the token before the leader reads, and refuse an older one.",
    run: "bully",
    guide: "guide/locks.md",
    code: withQuorate(`
      const shutdown = new AbortController();
      await q.election("advice-mailbox").lead(
        async ({ token }) => {
          // Work here until the signal of this callback aborts. Send the token with each write.
          console.log("leading, with a token:", token > 0); // leading, with a token: true
          shutdown.abort();
        },
        { signal: shutdown.signal },
      );`),
  },
};
