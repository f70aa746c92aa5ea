/** Tests where a final failure goes if a worker takes it later: to `onError`, or to the logger. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { encodeInstant } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import type { QueueHandle } from "../../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
import { HOUR_MS } from "./fixture.ts";
import { checkQueue, readQueue } from "./invariants.ts";

const LARGE = "p".repeat(20_000);
type Jobs = QueueHandle<unknown>;

async function failNext(jobs: Jobs): Promise<void> {
  await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "no", { final: true });
}

/** Starts a worker. Returns the payloads that `onError` gets, and "logged" for a logged failure. */
async function listen(world: Virtual, jobs: Jobs, handler = (): void => {}): Promise<unknown[]> {
  const told: unknown[] = [];
  const warn = (line: string): void =>
    void told.push(/failed for good: .*no/.test(line) ? "logged" : line);
  Object.assign(world.q.commitment, { logger: { warn } });
  jobs.work(handler, { onError: (_, { payload }) => void told.push(payload) });
  await world.clock.advance(1_000);
  return told;
}

/** Returns the keys of notices, of large payloads and of their counts. */
async function leftovers({ q }: Virtual): Promise<string[]> {
  await checkQueue(q, "q");
  return (await readQueue(q, "q")).map(({ key }) => key).filter((key) => /^q\/q\/[!JN]/.test(key));
}

const ENDS: Record<string, (jobs: Jobs, world: Virtual) => Promise<unknown>> = {
  "has expired": (_, world) => world.clock.advance(2 * HOUR_MS),
  "is deleted": (jobs) => jobs.deleteJob("a"),
  "is replaced": (jobs) => jobs.add("new", { id: "a", replace: true }),
  "is corrected": (jobs) => jobs.retry("a", { payload: `${LARGE}!` }),
  "is retried and done": async (jobs) => {
    await jobs.retry("a");
    await jobs.complete((await jobs.claim()).jobs[0]?.claimId ?? "");
  },
};

for (const payload of ["small", LARGE]) {
  for (const [what, end] of Object.entries(ENDS))
    test(`[WRK-30] the logger gets the failure of a job of ${payload.length} bytes that ${what}`, async () => {
      await using world = await virtual({ strict: true });
      const jobs = world.q.queue("q", { keepFailedMs: HOUR_MS });
      await jobs.add(payload, { id: "a" });
      await failNext(jobs);
      await end(jobs, world);
      assert.deepEqual(await listen(world, jobs), ["logged"]);
      await world.clock.advance(60_000);
      assert.deepEqual(await leftovers(world), []);
    });

  test(`[WRK-30] onError gets each failure of a kept job of ${payload.length} bytes, which is stored once`, async () => {
    await using world = await virtual({ strict: true });
    const jobs = world.q.queue("q");
    await jobs.add(payload, { id: "a" });
    await failNext(jobs);
    await world.clock.advance(10);
    await jobs.retry("a");
    await failNext(jobs);
    const stored = await readQueue(world.q, "q");
    assert.equal(stored.filter(({ value }) => value.includes(payload)).length, 1);
    assert.deepEqual(await listen(world, jobs), [payload, payload]);
  });

  test(`[WRK-30] onError of the failing worker gets a job of ${payload.length} bytes that is not kept`, async () => {
    await using world = await virtual({ strict: true });
    const jobs = world.q.queue("q", { keepFailedMs: 0, retry: { attempts: 1 } });
    await jobs.add(payload);
    assert.deepEqual(await listen(world, jobs, () => assert.fail("no")), [payload]);
  });
}

test("[WRK-30] notices of older data that keep the payload of a deleted job are delivered, and free it", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("q", { keepFailedMs: 0 });
  await jobs.addMany([{ payload: 1 }, { payload: 2 }]);
  await jobs.cancelAll("ready");
  const now = world.clock.now().getTime();
  const notice = (later: number, job: string): string =>
    `!${encodeInstant(now + 24 * HOUR_MS + later)}${job}`;
  const facts = `"error":"no","attempt":1,"attempts":5,"addedAt":${now}`;
  const sharing = [1, 2, 3, 4, 5, 6].map((n) => [
    notice(n, "a2"),
    `{"payloadBytes":20025,${facts}}`,
  ]);
  for (const [key, value = ""] of [
    [notice(0, "a1"), `{${facts},"copy":{"payload":"small"}}`],
    ...sharing,
    ["Ja2", `{"layout":1,"payload":"${LARGE}"}`],
    ["Na2", "6"],
  ])
    await world.q.commitment.keyspace.call({
      kind: "put",
      key: utf8(`q/q/${key}`),
      value: utf8(value),
    });
  const told = await listen(world, jobs);
  await world.clock.advance(60_000);
  assert.deepEqual(told, ["small", ...sharing.map(() => LARGE)]);
  assert.deepEqual(await leftovers(world), []);
});
