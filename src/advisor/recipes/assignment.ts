/** Recipes that distribute work and data. */
import { program, type Recipe, withBoth, withQuorate } from "./recipe.ts";

type Name =
  | "queue"
  | "queue-in-transaction"
  | "schedule"
  | "group"
  | "shards"
  | "hashing"
  | "erasure-code";

export const ASSIGNMENT: Record<Name, Recipe> = {
  queue: {
    use: "q.queue",
    why: "A worker claims a job for a short time, and failed jobs are retried. Jobs with one key run in order.",
    layer: "layered",
    bridge: "TTL",
    level: "layered",
    state: "stream",
    failure:
      "If a worker dies after the effect, the job runs again. Use its effectKey as an idempotency key. After its last attempt a job fails, later jobs of its key pass it, and it is deleted after 14 days.",
    run: "crawler",
    guide: "guide/queue.md",
    code: withQuorate(`
      const pages = q.queue<{ site: string; path: string }>("advice-pages", {
        key: (page) => page.site, // one job at a time for each site
        retry: { attempts: 5 },
      });
      await pages.add({ site: "example.com", path: "/about" });

      const stop = new AbortController();
      await pages.work(
        ({ payload }) => {
          console.log(payload.site + payload.path); // example.com/about
          stop.abort();
        },
        { signal: stop.signal },
      ).done;`),
  },
  "queue-in-transaction": {
    use: "q.queue with { tx }",
    why: "The job exists if and only if your transaction commits.",
    layer: "layered",
    bridge: "TTL",
    level: "layered",
    state: "postgres",
    failure:
      "If a worker dies after the effect, the job runs again. Use its effectKey as an idempotency key. After its last attempt a job fails, and it is deleted after 14 days.",
    run: "idempotent-producer",
    guide: "guide/transactions.md",
    code: withBoth(`
      const receipts = q.queue<{ order: number }>("advice-receipts");

      await db.query("begin");
      try {
        // Insert the order here.
        await receipts.add({ order: 17 }, { tx: db });
        await db.query("commit");
      } catch (error) {
        await db.query("rollback");
        throw error;
      }

      const stop = new AbortController();
      await receipts.work(
        ({ payload }) => {
          console.log("receipt for order", payload.order); // receipt for order 17
          stop.abort();
        },
        { signal: stop.signal },
      ).done;`),
  },
  schedule: {
    use: "q.schedule",
    why: "Every process may run a worker, and one of them claims each run.",
    layer: "layered",
    bridge: "TTL",
    level: "layered",
    state: "records",
    failure:
      'If a process dies during a run, another one repeats it. Make the work idempotent. After downtime only the latest missed time runs, and times during a slow run are skipped. To run them all, give misfire: "all" and overlap: "wait".',
    run: "scheduler",
    guide: "guide/cron.md",
    code: withQuorate(`
      // Every second. For each night at 02:00, use "0 2 * * *".
      const report = q.schedule("advice-report", { cron: "* * * * * *", timeZone: "Europe/Berlin" });
      const stop = new AbortController();
      await report.work(
        () => {
          console.log("building the report"); // building the report
          stop.abort();
        },
        { signal: stop.signal },
      ).done;`),
  },
  group: {
    use: "q.group",
    why: "Each partition has one owner. When members come and go, few partitions move.",
    layer: "layered",
    bridge: "fencing token",
    level: "layered",
    state: "holds",
    failure:
      "The partitions of a dead member are idle until its session ends. A paused owner can act late, so check its token.",
    run: "ttl-lock",
    guide: "guide/groups.md",
    code: withQuorate(`
      import { once } from "node:events";

      const stop = new AbortController();
      const owned = new Set<number>();
      await q.group("advice-pollers", { partitions: 4 }).work(
        async ({ partition, signal }) => {
          const released = once(signal, "abort");
          if (owned.add(partition).size === 4) stop.abort();
          await released; // until then, poll the mailboxes of this partition
        },
        { signal: stop.signal },
      ).done;
      console.log(owned.size); // 4`),
  },
  shards: {
    use: "q.shards",
    why: "A range of keys has one owner, who refuses requests that come by an old route.",
    layer: "layered",
    bridge: "fencing token",
    level: "layered",
    state: "records",
    isLocal: true,
    failure:
      "Quorate moves the ownership, and you move the data. A shard takes no requests while it moves. A paused owner can write late, so its storage must check the token.",
    run: "sharded-store",
    guide: "guide/shards.md",
    code: withQuorate(`
      import { setTimeout as sleep } from "node:timers/promises";

      const carts = q.shards("advice-carts", { by: "key" });
      const owner = carts.work(({ serve }) => serve(), { address: "10.0.0.4:8080" }); // in each node

      const router = await carts.router(); // in each caller
      for (; ; await sleep(10)) {
        const route = router.route("zoe");
        if (!route.ok) continue;
        // Send the key and the epoch to route.address, which runs:
        const result = await owner.tryRun({ key: "zoe", epoch: route.epoch }, () => "added");
        if (!result.ok) continue;
        console.log(result.value, "at", route.address); // added at 10.0.0.4:8080
        break;
      }`),
  },
  hashing: {
    use: "rendezvousHash",
    why: "Processes with the same list of nodes choose the same node, so they need no coordination.",
    layer: "intent",
    level: "application",
    state: "none",
    failure: "While their lists differ, two nodes can both have a key.",
    run: "chord",
    guide: "guide/structures.md",
    code: program(`
      import { rendezvousHash } from "quorate/structures";

      const before = rendezvousHash(["cache-a", "cache-b", "cache-c"]);
      const after = rendezvousHash(["cache-a", "cache-b", "cache-c", "cache-d"]);

      const keys = Array.from({ length: 1_000 }, (_, id) => "user/" + id);
      const moved = keys.filter((key) => before.get(key) !== after.get(key));
      console.log(moved.every((key) => after.get(key) === "cache-d")); // true`),
  },
  "erasure-code": {
    use: "reedSolomon",
    why: "Any 6 of 9 fragments restore the data, in 1.5 times its space. An object store does this for you.",
    layer: "none",
    level: "application",
    state: "none",
    failure:
      "Placing and repairing the fragments is left to you. It is about ten times slower than a native library.",
    run: "chunks",
    guide: "guide/structures.md",
    code: program(`
      import { reedSolomon } from "quorate/structures";

      const code = reedSolomon({ data: 6, parity: 3 });
      const fragments = code.encode(Buffer.from("one fragment for each disk"));
      const left = fragments.slice(3);
      console.log(Buffer.from(code.decode(left)).toString()); // one fragment for each disk`),
  },
};
