/** Describes `q.saga` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { define, steps } from "../../../../src/sdk/index.ts";
import type { Primitives } from "../../../../src/sdk/quorate.ts";
import { KEEP_MS, workOff } from "../../../store/capacity/fillers.ts";
import { eventually, HOUR_MS } from "../../../system/releases/samples.ts";
import { onError, retry, type Settings } from "../../handlers/subjects.ts";
import type { Profile } from "../../profile.ts";

const ORDERS = define.saga("orders", { keepMs: KEEP_MS });

/** Runs a worker of a saga that locks, fans out, sleeps for an hour and waits for a signal, until `holds`. */
async function workOnSaga(
  q: Primitives,
  name: string,
  holds: () => Promise<boolean>,
): Promise<void> {
  const [definition, stop] = [define.saga(name), new AbortController()];
  const list = steps(definition)
    .lock("lock", { names: () => ["account"] })
    .step("first", { run: ({ input }) => input, compensate: () => {} })
    .each("items", { items: () => [1, 2], run: ({ item }) => 2 * item, compensate: () => {} })
    .sleep("sleep", { delayMs: HOUR_MS })
    .signal("go");
  const { done } = q.saga(definition).work(list, { signal: stop.signal });
  await eventually(holds);
  stop.abort();
  await done;
}

const sagaOf = ({ name, ...times }: Settings) => define.saga(name, { ...times, retry });

export const sagaProfile: Profile = {
  introduction: {
    guide: "saga",
    afterLoss: "a step may run again, and a run may be forgotten without its compensations",
    functions: ["steps"],
    example: `import { steps } from "quorate";

const Order = define.saga<{ cents: number }>("order");
const order = steps(Order).step("charge", {
  run: ({ input }) => console.log("charge", input.cents),
  compensate: ({ input }) => console.log("refund", input.cents),
});
q.saga(Order).work(order);
const run = await q.saga(Order).start({ cents: 500 }, { id: "order-1" });
console.log((await run.result()).ok);`,
  },
  withOptions: (q) => [
    [q.saga("s"), "start:1 result:k signal:k:go:1 cancel:k retry:k skip:k:a compensate:k delete:k"],
    [q.saga("s"), "deleteAll get:k list listItems:k:k follow:k explain watch"],
  ],
  change: (q, name) => q.saga(name).start(1),
  streams: {
    follow: [
      (q) => q.saga("a").start(1, { id: "run" }),
      (q) => q.saga("a").follow("run"),
      (q) => q.saga("a").signal("run", "go", true),
    ],
  },
  waits: {
    result: [
      async (q) => {
        const definition = define.saga("a");
        await q.saga(definition).start(1, { id: "run" });
        return async () => q.saga(definition).work(steps(definition).step("a", { run: () => {} }));
      },
      (q, options) => q.saga("a").result("run", options),
    ],
  },
  filler: {
    size: {
      item: "a run that has not begun. Each step adds about 250, and each item of a fan-out adds a record. Rounds add nothing",
      bytes: 800,
      keptUntil: "`keepMs` after it has finished. A child also stays while an ancestor is open",
    },
    add: (q, id) => q.saga(ORDERS).start(0, { id }),
    finish: (q, { length }) =>
      workOff(length, (run, options) =>
        q.saga(ORDERS).work(
          steps(ORDERS)
            .step("first", { run: () => 1 })
            .step("last", { run }),
          options,
        ),
      ),
  },
  sample: {
    async write(q, name) {
      await q.saga(name).start("input", { id: "run" });
      await q.saga(name).signal("run", "go", true);
      await workOnSaga(
        q,
        name,
        async () => (await q.saga(name).get("run"))?.steps[3]?.state === "waiting",
      );
    },
    async check(q, name) {
      await workOnSaga(q, name, async () => (await q.saga(name).get("run"))?.state === "done");
      // Data format 1 had no fan-outs.
      const hasItems = (await q.saga(name).get("run"))?.steps.length === 5;
      const results = { first: "input", ...(hasItems && { items: [2, 4] }), go: true };
      assert.deepEqual(await q.saga(name).result("run"), { ok: true, results });
    },
  },
  subject: {
    submit: (q, settings) => q.saga(sagaOf(settings)).start(1, { id: "it" }),
    work: (q, settings, run, stop) =>
      q
        .saga(sagaOf(settings))
        .work(steps(sagaOf(settings)).step("only", { run }), { ...stop, onError }).done,
    isReady: async (q, { name }) => (await q.saga(name).explain()).versions.length > 0,
    hasEnded: async (q, { name }) => (await q.saga(name).get("it"))?.endedAt !== undefined,
    cancel: async (q, { name }) => {
      const before = await q.saga(name).get("it");
      assert.ok((await q.saga(name).cancel("it")).ok);
      return before?.steps.length === 1;
    },
    hasTimeout: true,
  },
};
