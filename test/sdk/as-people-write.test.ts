/** Input with one clear meaning is accepted. Input with two is refused, and the error names both. */
/// <reference lib="esnext.temporal" />
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, define, JobError, steps } from "../../src/sdk/index.ts";
import { postgres } from "../../src/sdk/postgres.ts";
import { virtual } from "../../src/testing/virtual.ts";

const NINE = "2026-01-01T09:00:00.000Z";
const HOUR_MS = 3_600_000;
const INSTANTS = {
  Instant: Temporal.Instant.from(NINE),
  ZonedDateTime: Temporal.ZonedDateTime.from("2026-01-01T10:00[Europe/Berlin]"),
};

for (const [kind, at] of Object.entries(INSTANTS))
  test(`[API-INPUT] a Temporal.${kind} starts a job, a retry, a schedule and a saga's step`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const starts = new Map<string, string>();
    const note = (what: string): void => void starts.set(what, clock.now().toISOString());
    const jobs = q.queue<string>("jobs");
    jobs.work(
      ({ payload, attempt }) => {
        if (payload === "retry" && attempt === 1) throw new JobError("later", { retry: { at } });
        note(payload);
      },
      { onError: () => {} },
    );
    await jobs.add("job", { at });
    await jobs.add("retry");
    await q.schedule("once", { at }).addTo("jobs", "schedule");
    const Wait = define.saga("wait");
    const list = steps(Wait).sleep("nap", { at });
    q.saga(Wait).work(list.step("wake", { run: () => note("saga") }));
    await q.saga(Wait).start(null);
    await clock.advance(10 * HOUR_MS);
    const expected = { job: NINE, retry: NINE, schedule: NINE, saga: NINE };
    assert.deepEqual(Object.fromEntries(starts), expected);
  });

test("[API-INPUT] a Temporal.Duration delays a job, unless it has months", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  await jobs.add(1, { id: "a", delayMs: Temporal.Duration.from({ hours: 9 }) });
  await world.clock.advance(9 * HOUR_MS - 1);
  assert.equal((await jobs.get("a"))?.state, "delayed");
  await world.clock.advance(1_000);
  assert.equal((await jobs.get("a"))?.state, "ready");
  const month = jobs.add(1, { delayMs: Temporal.Duration.from({ months: 1 }) });
  await assert.rejects(month, { code: "INVALID", message: /P1M.*months/ });
});

test("[API-INPUT] a topic is read from a Temporal.Instant", async () => {
  await using world = await virtual();
  const topic = world.q.topic<string>("events");
  await topic.publish("early");
  await world.clock.advance(10 * HOUR_MS);
  await topic.publish("late");
  const events = topic.read({ from: INSTANTS.Instant, follow: false });
  assert.deepEqual(await Array.fromAsync(events, ({ payload }) => payload), ["late"]);
});

test("[API-INPUT] a time without a zone and an invalid Date are named in the error", async () => {
  await using q = await connect("memory:");
  const add = (at: unknown): Promise<unknown> => q.queue("jobs").add(1, { at: at as Date });
  await assert.rejects(add(new Date("x")), /at is an invalid Date/);
  await assert.rejects(add(Temporal.PlainDateTime.from("2026-01-01T09:00")), /time zone/);
  for (const text of ["2026-01-01T09:00", "2026-02-30T09:00Z", "tomorrow"])
    await assert.rejects(add(text), /with a time and an offset/);
});

test("[API-INPUT] an instant may be text with an offset", async () => {
  await using q = await connect("memory:");
  const reminder = q.schedule("reminder", { at: "2100-01-01T09:00+02:00" });
  await reminder.addTo("jobs", 1);
  assert.deepEqual((await reminder.explain()).next, [{ plannedAt: new Date("2100-01-01T07:00Z") }]);
});

test("[API-INPUT] a number is the same name or key of a limit as its digits", async () => {
  await using q = await connect("memory:");
  await using _held = await q.lock(42).acquire();
  assert.equal((await q.lock("42").tryAcquire()).ok, false);
  const limit = q.limit("api", { rate: "1/h", onOutage: "closed" });
  assert.deepEqual([(await limit.allow(42)).ok, (await limit.allow("42")).ok], [true, false]);
});

test("[API-INPUT] a whole number is the same key or tenant as its digits", async () => {
  await using q = await connect("memory:");
  const ByUser = define.queue<{ user: number }>("jobs", {
    key: ({ user }) => user,
    tenant: ({ user }) => user,
    weight: (tenant) => tenant.length,
  });
  const jobs = q.queue(ByUser);
  await jobs.add({ user: 42 }, { id: "a" });
  await jobs.add({ user: 0 }, { id: "b", key: 42, tenant: "42" });
  const listed = await Array.fromAsync(jobs.list({ tenant: 42 }));
  assert.deepEqual(
    listed.map(({ key, tenant }) => [key, tenant]),
    [
      ["42", "42"],
      ["42", "42"],
    ],
  );
  await assert.rejects(jobs.add({ user: 2 ** 60 }), { code: "INVALID" });

  const topic = q.topic("events", { partitions: 2 });
  await topic.publish(1, { key: 42 });
  const [event] = await Array.fromAsync(topic.read({ from: "beginning", follow: false }));
  assert.equal(event?.key, "42");
});

