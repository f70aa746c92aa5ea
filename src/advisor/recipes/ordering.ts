/** Recipes for events, numbers, ids and timestamps. */
import { program, type Recipe, withQuorate } from "./recipe.ts";

type Name = "topic" | "sequence" | "block-sequence" | "uuid" | "snowflake" | "hybrid-clock";

export const ORDERING: Record<Name, Recipe> = {
  topic: {
    use: "q.topic",
    why: "Events with one key have one order, and each group of workers keeps its own position.",
    layer: "layered",
    bridge: "sequence number",
    level: "layered",
    state: "stream",
    failure:
      "A worker that crashes handles some events again. Retention does not wait for a slow reader.",
    run: "total-order",
    guide: "guide/topics.md",
    code: withQuorate(`
      const orders = q.topic<{ customer: string; cents: number }>("advice-orders", {
        partitions: 4,
        key: (order) => order.customer,
      });
      for (const cents of [500, 700]) await orders.publish({ customer: "ann", cents });

      const stop = new AbortController();
      const billed: number[] = [];
      await orders.work(
        ({ payload }) => {
          if (billed.push(payload.cents) === 2) stop.abort();
        },
        { group: "billing", signal: stop.signal },
      ).done;
      console.log(billed); // [ 500, 700 ]`),
  },
  sequence: {
    use: "q.sequence",
    why: "Each number belongs to a key, so a repeated call gets the same number.",
    layer: "commitment",
    level: "infrastructure",
    state: "records",
    failure: "A number is never taken back. Ask for it only when its document is certain to exist.",
    run: "idempotent-producer",
    guide: "guide/sequences.md",
    code: withQuorate(`
      const invoices = q.sequence("advice-invoices");
      console.log((await invoices.next("order-17")).number); // 1
      console.log((await invoices.next("order-18")).number); // 2
      console.log((await invoices.next("order-17")).number); // 1`),
  },
  "block-sequence": {
    use: "q.blockSequence",
    why: "Each process reserves a block, and counts through it in memory. For rows of one SQL database, its own sequence is enough.",
    layer: "commitment",
    level: "infrastructure",
    state: "records",
    isLocal: true,
    failure:
      "A later call in another process can get a lower number. After the restore of a backup, numbers repeat.",
    run: "total-order",
    guide: "guide/sequences.md",
    code: withQuorate(`
      const users = q.blockSequence("advice-users");
      console.log(await users.next(), await users.next()); // 1 2`),
  },
  uuid: {
    use: "uuidv7",
    why: "Random bits make each id unique, so no coordination is needed.",
    layer: "none",
    level: "application",
    state: "none",
    failure: "The ids of different machines are ordered only as well as their clocks agree.",
    run: "truetime",
    guide: "guide/structures.md",
    code: program(`
      import { uuidv7 } from "quorate/structures";

      console.log(uuidv7() < uuidv7()); // true`),
  },
  snowflake: {
    use: "q.snowflake",
    why: "Each process leases a machine id, and then makes ids by itself.",
    layer: "layered",
    bridge: "TTL",
    level: "infrastructure",
    state: "records",
    isLocal: true,
    failure: "The ids of different machines are ordered only as well as their clocks agree.",
    run: "truetime",
    guide: "guide/sequences.md",
    code: withQuorate(`
      const ids = q.snowflake("advice-events");
      const [first, second] = [await ids.next(), await ids.next()];
      console.log(typeof first, first < second); // bigint true`),
  },
  "hybrid-clock": {
    use: "hybridClock",
    why: "Each message carries its sender's timestamp, so no other coordination is needed.",
    layer: "none",
    level: "application",
    state: "none",
    failure: "Events without a message between them can get timestamps in the wrong order.",
    run: "truetime",
    guide: "guide/structures.md",
    code: program(`
      import { hybridClock } from "quorate/structures";

      const [sender, receiver] = [hybridClock(), hybridClock()];
      const sent = sender.tick();
      console.log(receiver.receive(sent) > sent); // true`),
  },
};
