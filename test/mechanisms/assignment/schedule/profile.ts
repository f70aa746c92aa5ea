/** Describes `q.schedule` to the suites that test every primitive. */
import assert from "node:assert/strict";
import type { Quorate } from "../../../../src/sdk/index.ts";
import { idOf } from "../../../store/capacity/fillers.ts";
import { HOUR_MS, take } from "../../../system/releases/samples.ts";
import { onError, retry, type Settings } from "../../handlers/subjects.ts";
import type { Profile } from "../../profile.ts";

const HOURLY = { everyMs: HOUR_MS };

const scheduleOf = (q: Quorate, { name, ...times }: Settings) =>
  q.schedule(name, { ...times, retry, everyMs: HOUR_MS });

export const scheduleProfile: Profile = {
  introduction: {
    guide: "cron",
    afterLoss: "a planned time may run again",
    example: `const nightly = q.schedule("report", { cron: "0 2 * * *", timeZone: "Europe/Berlin" });
nightly.work(({ plannedAt }) => console.log("the report for", plannedAt));`,
  },
  withOptions: (q) => [
    [q, "schedule:a"],
    [
      q.schedule("t", { everyMs: 60_000 }),
      "work:work runNow pause resume delete lastEnded explain watch",
    ],
  ],
  change: async (q, name) => {
    await q.schedule(name, { delayMs: 3_600_000 }).addTo("leaveWaiting", 1);
    await q.schedule(name).pause();
  },
  filler: {
    size: { item: "a schedule", bytes: 800, keptUntil: "you delete it, or 7 days after its `at`" },
    add: (q, id) => q.schedule(id, HOURLY).addTo("reports", 0),
    finish: async (q) => assert.ok((await q.schedule(idOf(0)).pause()).ok),
    remove: async (q, id) => (await q.schedule(id).delete()).ok,
  },
  sample: {
    write: (q, name) => q.schedule(name, { cron: "30 1 * * *" }).addTo("scheduled", "report"),
    async check(q) {
      const payloads = await take(1, (handler, options) =>
        q.queue("scheduled").work(handler, options),
      );
      assert.deepEqual(payloads, ["report"]);
    },
  },
  subject: {
    submit: async (q, settings) => {
      const [first] = (await scheduleOf(q, settings).explain()).next;
      const at = new Date(Number(first?.plannedAt) - 2 * HOUR_MS);
      assert.deepEqual(await scheduleOf(q, settings).backfill(at, at), {
        ok: true,
        duplicate: false,
        count: 1,
      });
    },
    work: (q, settings, handler, stop) =>
      scheduleOf(q, settings).work(handler, { ...stop, onError }).done,
    isReady: async (q, settings) => (await scheduleOf(q, settings).explain()).policy !== undefined,
    hasEnded: async (q, settings) => (await scheduleOf(q, settings).explain()).last !== undefined,
    hasTimeout: true,
  },
};
