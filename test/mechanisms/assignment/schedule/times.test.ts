/** Tests planned times across clock changes, outages and restarts that broke other schedulers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  loadCron,
  loadPlannedTimes,
} from "../../../../src/mechanisms/assignment/schedule/times.ts";
import { connect } from "../../../../src/sdk/index.ts";
import { ScheduleStore } from "./fixture.ts";

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];

/** Polls a schedule every ten minutes for `days` days, and returns the planned times that ran. */
async function runTimes(
  cron: string,
  timeZone: string,
  from: string,
  days: number,
): Promise<unknown> {
  const store = new ScheduleStore(from);
  store.define({ cron, timeZone });
  const polls = Array.from({ length: days * 144 }, (_, at) => {
    return Date.parse(from) + (at + 1) * 10 * MINUTE_MS;
  });
  return await store.runsUntil(...polls);
}

test("[SCH-16] a cron schedule without fixed times omits an hour that the clock skips, and reruns an hour that it repeats", async () => {
  assert.deepEqual(await runTimes("*/30 2 * * *", "America/New_York", "2026-03-07T12:00Z", 2), [
    "2026-03-09T06:00",
    "2026-03-09T06:30",
  ]);
  assert.deepEqual(await runTimes("*/60 1,3 * * *", "America/New_York", "2026-10-31T12:00Z", 1), [
    "2026-11-01T05:00",
    "2026-11-01T06:00",
    "2026-11-01T08:00",
  ]);
});

test("[SCH-8] the misfire policy handles up to 604,800 missed times, and the schedule continues", async () => {
  await loadCron();
  const from = Date.parse("2026-01-01T00:00Z");
  for (const [cron, everyMs, offMs] of [
    ["* * * * *", MINUTE_MS, 12 * HOUR_MS],
    ["* * * * * *", 1_000, 7 * DAY_MS],
  ] as const) {
    const back = from + offMs + 500;
    const store = new ScheduleStore(from);
    store.define({ cron });
    const before = store.store.revision;
    assert.equal((await store.runsUntil(back)).length, 1);
    assert.deepEqual(store.ran, [from + offMs]);
    const skipped = { from: from + everyMs, to: from + offMs - everyMs, why: "missed" };
    assert.deepEqual(store.state.skipped, skipped);
    assert.equal(store.store.revision - before, 3, "one step to skip, one to claim, one to end");
    await store.runsUntil(back + everyMs);
    assert.deepEqual(store.ran, [from + offMs, from + offMs + everyMs]);
  }
  const each = new ScheduleStore(from);
  each.define({ cron: "* * * * *" }, { misfire: "all" });
  assert.equal((await each.runsUntil(from + 12 * HOUR_MS)).length, 720);
  const none = new ScheduleStore(from);
  none.define({ cron: "0 * * * *" }, { misfire: "skip" });
  assert.deepEqual(await none.runsUntil(from + 5 * HOUR_MS + 2 * MINUTE_MS), []);
  assert.deepEqual(await none.runsUntil(from + 6 * HOUR_MS + MINUTE_MS), ["2026-01-01T06:00"]);
});

test("[SCH-6] a weekly schedule that is stored again each day by new processes runs twice in 15 days", async () => {
  const from = Date.parse("2026-01-01T00:00Z");
  const store = new ScheduleStore(from);
  for (let day = 0; day <= 15; day++) {
    store.define({ everyMs: 7 * DAY_MS });
    await store.runsUntil(from + (day + 0.5) * DAY_MS);
  }
  assert.deepEqual(store.ran, [from + 7 * DAY_MS, from + 14 * DAY_MS]);
});

test("[SCH-7] [SCH-13] a changed cron expression applies only to future times, and uses UTC by default", async () => {
  const store = new ScheduleStore("2026-01-01T00:00Z");
  store.define({ cron: "0 2 * * *" });
  assert.deepEqual(await store.runsUntil("2026-01-01T15:00Z"), ["2026-01-01T02:00"]);
  store.define({ cron: "0 14 * * *" });
  assert.deepEqual(await store.runsUntil("2026-01-01T23:00Z", "2026-01-02T15:00Z"), [
    "2026-01-02T14:00",
  ]);
});

