/** Tests what handlers and loggers learn about their work. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pino } from "pino";
import { connect, type JobFacts, type Logger } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { until } from "../../support/until.ts";

const retry = { attempts: 2, minMs: 0 };
const fail = () => Promise.reject(new Error("no disk"));

test("[QUE-110] each way to get a job gives its tenant, key, time and number of attempts", async () => {
  await using world = await virtual();
  const [{ q, clock }, seen] = [world, [] as unknown[]];
  const see = ({ tenant, key, addedAt, maxAttempts }: JobFacts) =>
    void seen.push([tenant, key, addedAt, maxAttempts]);
  for (const name of "abc") await q.queue(name).add(1, { tenant: "é/1", key: "%", retry });
  await q.outbox("d").publish(1, { key: "%" });
  const { addedAt } = (await q.queue("a").get("#1")) ?? {};
  await clock.advance(1_000);
  for (const job of (await q.queue("a").claim()).jobs) {
    see(job);
    await q.queue("a").fail(job.claimId, "no", { final: true });
  }
  q.queue("a").work(() => {}, { onError: (_error, job) => see(job) });
  q.queue("b").workBatches((jobs) => jobs.forEach(see), { size: 1 });
  await q.queue("c").claim({ claimMs: 100 });
  q.queue("c").work(see);
  await clock.advance(1_000);
  q.outbox("d").relay(see);
  await clock.advance(1_000);
  const jobs = [2, 2, 2, 3].map((attempts) => ["é/1", "%", addedAt, attempts]);
  assert.deepEqual(seen, [...jobs, [undefined, "%", addedAt, Number.MAX_SAFE_INTEGER]]);
});

test("[QUE-111] extend stores progress and appends lines, but not twice or for a lost claim", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("a");
  await jobs.add(1);
  const { claimId = "" } = (await jobs.claim()).jobs[0] ?? {};
  for (const notes of [{ logs: ["a"] }, { logs: ["a"] }, { progress: 0 }, { logs: ["b", "c"] }, {}])
    await jobs.extend(claimId, notes);
  for (const progress of [1, 0, 0]) await jobs.extend(claimId, { progress, logs: ["d"] });
  await assert.rejects(jobs.extend(claimId, { progress: 1n }), { code: "INVALID" });
  await jobs.release(claimId);
  await jobs.extend(claimId, { progress: 9, logs: ["late"] });
  const { progress, logs } = (await jobs.get("#1")) ?? {};
  assert.deepEqual([progress, logs], [0, ["a", "b", "c", "d", "d"]]);
});

async function failTwice(logger: Logger, lines: readonly unknown[]): Promise<void> {
  await using q = await connect("memory:", { logger });
  const jobs = q.namespace("shop").queue("emails", { retry });
  await jobs.add(1, { id: "x", tenant: "acme" });
  jobs.work(fail);
  await until(
    () => lines.length === 2,
    () => "two lines",
  );
}

test("[WRK-20] pino gets fields and the error, and a final failure has the level error", async () => {
  const lines: { err: Error }[] = [];
  await failTwice(
    pino({ base: null, timestamp: false }, { write: (line) => lines.push(JSON.parse(line)) }),
    lines,
  );
  const job = { queue: "emails", namespace: "shop", id: "x", tenant: "acme", maxAttempts: 2 };
  const msgOf = (attempt: string) => `queue emails: job x, attempt ${attempt}: Error: no disk`;
  assert.deepEqual(
    lines.map(({ err, ...fields }) => (assert.match(err.stack ?? "", /no disk\n +at /), fields)),
    [
      { ...job, level: 40, attempt: 1, isFinal: false, msg: msgOf("1 of 2") },
      { ...job, level: 50, attempt: 2, isFinal: true, msg: msgOf("2 of 2, failed for good") },
    ],
  );
});

test("[WRK-20] console gets one text with the stack", async (t) => {
  const lines: unknown[] = [];
  for (const level of ["warn", "error"] as const)
    t.mock.method(console, level, (line: string, ...more: unknown[]) =>
      lines.push([level, /no disk\n +at /.test(line), ...more]),
    );
  await failTwice(console, lines);
  assert.deepEqual(lines, [
    ["warn", true],
    ["error", true],
  ]);
});
