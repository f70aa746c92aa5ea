/** Describes `q.topic` to the suites that test every primitive. */
import assert from "node:assert/strict";
import type { Quorate } from "../../../../src/sdk/index.ts";
import { KEEP_MS } from "../../../store/capacity/fillers.ts";
import { DAY_MS, eventually, HOUR_MS } from "../../../system/releases/samples.ts";
import { onError, retry, type Settings } from "../../handlers/subjects.ts";
import type { Act } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const change: Act = (q, name) => q.topic(name).publish(1);

const topicOf = (q: Quorate, { name, timeoutMs }: Settings) =>
  q.topic(name, { partitions: 1, timeoutMs, retry });

export const topicProfile: Profile = {
  introduction: {
    guide: "topics",
    afterLoss: "a published event may be missing, and a handled event may be handled again",
    example: `const orders = q.topic<{ customer: string }>("orders", { key: (order) => order.customer });
await orders.publish({ customer: "ann" });
orders.work(({ payload }) => console.log("billing", payload.customer), { group: "billing" });`,
  },
  withOptions: (q) => [
    [q, "topic:a"],
    [q.topic("t"), "publish:1 producer:a create read delete explain watch"],
    [q.topic("t"), "work:work workBatches:work consume:g ack:g reset:g:end deleteGroup:g"],
    [q.topic("t"), "retry:g skip:g deadLetters redrive:g discard:g stats"],
  ],
  change,
  streams: {
    tail: [(q) => q.topic("a").publish(0), (q) => q.topic("a").read(), change],
  },
  filler: {
    size: {
      item: "an event, with its payload of 200 bytes",
      bytes: 230,
      keptUntil: "the retention of its topic removes it. `setPolicy` works on a full store",
    },
    // Events stay for days, unless the retention can be shortened while the store is full.
    // Without a size limit, the topic would leave the last room to others.
    add: (q) => q.topic("orders", { retention: { sizeBytes: 2 ** 40 } }).publish("x".repeat(198)),
    finish: async (q) =>
      assert.ok((await q.topic("orders").setPolicy({ retention: { ageMs: KEEP_MS } })).ok),
  },
  sample: {
    async write(q, name) {
      const orders = q.topic(name, { partitions: 2, retention: { ageMs: DAY_MS } });
      await orders.publishMany([1, 2].map((payload) => ({ payload, key: "ann" })));
      await (await orders.producer("importer")).publish(3, { key: "ann" });
      const failing = q.topic(name, { retry: { attempts: 1 }, onFailure: "dead-letter" });
      const stop = new AbortController();
      const handler = ({ payload }: { readonly payload: unknown }): void => {
        if (payload === 2) throw Object.assign(new Error("no"), { stack: "" });
      };
      const { done } = failing.work(handler, {
        group: "billing",
        signal: stop.signal,
        onError: () => {},
      });
      await eventually(async () => (await orders.explain()).groups[0]?.lag === 0);
      stop.abort();
      await done;
      await q.topic("kept for an hour", { retention: { ageMs: HOUR_MS } }).publish(1);
    },
    async check(q, name) {
      assert.equal((await q.topic(name).publish(4, { key: "ann" })).position, 3);
      await (await q.topic(name).producer("importer")).publish(5, { key: "ann" });
      const payloads = [];
      for await (const { payload } of q.topic(name).read({ follow: false })) payloads.push(payload);
      assert.deepEqual(payloads, [1, 2, 3, 4, 5]);
      const [stop, handled] = [new AbortController(), [] as unknown[]];
      await q.topic(name).redrive("billing");
      await q.topic(name).work(({ payload }) => handled.push(payload) === 3 && stop.abort(), {
        group: "billing",
        signal: stop.signal,
      }).done;
      assert.deepEqual(handled, [2, 4, 5]);
      await eventually(async () => (await q.topic("kept for an hour").explain()).bytes === 0);
    },
  },
  subject: {
    submit: (q, settings) => topicOf(q, settings).publish(1),
    work: (q, settings, handler, stop) =>
      topicOf(q, settings).work(handler, { ...stop, onError, group: "it" }).done,
    isReady: async (q, settings) =>
      (await topicOf(q, settings).explain()).groups.some(({ members }) => members > 0),
    hasEnded: async (q, settings) =>
      (await topicOf(q, settings).explain()).groups.some((each) => each.lag === each.stopped),
    hasTimeout: true,
  },
};