test("[SCH-17] impossible dates and unknown time zones are INVALID, but 29 February is valid", async () => {
  await using q = await connect("memory:");
  const refused = async (cron: string, timeZone?: string): Promise<void> => {
    const { done } = q
      .schedule("never", { cron, timeZone })
      .work(() => assert.fail("the work ran"));
    await assert.rejects(done, /INVALID \(definite\) schedule never/);
  };
  await refused("0 0 31 4 *");
  const before = process.cpuUsage();
  for (const cron of ["0 0 31 4 *", "0 0 30 2 *", "0 0 31 2,4,6 *"]) await refused(cron);
  const { user, system } = process.cpuUsage(before);
  assert.ok(user + system < 1_000_000, `${user + system} µs of processor time`);
  await refused("61 * * * *");
  await refused("2026-01-01T00:00:00");
  await refused("0 2 * * *", "Europe/Atlantis");
  assert.deepEqual((await q.schedule("never").explain()).next, []);
  const next = await loadPlannedTimes({ cron: "0 0 29 2 *" }, 0);
  assert.equal(next(Date.parse("2026-03-01T00:00Z")), Date.parse("2028-02-29T00:00Z"));
});

/** Like `runTimes`, but for a schedule that adds jobs. */
function jobTimes(cron: string, timeZone: string, from: string, days: number): readonly string[] {
  const store = new ScheduleStore(from);
  store.addTo({ cron, timeZone });
  for (let poll = 0; poll < days * 144; poll++) store.store.tick(10 * MINUTE_MS);
  return store.jobs.map((at) => new Date(at).toISOString().slice(0, 16));
}

for (const [what, cron, timeZone, from, expected] of [
  [
    "a skipped hour",
    "30 2 * * *",
    "America/New_York",
    "2026-03-07T12:00Z",
    ["2026-03-08T07:00", "2026-03-09T06:30"],
  ],
  [
    "a skipped midnight hour",
    "0 0 * * *",
    "America/Santiago",
    "2023-09-02T12:00Z",
    ["2023-09-03T04:00", "2023-09-04T03:00"],
  ],
  [
    "a skipped half hour",
    "15 2 * * *",
    "Australia/Lord_Howe",
    "2023-09-30T00:00Z",
    ["2023-09-30T15:30", "2023-10-01T15:15"],
  ],
  [
    "a repeated hour",
    "30 1 * * *",
    "America/New_York",
    "2026-10-31T12:00Z",
    ["2026-11-01T05:30", "2026-11-02T06:30"],
  ],
  [
    "a repeated half hour",
    "45 1 * * *",
    "Australia/Lord_Howe",
    "2023-04-01T00:00Z",
    ["2023-04-01T14:45", "2023-04-02T15:15"],
  ],
] as const)
  test(`[SCH-14] [SCH-15] a daily run scheduled in ${what} happens once that day, with both work() and addTo()`, async () => {
    assert.deepEqual(await runTimes(cron, timeZone, from, 2), expected);
    assert.deepEqual(jobTimes(cron, timeZone, from, 2), expected);
  });

test("[SCH-14] [SCH-15] [SCH-16] around a clock change, the next run time is the same from any instant since the previous run", async () => {
  for (const night of ["2026-03-08T04:00Z", "2026-11-01T04:00Z"])
    for (const cron of ["30 1 * * *", "30 2 * * *", "*/20 * * * *", "30 1,2 * * *"]) {
      const next = await loadPlannedTimes({ cron, timeZone: "America/New_York" }, 0);
      const from = Date.parse(night);
      let expected = next(from) ?? NaN;
      for (let at = from; at < from + 5 * HOUR_MS; at += 7 * MINUTE_MS + 1) {
        if (expected <= at) expected = next(expected) ?? NaN;
        assert.equal(next(at), expected, `${cron} after ${new Date(at).toISOString()}`);
      }
    }
});

test("[SCH-8] after a long outage, the misfire policy `latest` adds one job, and `all` adds every missed job", () => {
  const from = Date.parse("2026-01-01T00:00Z");
  const latest = new ScheduleStore(from);
  latest.addTo({ cron: "* * * * * *", timeZone: "Europe/Berlin" });
  const before = latest.store.revision;
  latest.store.tick(3_650 * DAY_MS);
  assert.deepEqual([latest.jobs, latest.store.revision - before], [[latest.store.now], 1]);
  assert.equal(latest.state.skipped?.from, from + 1_000);
  latest.store.tick(1_000);
  assert.equal(latest.jobs.length, 2);
  const all = new ScheduleStore(from);
  all.addTo({ cron: "* * * * *" }, { misfire: "all" });
  all.store.tick(12 * HOUR_MS);
  assert.deepEqual(
    all.jobs,
    Array.from({ length: 720 }, (_, at) => from + (at + 1) * MINUTE_MS),
  );
});

test("[SCH-6] changing the payload and policy every day does not shift a weekly schedule", () => {
  const store = new ScheduleStore(0);
  for (let day = 0; day < 15; day++) {
    store.addTo({ everyMs: 7 * DAY_MS }, { misfire: day % 2 === 0 ? "all" : "latest" }, day);
    store.store.tick(DAY_MS);
  }
  assert.deepEqual(store.jobs, [7 * DAY_MS, 14 * DAY_MS]);
});

