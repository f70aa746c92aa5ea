/** Recipes that make a repeated request or message count once. */
import { program, type Recipe, withBoth, withQuorate } from "./recipe.ts";

type Name = "once" | "outbox" | "inbox" | "bloom-filter";

export const SUPPRESSION: Record<Name, Recipe> = {
  once: {
    use: "q.once",
    why: "The first call claims the key and stores its result. Later calls get that result.",
    layer: "layered",
    bridge: "TTL",
    level: "layered",
    state: "stream",
    failure:
      'After keepMs, a repeat counts as new. If the work throws or its process dies, the key is held until a person decides. Use "rerun" only if the receiver honours effectKey.',
    run: "payments",
    guide: "guide/webhook-twice.md",
    code: withQuorate(`
      const payments = q.once("advice-payments", { keepMs: 30 * 86_400_000, onUnknown: "hold" });

      const charges: string[] = [];
      async function pay(requestId: string) {
        const paid = await payments.run(requestId, async ({ effectKey }) => {
          charges.push(effectKey); // call the provider here, with this as its idempotency key
        });
        if (!paid.ok) throw new Error(paid.why); // for example, an earlier outcome is unknown
      }
      await Promise.all([pay("request-17"), pay("request-17")]);
      console.log(charges.length); // 1`),
  },
  outbox: {
    use: "q.outbox with { tx }",
    why: "The message commits with your rows, and a relay sends it until it arrives.",
    layer: "commitment",
    level: "layered",
    state: "postgres",
    failure:
      "A relay that dies after sending causes a duplicate. The receiver needs an inbox or an idempotency key.",
    run: "idempotent-producer",
    guide: "guide/outbox.md",
    code: withBoth(`
      const hooks = q.outbox<{ order: number }>("advice-hooks");

      await db.query("begin");
      try {
        // Insert the order here.
        await hooks.publish({ order: 17 }, { tx: db });
        await db.query("commit");
      } catch (error) {
        await db.query("rollback");
        throw error;
      }

      const stop = new AbortController();
      await hooks.relay(
        async ({ payload }) => {
          // Send it here, with the message's id as its idempotency key.
          // Return the response of fetch, or throw if sending fails. Otherwise it counts as sent.
          console.log("sending order", payload.order); // sending order 17
          stop.abort();
        },
        { signal: stop.signal },
      ).done;`),
  },
  inbox: {
    use: "q.inbox",
    why: "It stores the message's id in your transaction, and deletes old ids. If your row can hold the id, a unique index is enough.",
    layer: "commitment",
    level: "infrastructure",
    state: "postgres",
    failure:
      "After 30 days, a duplicate counts as a new message. A call to another system is not covered.",
    run: "idempotent-producer",
    guide: "guide/outbox.md",
    code: withBoth(`
      await db.query("create temp table entries (cents int)");

      async function receive(id: string) {
        await db.query("begin");
        try {
          const book = () => db.query("insert into entries values (500)");
          const { duplicate } = await q.inbox("advice-shop").receive(id, book, { tx: db });
          await db.query("commit");
          return duplicate;
        } catch (error) {
          await db.query("rollback");
          throw error;
        }
      }
      console.log(await receive("message-17"), await receive("message-17")); // false true`),
  },
  "bloom-filter": {
    use: "bloomFilter",
    why: "It remembers a million keys in 1.2 MB, and needs no round trip.",
    layer: "intent",
    level: "application",
    state: "none",
    failure:
      "It takes 1 new key in 100 for an old one, and knows only what this process has added. If no item may be lost, check exactly too.",
    run: "crawler",
    guide: "guide/structures.md",
    code: program(`
      import { bloomFilter } from "quorate/structures";

      const seen = bloomFilter({ capacity: 1_000_000, falsePositiveRate: 0.01 });
      seen.add("https://example.com/a");
      console.log(seen.has("https://example.com/a"), seen.has("https://example.com/b")); // true false`),
  },
};
