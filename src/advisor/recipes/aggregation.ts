/** Recipes that count, limit and merge results. */
import { program, type Recipe, withQuorate } from "./recipe.ts";

type Name =
  | "limit"
  | "strict-limit"
  | "counter"
  | "replicated-counter"
  | "sketch"
  | "windows"
  | "scatter";

export const AGGREGATION: Record<Name, Recipe> = {
  limit: {
    use: "q.limit",
    why: "All processes share one rate. With share, a busy process admits most calls without a round trip.",
    layer: "intent",
    level: "infrastructure",
    state: "holds",
    isLocal: true,
    failure:
      "The total can exceed the rate by 5 %. While the backend is unavailable, calls are admitted.",
    run: "cap",
    guide: "guide/rate-limit.md",
    code: withQuorate(`
      const api = q.limit("advice-api", { rate: "100/h", burst: 1, share: true, onOutage: "open" });
      console.log((await api.allow("ann")).ok); // true
      console.log((await api.allow("ann")).ok); // false`),
  },
  "strict-limit": {
    use: "q.limit with a sliding log",
    why: "No period admits more calls than the rate.",
    layer: "commitment",
    level: "infrastructure",
    state: "records",
    failure:
      'While the backend is unavailable, every call is refused. The rate can be at most 1,000 calls in a period. Above that, "sliding-counter" comes close.',
    run: "cap",
    guide: "guide/rate-limit.md",
    code: withQuorate(`
      const calls = q.limit("advice-supplier", { rate: "1/h", algorithm: "sliding-log", onOutage: "closed" });
      console.log((await calls.allow("prices")).ok); // true
      console.log((await calls.allow("prices")).ok); // false`),
  },
  counter: {
    use: "q.counter",
    why: "Each addition is checked against the bounds and applied in one step.",
    layer: "commitment",
    level: "infrastructure",
    state: "records",
    failure:
      "After an indefinite error, the addition may have happened. A retry can then count twice.",
    run: "idempotent-producer",
    guide: "reference/primitives/counter.md",
    code: withQuorate(`
      const coupons = q.counter("advice-coupons", { max: 2 });
      await Promise.all([coupons.add(1), coupons.add(1), coupons.add(1)]);
      console.log(await coupons.get()); // 2`),
  },
  "replicated-counter": {
    use: "replicated.pnCounter",
    why: "Each process counts in its own memory, and the counts merge.",
    layer: "intent",
    level: "infrastructure",
    state: "mesh",
    failure:
      "A read can miss recent additions, so it cannot enforce a maximum. Without snapshots, the count ends with the last process.",
    run: "cap",
    guide: "guide/crdts.md#replicate-an-object-between-processes",
    code: program(`
      import { mesh, replicated } from "quorate/mesh";

      // Each process would start one member.
      const a = await mesh("web");
      const b = await mesh("web", { seeds: [a.me.address] });

      replicated.pnCounter(a, "likes").increment(2);
      const likes = replicated.pnCounter(b, "likes");
      likes.increment();
      for await (const value of likes.watch()) if (value === 3) break;
      console.log(likes.value); // 3

      await Promise.all([a.leave(), b.leave()]);`),
  },
  sketch: {
    use: "hyperLogLog, countMinSketch or ddSketch",
    why: "Each process keeps a small summary, and any process can merge them. They need no coordination.",
    layer: "intent",
    level: "application",
    state: "none",
    failure: "The result is an estimate. A process that dies loses what it has not sent.",
    run: "clicks",
    guide: "guide/structures.md",
    code: program(`
      import { hyperLogLog } from "quorate/structures";

      const [east, west] = [hyperLogLog(), hyperLogLog()];
      for (const user of ["ann", "bob"]) east.add(user);
      for (const user of ["bob", "eve"]) west.add(user);

      east.merge(hyperLogLog.fromBytes(west.toBytes())); // send the bytes in any way
      console.log(east.count()); // 3`),
  },
  windows: {
    use: "q.windows",
    why: "The open windows, the positions and the results commit together, so each event counts once.",
    layer: "commitment",
    level: "infrastructure",
    state: "stream",
    failure:
      "An event that is later than delayMs goes to a topic of late events. The open windows must fit into one process.",
    run: "clicks",
    guide: "guide/windows.md",
    code: withQuorate(`
      const Clicks = define.topic<{ page: string; at: string }>("advice-clicks");
      const PerMinute = define.windows("advice-clicks-per-minute", {
        source: Clicks,
        window: { type: "tumbling", sizeMs: 60_000 },
        key: (click) => click.page,
        time: (click) => click.at,
        delayMs: 5_000, // how far clicks may be out of order
        aggregate: ({ count }) => ({ clicks: count() }),
      });
      q.windows(PerMinute).work(); // in any number of processes

      for (const at of ["2025-03-01T10:00:10Z", "2025-03-01T10:00:50Z"])
        await q.topic(Clicks).publish({ page: "/home", at });
      await q.windows(PerMinute).flush(); // the input has ended

      for await (const { payload } of q.topic(PerMinute.results).read({ follow: false }))
        console.log(payload.key, payload.value.clicks); // /home 2`),
  },
  scatter: {
    use: "scatter",
    why: "It asks all shards at once, and names those that did not reply.",
    layer: "intent",
    level: "application",
    state: "none",
    failure:
      "A result without some shards looks complete unless you pass on what is missing. The shards are not read at one instant.",
    run: "search",
    guide: "guide/scatter-gather.md",
    code: program(`
      import { scatter } from "quorate/structures";

      const sales = await scatter(
        { europe: async () => 120, asia: () => Promise.reject(new Error("down")) },
        { timeoutMs: 5_000 },
      );
      console.log(sales.results.reduce((sum, { value }) => sum + value, 0)); // 120
      console.log(sales.missing.map(({ part }) => part)); // [ 'asia' ]`),
  },
};