async function timesOf(cron: string, timeZone: string, day: string): Promise<string[]> {
  await using q = await connect("memory:");
  const schedule = q.schedule("billing", { cron, timeZone });
  await schedule.addTo("jobs", 1);
  const times = schedule.pastTimes(new Date(`${day}T00:00Z`), new Date(`${day}T20:00Z`));
  return await Array.fromAsync(times, ({ plannedAt }) => plannedAt.toISOString().slice(11, 16));
}

test("[SCH-14] [SCH-15] each of several fixed times runs once on the day of a clock change", async () => {
  assert.deepEqual(await timesOf("0 2,14 * * *", "Europe/Berlin", "2026-03-29"), [
    "01:00",
    "12:00",
  ]);
  assert.deepEqual(await timesOf("30 2,14 * * *", "Europe/Berlin", "2026-10-25"), [
    "00:30",
    "13:30",
  ]);
  // Here the clock moves by half an hour, from 02:00 to 02:30.
  const halfHour = await timesOf("15,45 2 * * *", "Australia/Lord_Howe", "2026-10-03");
  assert.deepEqual(halfHour, ["15:30", "15:45"]);
});

test("[API-INPUT] cron accepts a step from a number, and whole names of days and months", async () => {
  assert.deepEqual(await timesOf("5/30 9 * * *", "UTC", "2026-03-02"), ["09:05", "09:35"]);
  assert.deepEqual(await timesOf("0 9 * March Monday-friday", "UTC", "2026-03-02"), ["09:00"]);
});

test("[API-INPUT] an abbreviation of several time zones is refused", async () => {
  for (const [zone, message] of [
    ["BST", /Europe\/London.*Asia\/Dhaka/],
    ["ist", /Asia\/Kolkata.*Europe\/Dublin/],
    ["EST", /America\/New_York.*-05:00/],
  ] as const)
    await assert.rejects(timesOf("0 9 * * *", zone, "2026-07-01"), { code: "INVALID", message });
});

test("[API-INPUT] a PostgreSQL URL may have the harmless parameters of other clients", () => {
  const withQuery = (query: string) => (): unknown =>
    postgres({ url: `postgres://db/app?${query}` });
  for (const query of [
    "connect_timeout=15&connection_limit=5&pool_timeout=0&schema=app",
    "target_session_attrs=read-write&keepalives=1&keepalives_idle=30&pool=5&timezone=UTC",
  ])
    assert.doesNotThrow(withQuery(query));
  for (const query of ["ssl_mode=require", "sslaccept=strict", "target_session_attrs=standby"])
    assert.throws(withQuery(query), { code: "CONFIG" });
  const twoHosts = { url: "postgres://ann@one:5432,two:5432/app" };
  assert.throws(() => postgres(twoHosts), { code: "CONFIG", message: /several hosts/ });
});

test("[API-CAUSE] a long error keeps its cause and its end, wherever it is stored", async () => {
  const logged: string[] = [];
  await using q = await connect("memory:", { logger: { warn: (line) => logged.push(line) } });
  const long = `Failed query: ${"x".repeat(5_000)}`;
  const errors = {
    cause: new Error(long, { cause: new Error("the table does not exist") }),
    end: new Error(`${long} - the table does not exist`),
    chain: new Error(long, { cause: new Error(`the table does not exist: ${long}`) }),
  };
  const jobs = q.queue<keyof typeof errors>("notes", {
    retry: { attempts: 1 },
    keepResultMs: 60_000,
  });
  jobs.work(({ payload }) => Promise.reject(errors[payload]));
  for (const id of ["cause", "end", "chain"] as const) {
    await jobs.add(id, { id });
    await jobs.result(id);
    const error = (await jobs.get(id))?.error ?? "";
    assert.match(error, /^Error: Failed query.*the table does not exist/, id);
    assert.ok(error.length <= 1_000);
  }
  await q.close();
  assert.equal(logged.filter((line) => /^.*the table does not exist/.test(line)).length, 3);
});

test("[API-CAUSE] the short form of an error in the list of ended jobs has its reason", async () => {
  await using q = await connect("memory:");
  const jobs = q.queue("notes", { retry: { attempts: 1 }, keepResultMs: 60_000 });
  const cause = new Error("the table does not exist");
  jobs.work(() => Promise.reject(new Error("x".repeat(5_000), { cause })), { onError: () => {} });
  await jobs.result((await jobs.add(1)).id);
  assert.match(JSON.stringify(await jobs.lastEnded()), /the table does not exist/);
});
