/** Describes `q.queue` to the suites that test every primitive. */
import assert from "node:assert/strict";
import type { Quorate } from "../../../../src/sdk/index.ts";
import { workOff } from "../../../store/capacity/fillers.ts";
import { DAY_MS, HOUR_MS, take } from "../../../system/releases/samples.ts";
import { onError, queueLike, retry, type Settings } from "../../handlers/subjects.ts";
import { failOnce } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const queueOf = (q: Quorate, { name, ...times }: Settings) =>
  q.queue(name, { ...times, retry, keepResultMs: HOUR_MS });

export const queueProfile: Profile = {
  introduction: {
    guide: "queue",
    afterLoss: "an added job may be missing, and a finished job may run again",
    example: `const emails = q.queue<{ to: string }>("emails", { retry: { attempts: 3 } });
await emails.add({ to: "ann" }, { id: "welcome/ann" });
emails.work(({ payload }) => console.log("sending to", payload.to), { concurrency: 8 });`,
  },
  withOptions: (q) => [[q, "queue:a"]],
  change: (q, name) => q.queue(name).add(1),
  streams: {
    follow: [
      (q) => q.queue("a").add(1, { id: "job" }),
      (q) => q.queue("a").follow("job"),
      (q) => failOnce((handler, options) => q.queue("a").work(handler, options)),
    ],
  },
  filler: {
    size: {
      item: "a job",
      bytes: 320,
      keptUntil: "it is done. Then for `keepResultMs`, or for `keepFailedMs` if it failed",
    },
    add: (q) => q.queue("emails").add(0),
    finish: (q, { length }) => workOff(length, (...all) => q.queue("emails").work(...all)),
  },
  sample: {
    async write(q, name) {
      const jobs = q.queue(name, { keepResultMs: DAY_MS });
      await jobs.add("done", { id: "done" });
      await take(1, (handler, options) => jobs.work(handler, options));
      await jobs.add("ready");
      await jobs.add("delayed", { delayMs: HOUR_MS });
    },
    async check(q, name) {
      const jobs = q.queue(name);
      assert.equal((await jobs.get("done"))?.state, "done");
      const payloads = await take(2, (handler, options) => jobs.work(handler, options));
      assert.deepEqual(payloads, ["ready", "delayed"]);
    },
  },
  subject: {
    ...queueLike(queueOf),
    submit: (q, settings) => queueOf(q, settings).add(1, { id: "it" }),
    work: (q, settings, handler, stop) =>
      queueOf(q, settings).work(handler, { ...stop, onError, concurrency: 4 }).done,
  },
};
