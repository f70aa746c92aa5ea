/** Describes `q.windows` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { define } from "../../../../src/sdk/index.ts";
import type { Primitives } from "../../../../src/sdk/quorate.ts";
import { eventually } from "../../../system/releases/samples.ts";
import type { Code, Member } from "../../handlers/owners.ts";
import { payloadsOf } from "../../ordering/topic/topics.ts";
import type { Profile } from "../../profile.ts";
import { createJob } from "./job.ts";

const VISITS = define.topic<number>("visits", { retention: { ageMs: Infinity } });

/** Runs a windows job on `VISITS` until `wait` resolves. A payload is the event's time. */
async function workOnWindows(
  q: Primitives,
  name: string,
  wait: () => Promise<unknown>,
): Promise<void> {
  const stop = new AbortController();
  const job = define.windows(name, {
    source: VISITS,
    window: { type: "tumbling", sizeMs: 10 },
    time: Number,
    delayMs: 0,
    aggregate: ({ sum, distinct }) => ({
      sum: sum(Number),
      users: distinct(Number, { precision: 6 }),
    }),
  });
  const { done } = q.windows(job).work({ signal: stop.signal });
  await wait();
  stop.abort();
  await done;
}

const sourceWith = (code: Code) => {
  const validate = async (): Promise<{ value: unknown }> => ({ value: await code() });
  const payload = { "~standard": { version: 1, vendor: "test", validate } } as const;
  return define.topic("source", { payload, partitions: 1 });
};

export const windowsProfile: Profile = {
  introduction: {
    guide: "windows",
    afterLoss: "events may be missing, and a result may be published again with another value",
    example: `const PerMinute = define.windows("per-minute", {
  source: define.topic<{ page: string }>("clicks"),
  window: { type: "tumbling", sizeMs: 60_000 },
  key: (click) => click.page,
  aggregate: ({ count }) => ({ clicks: count() }),
});
q.windows(PerMinute).work();
q.topic(PerMinute.results).work(({ payload }) => console.log(payload), { group: "report" });`,
  },
  withOptions: (q) => [
    [q, "windows:a"],
    [q.windows("w"), "flush delete explain watch"],
  ],
  change: (q, name) => createJob(q, name),
  filler: {
    size: {
      item: "a job without open windows; see [its guide](windows.md#limits) for those",
      bytes: 300,
      keptUntil: "you delete it",
    },
    add: createJob,
    remove: async (q, id) => (await q.windows(id).delete()).ok,
  },
  sample: {
    async write(q, name) {
      await q.topic(VISITS).publishMany([1, 2, 12].map((payload) => ({ payload })));
      await workOnWindows(q, name, () =>
        eventually(async () => (await q.windows(name).explain()).results === 1),
      );
    },
    async check(q, name) {
      await q.topic(VISITS).publish(13);
      await workOnWindows(q, name, () => q.windows(name).flush());
      const values = [];
      for await (const { payload } of q.topic(`${name}/results`).read({ follow: false }))
        values.push((payload as { readonly value: unknown }).value);
      assert.deepEqual(values, [
        { sum: 3, users: 2 },
        { sum: 25, users: 2 },
      ]);
    },
  },
  // The code runs as the schema of the source, and what it returns is the event's key.
  owner: {
    isPure: true,
    without: { cancel: "a published event cannot be cancelled" },
    feed: (q) => q.topic("source", { partitions: 1 }).publish(1),
    join: (q, code, options) => {
      const job = define.windows("it", {
        source: sourceWith(code),
        window: { type: "tumbling", sizeMs: 100 },
        key: (returned) => (returned ?? "key") as string,
        aggregate: ({ count }) => ({ events: count() }),
      });
      const outcome: Member["outcome"] = async (other) => {
        const results = await payloadsOf(other.topic(job.results));
        const failures = await payloadsOf(other.topic(job.failed));
        const counted = results.reduce((sum, { value }) => sum + value.events, failures.length);
        assert.ok(counted <= 1, `the event has counted ${counted} times`);
        if (counted === 0) return undefined;
        return failures.length > 0 ? "failed" : "served";
      };
      return { done: q.windows(job).work(options).done, outcome };
    },
  },
};