test("[SCH-17] a schedule for 29 February skips 2100, which is not a leap year", () => {
  const store = new ScheduleStore("2096-03-01T00:00Z");
  store.addTo({ cron: "0 0 29 2 *" }, { misfire: "all" });
  store.store.tick(9 * 365 * DAY_MS);
  assert.deepEqual(store.jobs, [Date.parse("2104-02-29T00:00Z")]);
});

test("[SCH-13] an AWS expression is refused, and ? is accepted for days", async () => {
  await using q = await connect("memory:");
  const store = (cron: string): Promise<unknown> => q.schedule("a", { cron }).addTo("jobs", {});
  for (const cron of ["0 12 * * ? *", "*/5 * * * ? *", "0 12 ? * 2 *"])
    await assert.rejects(store(cron), { code: "INVALID", message: /seconds here.*year at AWS/ });
  await assert.rejects(store("0 0 12 * * * 2030"), { code: "INVALID", message: /5 or 6 parts/ });
  await assert.rejects(store("? 12 * * *"), { code: "INVALID" });
  for (const cron of ["0 12 * * ?", "0 12 ? * MON", "0 0 12 * * ?", "0 0 12 ? * MON"])
    await store(cron);
});

test("[SCH-13] day fields that can mean both or either are refused, and each remedy works", async () => {
  await using q = await connect("memory:");
  const daysOf = async (cron: string): Promise<string> => {
    const [schedule, days] = [q.schedule("a", { cron }), [] as number[]];
    await schedule.addTo("jobs", {});
    const times = schedule.pastTimes(new Date("2025-03-01"), new Date("2025-04-01"));
    for await (const { plannedAt } of times) days.push(plannedAt.getUTCDate());
    return days.join();
  };
  for (const [days, both, bothDays, either, eitherDays] of [
    ["1-7 * */7", "1-7 * +*/7", "2", "1-7 * 0-6/7", "1,2,3,4,5,6,7,9,16,23,30"],
    ["*/15 * SUN", "*/15 * +SUN", "16", "1-31/15 * SUN", "1,2,9,16,23,30,31"],
  ])
    for (const time of ["30 6", "0 30 6"]) {
      await assert.rejects(daysOf(`${time} ${days}`), ({ message }: Error) =>
        [both, either].every((remedy) => message.includes(`"${time} ${remedy}"`)),
      );
      assert.equal(await daysOf(`${time} ${both}`), bothDays);
      assert.equal(await daysOf(`${time} ${either}`), eitherDays);
    }
  assert.equal(await daysOf("30 6 */15 * *"), "1,16,31");
  assert.equal(await daysOf("30 6 ? * */7"), "2,9,16,23,30");
});

test("[SCH-13] a weekday that Quartz reads differently is refused, and each remedy works", async () => {
  await using q = await connect("memory:");
  const daysOf = async (cron: string): Promise<string> => {
    const [schedule, days] = [q.schedule("a", { cron }), [] as number[]];
    await schedule.addTo("jobs", {});
    const times = schedule.pastTimes(new Date("2025-03-22"), new Date("2025-03-30"));
    for await (const { plannedAt } of times) days.push(plannedAt.getUTCDate());
    return days.join();
  };
  // The 23rd is a Sunday.
  for (const [weekday, quartz, quartzDays, unix, unixDays] of [
    ["2", "MON", "24", "TUE", "25"],
    ["2-6", "MON-FRI", "24,25,26,27,28", "TUE-SAT", "22,25,26,27,28,29"],
    ["1,7", "SUN,SAT", "22,23,29", "MON,SUN", "23,24"],
    ["6-7", "FRI-SAT", "22,28,29", "SAT-SUN", "22,23,29"],
    ["6#4", "FRI#4", "28", "SAT#4", "22"],
    ["6L", "FRIL", "28", "SATL", "29"],
    ["1-7/4", "SUN-SAT/4", "23,27", "MON-SUN/4", "24,28"],
  ]) {
    await assert.rejects(daysOf(`0 0 12 ? * ${weekday}`), ({ message }: Error) =>
      [quartz, unix].every((remedy) => message.includes(`"0 0 12 ? * ${remedy}"`)),
    );
    assert.equal(await daysOf(`0 0 12 ? * ${quartz}`), quartzDays);
    assert.equal(await daysOf(`0 0 12 ? * ${unix}`), unixDays);
  }
  for (const days of ["* * 2", "? * 0", "? * 0-2", "? * 1-7", "? * */2", "? * MON#4", "? * +2"])
    assert.notEqual(await daysOf(`0 0 12 ${days}`), "");
  assert.equal(await daysOf("0 12 ? * 2"), "25");
});
