/**
 * Runs each bulk action on PostgreSQL while workers are busy with the same object. `QUORATE_ITEMS`
 * sets the number of items, such as 50000.
 */
import assert from "node:assert/strict";
import { after, before, describe, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define, type Quorate, type Work } from "../../../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { take, upTo } from "../../support/shorthands.ts";
import { onError } from "./subjects.ts";

const ITEMS = Number(process.env["QUORATE_ITEMS"] ?? 300);
/** The number of items that are added at once. */
const CHUNK = 500;
/** The payload of the healthy work that keeps the workers busy. The items have a number from 0. */
const HEALTHY = -1;

let server: Awaited<ReturnType<typeof startPostgres>>;
let [q, workers] = [{} as Quorate, [] as Quorate[]];

async function addItems(add: (payloads: number[]) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < ITEMS; at += CHUNK) await add(upTo(ITEMS).slice(at, at + CHUNK));
}

/** Counting 50,000 items is costly, so this polls more rarely than `until`. The suite has a timeout. */
async function poll(condition: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await condition())) await sleep(20 + ITEMS / 100);
}

/** Starts a worker on each of two connections. Disposal stops them. */
function startWorkers(start: (on: Quorate, signal: AbortSignal) => Work): AsyncDisposable {
  const stop = new AbortController();
  const ends = workers.map((on) => start(on, stop.signal).done);
  return { [Symbol.asyncDispose]: async () => void (stop.abort(), await Promise.all(ends)) };
}

/** Runs `action` while `add` keeps adding healthy work, and reports its duration. */
async function underLoad<T>(
  t: TestContext,
  name: string,
  action: () => Promise<T>,
  add: () => Promise<unknown> = () => Promise.resolve(),
): Promise<T> {
  const [beganAt, over] = [performance.now(), new AbortController()];
  const load = async (): Promise<void> => {
    while (!over.signal.aborted) await Promise.all([add(), add(), sleep(10)]);
  };
  const [result] = await Promise.all([action().finally(() => over.abort()), load()]);
  t.diagnostic(`${name}: ${Math.round(performance.now() - beganAt)} ms`);
  return result;
}

async function retryAndDeleteJobs(t: TestContext): Promise<void> {
  const Jobs = define.queue<number>("failing", { retry: { attempts: 1 } });
  const [jobs, runs] = [q.queue(Jobs), upTo(ITEMS).fill(0)];
  const handle = ({ payload }: { payload: number }): void => {
    if (payload === HEALTHY) return;
    runs[payload] = (runs[payload] ?? 0) + 1;
    throw new Error("a bug");
  };
  await using _ = startWorkers((on, signal) =>
    on.queue(Jobs).work(handle, { concurrency: 64, signal, onError }),
  );
  const allFail = () => poll(async () => (await jobs.explain()).failed === ITEMS);
  const add = () => jobs.add(HEALTHY);
  await addItems((some) => Promise.all(some.map((each) => jobs.add(each))));
  await allFail();
  assert.equal(await underLoad(t, "retryAll", () => jobs.retryAll(), add), ITEMS);
  await allFail();
  assert.equal(await underLoad(t, "cancelAll", () => jobs.cancelAll("failed"), add), ITEMS);
  assert.deepEqual([new Set(runs), (await jobs.explain()).failed], [new Set([2]), 0]);
}

/** Returns a queue whose workers take 100 ms for a job, so that most jobs wait. */
function slowQueue(name: string) {
  const [jobs, started] = [q.queue<number>(name), [] as number[]];
  const handle = ({ payload }: { payload: number }) => sleep(100, started.push(payload));
  const work = () =>
    startWorkers((on, signal) => on.queue<number>(name).work(handle, { concurrency: 8, signal }));
  const isEmpty = async () => (await take(jobs.list({ limit: 1 }))).length === 0;
  return { jobs, started, work, isEmpty };
}

async function cancelReadyJobs(t: TestContext): Promise<void> {
  const { jobs, started, work, isEmpty } = slowQueue("ready");
  await addItems((some) => Promise.all(some.map((each) => jobs.add(each))));
  await using _ = work();
  await poll(() => started.length > 0);
  const count = await underLoad(t, "cancelAll", () => jobs.cancelAll("ready"));
  assert.equal((await jobs.explain()).ready, 0);
  await poll(isEmpty);
  assert.ok(count > 0 && count + started.length >= ITEMS, `${count} and ${started.length}`);
}

