/** Describes `q.outbox` to the suites that test every primitive. */
import assert from "node:assert/strict";
import type { Quorate } from "../../../../src/sdk/index.ts";
import { workOff } from "../../../store/capacity/fillers.ts";
import { take } from "../../../system/releases/samples.ts";
import { onError, queueLike, retry, type Settings } from "../../handlers/subjects.ts";
import { failOnce } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const outboxOf = (q: Quorate, { name, ...times }: Settings) => q.outbox(name, { ...times, retry });

export const outboxProfile: Profile = {
  introduction: {
    guide: "outbox",
    afterLoss: "a published message may be missing, and a delivered one may be sent again",
    example: `const hooks = q.outbox<string>("hooks");
await hooks.publish("order 7 is paid"); // with { tx }, as a part of your transaction
hooks.relay(({ id, payload }) => console.log("sending", id, payload));`,
  },
  withOptions: (q) => [
    [q, "outbox:a"],
    [q.outbox("t"), "publish:1"],
    [q.outbox("t"), "relay:work get:k explain"],
  ],
  change: (q, name) => q.outbox(name).publish(1),
  streams: {
    follow: [
      (q) => q.outbox("a").publish(1, { id: "job" }),
      (q) => q.outbox("a").follow("job"),
      (q) => failOnce((handler, options) => q.outbox("a").relay(handler, options)),
    ],
  },
  filler: {
    size: { item: "a message", bytes: 530, keptUntil: "it is delivered" },
    add: (q) => q.outbox("hooks").publish(0),
    finish: (q, { length }) => workOff(length, (...all) => q.outbox("hooks").relay(...all)),
  },
  sample: {
    write: (q, name) => q.outbox(name).publish("message"),
    async check(q, name) {
      const payloads = await take(1, (handler, options) => q.outbox(name).relay(handler, options));
      assert.deepEqual(payloads, ["message"]);
    },
  },
  subject: {
    ...queueLike(outboxOf),
    submit: (q, settings) => outboxOf(q, settings).publish(1, { id: "it" }),
    work: (q, settings, handler, stop) =>
      outboxOf(q, settings).relay(handler, { ...stop, onError }).done,
  },
};
