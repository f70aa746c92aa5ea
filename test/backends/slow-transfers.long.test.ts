/** On real backends, a transfer that outlasts the session's TTL arrives, and costs no running work. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect as dial, createServer, type Socket } from "node:net";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define, steps } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { leaveWaiting, times, waitForAbort } from "../support/shorthands.ts";
import { until } from "../support/until.ts";
import { etcdMissing, startEtcd } from "./etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "./postgres/postgres-process.ts";
import { redisMissing, startRedis } from "./redis/redis-process.ts";

const RESULT = "x".repeat(1_200_000);
const PACKET_BYTES = 2_000;
/** Rates in kB/s. The second is the slowest that Quorate supports. */
const RATE = { usual: 100, slowest: 62 };
const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const KEPT = { keepResultMs: 600_000 };
const JOBS = { ...KEPT, claimMs: 10_000 };
/** A turn of such a queue outlasts a short transfer, even on a busy machine. */
const LONG_CLAIMS = { ...JOBS, claimMs: 120_000 };
const WAIT = 120_000;
const QUIET = { logger: { warn: () => {} } };

type Direction = "up" | "down";

/** Starts a proxy whose connections share `rate` in turn, in one direction. */
async function slowLink(backendUrl: string, direction: Direction, rate: number) {
  const url = new URL(backendUrl);
  const [port, sockets] = [Number(url.port), new Set<Socket>()];
  let [free, movedBytes, fastBytes, toIgnore] = [Promise.resolve(), 0, 0, 0];
  let onChunk = (_bytes: Buffer): void => {};
  const forward = async (from: Socket, to: Socket): Promise<void> => {
    for await (const bytes of from as AsyncIterable<Buffer>) {
      onChunk(bytes);
      for (let at = 0; at < bytes.length && !from.destroyed && !to.destroyed; at += PACKET_BYTES) {
        const packet = bytes.subarray(at, at + PACKET_BYTES);
        await (free = free.then(() => sleep(packet.length / rate)));
        to.write(packet);
        movedBytes += packet.length;
      }
    }
  };
  const proxy = createServer({ noDelay: true }, (client) => {
    if (toIgnore-- > 0) return void sockets.add(client.on("error", () => {}));
    const server = dial({ port, host: "127.0.0.1", noDelay: true });
    for (const each of [client, server]) sockets.add(each.on("error", () => {}));
    const [from, to] = direction === "up" ? [client, server] : [server, client];
    to.on("data", ({ length }: Buffer) => (fastBytes += length)).pipe(from);
    const end = (): void => void to.destroy();
    forward(from, to).then(end, end);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  url.port = String((proxy.address() as AddressInfo).port);
  return {
    url: url.href,
    /** Resolves when `bytes` have passed in the slow direction. */
    moved: (bytes: number) =>
      until(
        () => movedBytes >= bytes,
        () => `only ${movedBytes} bytes have passed`,
      ),
    /** The bytes that have passed in the fast direction. */
    fastBytes: () => fastBytes,
    /** Lets `change` edit the bytes that go in the slow direction. */
    edit: (change: typeof onChunk) => void (onChunk = change),
    /** Refuses new connections. */
    refuse: () => void proxy.close(),
    /** Accepts the next `count` connections, and never answers them. */
    ignore: (count: number) => void (toIgnore = count),
    stall: (ms: number) => void (free = free.then(() => sleep(ms))),
    slowBytes: () => movedBytes,
    connections: () => sockets.size / 2,
    [Symbol.dispose]: (): void => {
      for (const socket of sockets) socket.destroy();
      proxy.close();
    },
  };
}

/** Opens one direct connection, and one through a slow link. */
async function connectBoth(url: string, direction: Direction, rate = RATE.usual) {
  const link = await slowLink(url, direction, rate);
  const [near, far] = [await connect(url, QUIET), await connect(link.url, QUIET)];
  const close = async (): Promise<void> => {
    await Promise.all([near.close(), far.close()]).finally(link[Symbol.dispose]);
  };
  return { ...link, near, far, [Symbol.asyncDispose]: close };
}

async function checkResults(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const { near, far } = link;
  const done = new AbortController();
  const signals: AbortSignal[] = [];
  const hold = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    signals.push(signal);
    await waitForAbort(done.signal);
  };
  let runs = 0;
  const large = (): string => (runs++, RESULT);
  try {
    const lock = await far.lock("l").acquire();
    signals.push(lock.signal);
    void far
      .once("o", ONCE)
      .run("long", hold)
      .catch(() => {});
    await near.queue("long", JOBS).add(0);
    far.queue("long", JOBS).work(hold);
    await until(
      () => signals.length === 3,
      () => "a handler has not started",
    );
    await far.once("o", ONCE).run("large", large);
    const { id } = await near.queue("large", JOBS).add(0);
    far.queue("large", JOBS).work(large);
    assert.ok((await near.queue("large", JOBS).result(id, { waitMs: 180_000 })).ok);
    assert.equal((await near.once("o", ONCE).get("large"))?.state, "done");
    assert.deepEqual([runs, ...signals.map(({ aborted }) => aborted)], [2, false, false, false]);
  } finally {
    done.abort();
  }
}

/** Without a session, the first request of the spare connection is a procedure. */
async function checkLease(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const { near, far } = link;
  const lease = await far.lock("leased").lease({ ttlMs: 4_000 });
  assert.ok(lease.ok);
  const timeoutMs = 60_000;
  const upload = far.kv.put("k", RESULT.slice(0, 700_000), { timeoutMs });
  await link.moved(30_000);
  const extended = far.lock("leased").extendLease(lease.id, 60_000, { timeoutMs });
  // This takes longer than the lease's TTL.
  await link.moved(550_000);
  assert.equal((await near.lock("leased").lease({ ttlMs: 1_000, waitMs: 0 })).ok, false);
  assert.ok((await Promise.all([extended, upload]))[0].ok);
}

/** The outcome is small, but its commit writes the payload again. */
async function checkKeptPayload(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const { near, far } = link;
  const { id } = await near.queue("kept", JOBS).add(RESULT.slice(0, 900_000));
  far.queue("kept", JOBS).work(() => 1);
  assert.ok((await near.queue("kept", JOBS).result(id, { waitMs: 120_000 })).ok);
  assert.ok(link.slowBytes() < 300_000, `the worker has uploaded ${link.slowBytes()} bytes`);
}

/** Where clients run the procedures, the claim of the first step uploads the run's input. */
async function checkSagaInput(url: string): Promise<void> {
  await using link = await connectBoth(url, "up", RATE.slowest);
  const Import = define.saga<string, { read: number }>("import", { claimMs: 10_000 });
  const run = await link.near.saga(Import).start(RESULT.slice(0, 200_000));
  link.far.saga(Import).work(steps(Import).step("read", { run: ({ input }) => input.length }));
  const end = await run.result({ waitMs: WAIT });
  assert.deepEqual(end.ok && end.results, { read: 200_000 });
}

/** No single upload counts as large. */
async function checkMediumUploads(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const { signal } = await link.far.lock("medium").acquire();
  const [value, before] = [RESULT.slice(0, 50_000), link.connections()];
  await times(24, (at) => link.far.kv.put(`medium/${at}`, value, { timeoutMs: WAIT }));
  assert.ok(!signal.aborted);
  // On etcd, the send window paces these uploads, so a renewal rarely needs the spare connection.
  assert.ok(url.startsWith("etcd") || link.connections() > before);
}

async function checkHeartbeat(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const jobs = link.far.queue("manual");
  await link.near.queue("manual").add(RESULT.slice(0, 900_000));
  const [job] = (await jobs.claim()).jobs;
  assert.ok(job);
  const upload = link.far.kv.put("k", RESULT.slice(0, 700_000), { timeoutMs: WAIT });
  await link.moved(50_000);
  const before = link.fastBytes();
  const extended = jobs.extend(job.claimId, { timeoutMs: WAIT });
  await link.moved(550_000);
  const readBytes = link.fastBytes() - before;
  assert.ok((await Promise.all([extended, upload]))[0].ok);
  assert.ok(readBytes < 300_000, `the connection has read ${readBytes} bytes`);
}

async function checkManualResult(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const jobs = link.far.queue("result", JOBS);
  await jobs.add(0);
  const [job] = (await jobs.claim()).jobs;
  assert.ok(job);
  const timer = setInterval(() => leaveWaiting(jobs.extend(job.claimId)), 2_000);
  const result = RESULT.slice(0, 600_000);
  const completed = jobs.complete(job.claimId, { result, timeoutMs: WAIT });
  assert.ok((await completed.finally(() => clearInterval(timer))).ok);
}

async function checkDeadHandshake(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const [jobs, others] = [link.far.queue("handshake"), link.near.queue("handshake")];
  await others.add(0);
  const [job] = (await jobs.claim()).jobs;
  assert.ok(job);
  const upload = link.far.kv.put("k", RESULT.slice(0, 1_000_000), { timeoutMs: WAIT });
  await link.moved(50_000);
  link.ignore(1);
  const completed = jobs.complete(job.claimId, { timeoutMs: WAIT });
  assert.deepEqual((await others.claim({ waitMs: 12_000 })).jobs, []);
  assert.ok((await Promise.all([completed, upload]))[0].ok);
}

async function checkDownload(url: string): Promise<void> {
  await using link = await connectBoth(url, "down");
  const { id } = await link.near.queue("download", JOBS).add(RESULT.slice(0, 900_000));
  link.far.queue("download", JOBS).work(({ attempt }) => attempt);
  const end = await link.near.queue("download", JOBS).result(id, { waitMs: WAIT });
  assert.equal(end.ok && end.value, 1);
}

/** The first job runs until the second has begun. Without a stall, a claim lasts as long as the download. */
async function checkBusyDownload(url: string, stallMs: number): Promise<void> {
  await using link = await connectBoth(url, "down");
  const [name, done] = [`beside-${stallMs}`, new AbortController()];
  const queueOf = (q: typeof link.near) => q.queue(name, stallMs ? KEPT : JOBS);
  const jobs = queueOf(link.near);
  const first = await jobs.add("small");
  const handler = async (job: { payload: unknown; signal: AbortSignal }): Promise<boolean> => {
    if (job.payload === "small") {
      const before = link.slowBytes();
      await jobs.add(RESULT.slice(0, 1_000_000));
      await link.moved(before + 10_000);
      link.stall(stallMs);
      await waitForAbort(done.signal);
    } else done.abort();
    return !job.signal.aborted;
  };
  queueOf(link.far).work(handler, { concurrency: 2 });
  const end = await jobs.result(first.id, { waitMs: WAIT }).finally(() => done.abort());
  assert.equal(end.ok && end.value, true);
}

async function checkBacklog(url: string): Promise<void> {
  await using link = await connectBoth(url, "down");
  const [jobs, payload] = [link.near.queue("backlog", KEPT), RESULT.slice(0, 30_000)];
  const ids: string[] = [];
  while (ids.length < 60) ids.push((await jobs.add(payload)).id);
  link.far.queue("backlog", KEPT).work(() => {}, { concurrency: ids.length });
  assert.ok((await jobs.result(ids[4] as string, { waitMs: WAIT })).ok);
  const backlogs = link.slowBytes() / (ids.length * payload.length);
  assert.ok(backlogs < 2, `the worker has downloaded the backlog ${backlogs} times`);
}

/** With a larger `afterBytes`, the worker has begun its second download. */
async function checkStop(url: string, afterBytes: number): Promise<void> {
  await using link = await connectBoth(url, "down");
  const [name, stop] = [`stop-${afterBytes}`, new AbortController()];
  const { id } = await link.near.queue(name).add(RESULT);
  const work = link.far.queue(name).work(() => {}, { signal: stop.signal, drainMs: 6_000 });
  await link.moved(afterBytes);
  stop.abort();
  await work.done;
  assert.equal((await link.near.queue(name).get(id))?.state, "ready");
}

/** The first job ends after the stop if `isRunning`. Otherwise the turn with its outcome claims the second. */
async function checkBusyStop(url: string, isRunning: boolean): Promise<void> {
  await using link = await connectBoth(url, "down");
  const [jobs, stop] = [link.near.queue("busy", LONG_CLAIMS), new AbortController()];
  const first = await jobs.add(RESULT.slice(0, 100_000));
  let second = "";
  const handler = async (): Promise<void> => {
    second = (await jobs.add(RESULT.repeat(2))).id;
    if (isRunning) await waitForAbort(stop.signal);
  };
  const options = { signal: stop.signal, drainMs: 18_000, concurrency: isRunning ? 2 : 1 };
  const { done } = link.far.queue("busy", LONG_CLAIMS).work(handler, options);
  await link.moved(300_000);
  stop.abort();
  await done;
  const states = [(await jobs.get(first.id))?.state, (await jobs.get(second))?.state];
  assert.deepEqual(states, ["done", "ready"]);
}

async function checkStopWithoutSpare(url: string, hangs: boolean): Promise<void> {
  await using link = await connectBoth(url, "down");
  // Short turns time out before the handshake has failed.
  const policy = hangs ? KEPT : LONG_CLAIMS;
  const [jobs, stop] = [link.near.queue("alone", policy), new AbortController()];
  const { done } = link.far.queue("alone", policy).work(() => {}, { signal: stop.signal });
  await jobs.result((await jobs.add("small")).id, { waitMs: WAIT });
  if (hangs) link.ignore(Infinity);
  else link.refuse();
  const { id } = await jobs.add(RESULT.slice(0, hangs ? 250_000 : 700_000));
  await link.moved(50_000);
  stop.abort();
  await done;
  assert.equal((await jobs.get(id))?.state, "ready");
}

/** The download outlasts a try on the main connection. */
async function checkStopWithLateSpare(url: string): Promise<void> {
  await using link = await connectBoth(url, "down");
  const [jobs, stop] = [link.near.queue("late"), new AbortController()];
  const { id } = await jobs.add(RESULT);
  link.ignore(1);
  const { done } = link.far.queue("late").work(() => {}, { signal: stop.signal });
  await link.moved(50_000);
  stop.abort();
  await done;
  assert.equal((await jobs.get(id))?.state, "ready");
}

/** The upload outlasts the timeout of the turn. */
async function checkStopInFirstTurn(url: string): Promise<void> {
  await using link = await connectBoth(url, "up");
  const [jobs, stop] = [link.near.queue("first"), new AbortController()];
  const { id } = await jobs.add(0);
  const upload = link.far.kv.put("k", RESULT.slice(0, 700_000), { timeoutMs: WAIT });
  await link.moved(20_000);
  const { done } = link.far.queue("first").work(() => {}, { signal: stop.signal });
  await link.moved(50_000);
  stop.abort();
  await Promise.all([done, upload]);
  // This follows the worker's first turn on the same connection.
  assert.equal((await link.far.queue("first").get(id))?.state, "ready");
}

async function checkKeptAtStop(url: string): Promise<void> {
  using link = await slowLink(url, "up", RATE.slowest);
  await using near = await connect(url, QUIET);
  await using far = await connect(link.url, QUIET);
  const [jobs, stop, count] = [near.queue("kept-at-stop", KEPT), new AbortController(), 30];
  for (let n = 0; n < count; n++) await jobs.add("p".repeat(8_000));
  const stopped = waitForAbort(stop.signal);
  let started = 0;
  const { done } = far.queue("kept-at-stop", KEPT).work(
    async () => {
      started++;
      await stopped;
    },
    { signal: stop.signal, concurrency: count, drainMs: WAIT },
  );
  await until(
    () => started === count,
    () => `only ${started} jobs have started`,
  );
  const before = link.fastBytes();
  stop.abort();
  await done;
  const bytes = link.fastBytes() - before;
  assert.equal((await jobs.explain()).running, 0);
  assert.ok(bytes < 2.5 * count * 8_000, `the stop has downloaded ${bytes} bytes`);
}

/** On the spare connection, a success would have to download its payload in order to delete it. */
async function checkPayloadsAtStop(url: string): Promise<void> {
  await using link = await connectBoth(url, "up", RATE.slowest);
  const [jobs, stop, count] = [link.near.queue("passing"), new AbortController(), 4];
  await times(count, () => jobs.add(RESULT.slice(0, 200_000)));
  const stopped = waitForAbort(stop.signal);
  let started = 0;
  const options = { signal: stop.signal, concurrency: count, drainMs: WAIT };
  const { done } = link.far.queue("passing").work(() => (started++, stopped), options);
  await until(
    () => started === count,
    () => `only ${started} jobs have started`,
  );
  const sent = link.slowBytes();
  const upload = link.far.kv.put("passed", RESULT.slice(0, 900_000), { timeoutMs: WAIT });
  await link.moved(sent + 150_000);
  stop.abort();
  assert.equal(await Promise.race([done.then(() => "stop"), upload]), "stop");
  assert.equal((await jobs.explain()).running, 0);
  await upload;
}

const STOPS: Record<string, (url: string) => Promise<void>> = {
  "an upload that holds up its first turn": checkStopInFirstTurn,
  "its first download": (url) => checkStop(url, 200_000),
  "its second download": (url) => checkStop(url, 1_400_000),
  "a download without a spare connection": (url) => checkStopWithoutSpare(url, false),
  "a download while the spare connection hangs": (url) => checkStopWithoutSpare(url, true),
  "a download whose spare connection opens late": checkStopWithLateSpare,
  "a download beside a running job": (url) => checkBusyStop(url, true),
  "a download that follows a large job": (url) => checkBusyStop(url, false),
};

/** A near client adds and runs jobs of the same queue all the time. */
async function checkBusyQueue(url: string): Promise<void> {
  await using link = await connectBoth(url, "up", RATE.slowest);
  const [near, far] = [link.near.queue<string>("busy", KEPT), link.far.queue("busy", KEPT)];
  const [stop, result] = [new AbortController(), '"é\\ 漢'.repeat(2_000) + RESULT.slice(0, 80_000)];
  const { id } = await near.add("far");
  // The first patch names a round that the backend has not kept.
  let patches = 0;
  link.edit((bytes) => {
    const at = bytes.indexOf(',"patch":[');
    if (at > 0 && ++patches === 1) bytes[at - 1] = bytes[at - 1] === 0x39 ? 0x38 : 0x39;
  });
  let runs = 0;
  const { done } = far.work(
    async () => {
      runs++;
      near.work(({ payload }) => void (runs += Number(payload === "far")));
      stop.abort();
      await sleep(500);
      return result;
    },
    { signal: stop.signal, drainMs: WAIT },
  );
  await until(
    () => runs > 0,
    () => "the job has not started",
  );
  const end = await whileBusy(() => near.add("near"), near.result(id, { waitMs: 40_000 }));
  assert.deepEqual([end.ok && end.value === result, runs], [true, 1]);
  assert.ok(url.startsWith("etcd") || patches > 1, `${patches} patches`);
  await done;
}

async function checkBusySaga(url: string): Promise<void> {
  await using link = await connectBoth(url, "up", RATE.slowest);
  const [Busy, stop] = [define.saga<number, { make: string }>("busy"), new AbortController()];
  const run = await link.near.saga(Busy).start(80_000);
  let runs = 0;
  const make = async ({ input }: { readonly input: number }): Promise<string> => {
    if (input > 0 && ++runs === 1) link.near.saga(Busy).work(list);
    stop.abort();
    await sleep(Math.min(input, 500));
    return RESULT.slice(0, input);
  };
  const list = steps(Busy).step("make", { run: make });
  const { done } = link.far.saga(Busy).work(list, { signal: stop.signal, drainMs: WAIT });
  await until(
    () => runs > 0,
    () => "the step has not started",
  );
  const end = await whileBusy(() => link.near.saga(Busy).start(0), run.result({ waitMs: 40_000 }));
  assert.deepEqual([end.ok && end.results.make.length, runs], [80_000, 1]);
  await done;
}

async function whileBusy<R>(write: () => Promise<unknown>, waiting: Promise<R>): Promise<R> {
  const ended = waiting.then(() => true);
  while (!(await Promise.race([ended, sleep(300, false)]))) await write();
  return await waiting;
}

const BACKENDS = [
  ["PostgreSQL", postgresMissing, startPostgres],
  ["Redis", redisMissing, startRedis],
  ["etcd", etcdMissing, startEtcd],
] as const;

const CHECKS = {
  "a result that takes 12 s costs no lock or claim": checkResults,
  "a lease is extended beside an upload": checkLease,
  "a claim is extended beside an upload, without a download of its payload": checkHeartbeat,
  "a large result of a manual claim is stored, although a timer extends it": checkManualResult,
  "an outcome keeps its claim if the handshake of the spare connection dies": checkDeadHandshake,
  "a kept job with a large payload ends": checkKeptPayload,
  "a saga with a large input begins": checkSagaInput,
  "many medium uploads cost no lock": checkMediumUploads,
  "a payload that takes 9 s to download runs in its first attempt": checkDownload,
  "a busy worker takes a payload that takes 10 s to download": (url: string) =>
    checkBusyDownload(url, 0),
  "a busy worker takes a large payload after a stall": (url: string) =>
    checkBusyDownload(url, 4_000),
  "a worker does not download a whole backlog for each job": checkBacklog,
  "a stop with kept jobs does not download their neighbours again and again": checkKeptAtStop,
  "the outcomes of large payloads pass a transfer": checkPayloadsAtStop,
  "a result is stored, although a near client keeps writing to its queue": checkBusyQueue,
  "a step's result is stored, although a near client keeps starting runs": checkBusySaga,
};

describe("slow transfers", { concurrency: true, timeout: 600_000 }, () => {
  for (const [name, skip, start] of BACKENDS)
    test(`[PROC-SPARE] on ${name}`, { skip }, async (t) => {
      const server = await start();
      t.after(() => server.stop());
      const url = "url" in server ? server.url : `etcd://${server.endpoint}`;
      for (const [title, check] of Object.entries(CHECKS)) await t.test(title, () => check(url));
    });

  for (const [what, check] of Object.entries(STOPS))
    test(`[PROC-SPARE] a worker that stops during ${what} gives the job back`, async (t) => {
      const server = await startServer({ listen: "127.0.0.1:0" });
      t.after(() => server.close());
      await check(server.url);
    });
});