async function cancelFlow(t: TestContext): Promise<void> {
  const { jobs, started, work, isEmpty } = slowQueue("cancelled");
  const children = upTo(ITEMS).map((payload) => ({ payload }));
  await using _ = work();
  const { id } = await underLoad(t, "add", () => jobs.add(ITEMS, { children }));
  await poll(() => started.length > 0);
  assert.equal((await jobs.cancel(id)).ok, true);
  // Each of the 16 handlers may have claimed a child that it has not begun.
  const most = started.length + 16;
  await underLoad(t, "cancel", () => poll(isEmpty));
  assert.ok(started.length <= most, `${started.length - most} too many have started`);
}

async function runFlow(t: TestContext): Promise<void> {
  const Jobs = define.queue<number, number>("flow", { keepResultMs: 3_600_000 });
  const children = upTo(ITEMS).map((payload) => ({ payload }));
  await using _ = startWorkers((on, signal) =>
    on.queue(Jobs).work(
      async (job) => {
        if (job.payload < ITEMS) return 1;
        return (await job.children(Jobs)).reduce((sum, { result = 0 }) => sum + result, 0);
      },
      { concurrency: 64, signal },
    ),
  );
  const run = async () => {
    const { id } = await q.queue(Jobs).add(ITEMS, { children });
    return await q.queue(Jobs).result(id);
  };
  assert.deepEqual(await underLoad(t, "add and run", run), { ok: true, value: ITEMS });
}

async function redriveAndDeleteLetters(t: TestContext): Promise<void> {
  const policy = { partitions: 128, retry: { attempts: 1 }, onFailure: "dead-letter" } as const;
  const Events = define.topic<number>("events", policy);
  const [events, runs] = [q.topic(Events), { a: 0, b: 0 }];
  const join = (group: "a" | "b") => {
    const handle = ({ payload }: { payload: number }): void => {
      if (payload === HEALTHY) return;
      runs[group]++;
      throw new Error("a bug");
    };
    return startWorkers((on, signal) =>
      on.topic(Events).work(handle, { group, concurrency: 64, signal, onError }),
    );
  };
  const add = () => events.publish(HEALTHY);
  const hasLetters = async () =>
    runs.a + runs.b >= 2 * ITEMS && (await take(events.deadLetters())).length === 2 * ITEMS;
  await addItems((some) => events.publishMany(some.map((payload) => ({ payload }))));
  await using _a = join("a");
  await using _b = join("b");
  await underLoad(t, "the first attempts", () => poll(hasLetters));
  const all = { ok: true, count: ITEMS };
  assert.deepEqual(await underLoad(t, "redrive", () => events.redrive("a"), add), all);
  await underLoad(t, "the redriven events", () => poll(() => runs.a >= 2 * ITEMS), add);
  assert.deepEqual(await underLoad(t, "discard", () => events.discard("a"), add), all);
  assert.equal((await underLoad(t, "delete", () => events.delete())).ok, true);
  assert.deepEqual(await take(events.deadLetters({ limit: 1 })), []);
}

const timeout = 200_000 + 20 * ITEMS;

describe(`bulk actions on ${ITEMS} items`, { skip: postgresMissing, timeout }, () => {
  before(async () => {
    server = await startPostgres();
    q = await connect(server.url);
    workers = await Promise.all(upTo(2).map(() => connect(server.url)));
  });
  after(async () => {
    await Promise.all([q, ...workers].map((each) => each.close()));
    await server.stop();
  });
  void test("[QUE-11] [QUE-35] all failed jobs are retried, and then deleted", retryAndDeleteJobs);
  void test("[QUE-35] all ready jobs are cancelled", cancelReadyJobs);
  void test("[QUE-43] a cancelled flow starts no more children, and leaves no job", cancelFlow);
  void test("[QUE-44] a flow runs, and its parent reads every result", runFlow);
  void test("[TOP-13] dead letters are redriven, discarded and deleted", redriveAndDeleteLetters);
});
