/** Tests how a native client treats members that are silent or late, in virtual time. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { failure } from "../../src/base/errors.ts";
import { prng } from "../../src/base/prng.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import type { ByteStream, Network, StreamHandler } from "../../src/base/ports/network.ts";
import { openSession } from "../../src/mechanisms/membership/session/session.ts";
import { wrapDriver } from "../../src/store/driver/wrap.ts";
import { cutNetwork, memoryDriver, openClient } from "./cut-network.ts";
import { settleBy, steppedClock } from "./stepped-clock.ts";

const PUT = { kind: "put", key: utf8("k"), value: utf8("v") } as const;
const FOLLOWER = 3;
const NOT_LEADER = failure("NOT_LEADER", {
  object: "test",
  what: "is a follower",
  remedy: "",
  details: { leaderUrls: "http://here:1", term: 1 },
});
const CLUSTER = {
  urls: () => [],
  leaderUrls: () => ["http://here:1"],
  isLeader: false,
  submitCommand: () => assert.fail("unexpected member command"),
  observe: () => () => {},
};

/** All ports serve one replica, but `FOLLOWER` only forwards. A handshake is two round trips. */
async function start(t: TestContext, roundTripMs: number, ports = [1, 2, FOLLOWER]) {
  const [driver, other] = [await memoryDriver(), await memoryDriver()];
  t.after(() => other.close());
  const [time, clock] = steppedClock();
  const refusing = wrapDriver(driver, {
    submit: (_request, _caller, done) => done({ ok: false, failure: NOT_LEADER }),
  });
  const link = {
    roundTripMs,
    frozen: new Set<number>(),
    closed: new Set<number>(),
    /** The ports whose round trip is always 1 ms. */
    near: new Set<number>(),
    /** The ports that another cluster has taken over. */
    foreign: new Set<number>(),
    /** The connections that deliver nothing more, although they stay open. */
    dead: new Set<ByteStream>(),
    /** The connections that do not keep the process alive. */
    idle: new Set<ByteStream>(),
    dials: 0,
    open: new Set<ByteStream>(),
  };
  const dial: Network["dial"] = async (address, attach, signal) => {
    const port = address.kind === "tcp" ? address.port : 0;
    link.dials++;
    const delayMs = (): number => (link.near.has(port) ? 1 : link.roundTripMs);
    await sleep(clock, delayMs());
    if (link.closed.has(port)) throw new Error("connection refused");
    const delayed = (stream: ByteStream): StreamHandler => {
      const handler = attach(stream);
      stream.keepAlive = (hold) => void (hold ? link.idle.delete(stream) : link.idle.add(stream));
      let arrivalMs = 0;
      link.open.add(stream);
      return {
        drained: () => handler.drained(),
        received: (bytes) => {
          if (link.frozen.has(port) || link.dead.has(stream)) return;
          arrivalMs = Math.max(arrivalMs, time.monotonicMs() + delayMs());
          time.after(arrivalMs - time.monotonicMs(), () => {
            if (link.open.has(stream)) handler.received(bytes);
          });
        },
        closed: (reason) => {
          link.open.delete(stream);
          handler.closed(reason);
        },
      };
    };
    const own = port === FOLLOWER ? refusing : driver;
    const member = cutNetwork(link.foreign.has(port) ? other : own, () => Infinity, {
      clock,
      forwarding: driver,
      cluster: port === FOLLOWER ? CLUSTER : undefined,
    });
    return await member.dial(address, delayed, signal);
  };
  const within = <T>(ms: number, work: Promise<T>): Promise<T> =>
    settleBy(time, time.monotonicMs() + ms, work);
  const keyspace = await within(2 * roundTripMs, openClient({ dial }, clock, ports));
  t.after(() => keyspace.close().then(() => driver.close()));
  const states: string[] = [];
  keyspace.observe((state) => states.push(state));
  return {
    link,
    keyspace,
    within,
    states,
    startSession: () =>
      within(10, openSession(keyspace, clock, { ttlMs: 10_000, entropy: prng(1) })),
    putWithin: (ms: number) => within(ms + 1, keyspace.call(PUT, { timeoutMs: ms + 1 })),
    wait: (ms: number) => within(ms, sleep(clock, ms)),
  };
}

test("[REM-24] at a round trip of 300 ms, a client follows a redirect and keeps that connection", async (t) => {
  const { link, states, putWithin, wait } = await start(t, 300, [FOLLOWER, 2, 1]);
  await putWithin(1_300);
  for (let call = 0; call < 5; call++) await putWithin(300);
  await wait(10_000);
  assert.deepEqual([states, link.dials, link.open.size], [["connected"], 2, 1]);
});

test("[REM-24] a client stays with a member that answers after a pause", async (t) => {
  const { link, states, putWithin } = await start(t, 1);
  const [first] = link.open;
  link.roundTripMs = 1_600;
  await putWithin(1_600);
  link.roundTripMs = 1;
  await putWithin(1_000);
  assert.deepEqual(states, ["connected", "suspended", "connected"]);
  assert.ok(first !== undefined && link.open.has(first));
});

for (const [roundTripMs, withinMs] of [
  [1, 1_250],
  [300, 2_200],
] as const)
  test(`[REM-24] at a round trip of ${roundTripMs} ms, a client leaves a frozen member`, async (t) => {
    const { link, putWithin } = await start(t, roundTripMs);
    await putWithin(roundTripMs);
    link.frozen.add(1);
    await putWithin(withinMs);
  });

test("[REM-24] new writes wait while the connection is suspended", async (t) => {
  const { link, putWithin } = await start(t, 1);
  link.roundTripMs = 2_000;
  await assert.rejects(putWithin(1_300), { code: "TIMEOUT", outcome: "indefinite" });
  await assert.rejects(putWithin(300), { code: "TIMEOUT", outcome: "definite" });
  await putWithin(2_400);
});

for (const port of [1, 2, 3, 4])
  test(`[REM-24] an idle client reconnects if only port ${port} answers, and late`, async (t) => {
    const { link, states, wait } = await start(t, 1, [1, 2, 3, 4]);
    link.roundTripMs = 2_000;
    link.frozen = new Set([1, 2, 3, 4].filter((each) => each !== port));
    for (const stream of link.open) stream.destroy();
    await wait(9_000);
    assert.deepEqual(states, ["connected", "suspended", "connected"]);
  });

test("[REM-4] an idle client leaves a gap without attempts, in which its process can exit", async (t) => {
  const { link, wait } = await start(t, 1);
  link.frozen = new Set([1, 2, FOLLOWER]);
  for (const stream of link.open) stream.destroy();
  await wait(9_510);
  assert.equal(link.open.size, 0);
  await wait(100);
  assert.equal(link.open.size, 1);
});

test("[REM-24] a call does not wait for that gap", async (t) => {
  const { link, putWithin, wait } = await start(t, 1);
  link.frozen = new Set([1, 2, FOLLOWER]);
  for (const stream of link.open) stream.destroy();
  await wait(6_500);
  link.frozen.clear();
  await putWithin(100);
});

test("[REM-17] a silent endpoint does not reset the backoff for those that refuse", async (t) => {
  const { link, putWithin } = await start(t, 1, [1, 2, 3, 4]);
  link.frozen = new Set([1]);
  link.closed = new Set([2, 3, 4]);
  await assert.rejects(putWithin(21_000), { code: "TIMEOUT" });
  assert.ok(link.dials <= 40, `${link.dials} attempts`);
});

test("[REM-24] writes keep their order when the link to a follower slows", async (t) => {
  const { keyspace, link, within, wait } = await start(t, 1, [FOLLOWER, 1]);
  link.roundTripMs = 700;
  const puts = [];
  for (; puts.length < 40; await wait(50)) puts.push(keyspace.call(PUT));
  const revisions = (await within(9_000, Promise.all(puts))).map(({ revision }) => revision);
  assert.deepEqual(
    revisions,
    revisions.toSorted((a, b) => a - b),
  );
});

test("[REM-17] overlapping attempts stay few in an outage, and find the member that returns", async (t) => {
  const { link, putWithin } = await start(t, 1);
  link.frozen = new Set([1, 2, FOLLOWER]);
  await assert.rejects(putWithin(20_000), { code: "TIMEOUT" });
  assert.ok(link.dials <= 15 && link.open.size <= 4, `${link.dials}, ${link.open.size} open`);
  link.frozen.delete(2);
  await putWithin(4_600);
});

test("[REM-24] a cluster does not count as replaced while a slow attempt may still reach it", async (t) => {
  const { link, putWithin } = await start(t, 1, [1, 2, 4]);
  link.near = link.foreign = new Set([2, 4]);
  link.roundTripMs = 2_000;
  for (const stream of link.open) stream.destroy();
  await putWithin(7_000);
});

test("[REM-24] a cluster counts as replaced once its last endpoint has stayed silent", async (t) => {
  const { link, putWithin } = await start(t, 1, [1, 2, 4]);
  [link.foreign, link.frozen] = [new Set([2, 4]), new Set([1])];
  for (const stream of link.open) stream.destroy();
  await assert.rejects(putWithin(9_000), /a new or restored cluster has its addresses/);
});

test("[REM-24] a session survives a dead connection to its only server", async (t) => {
  const { link, startSession, wait } = await start(t, 1, [1]);
  const session = await startSession();
  link.dead = new Set(link.open);
  await wait(20_000);
  assert.deepEqual([session.signal.reason, link.dials, link.open.size], [undefined, 2, 1]);
});

test("[REM-7] a client closes a connection after 8 s of silence", async (t) => {
  const { link, putWithin, wait } = await start(t, 1, [1]);
  link.frozen = link.closed = new Set([1]);
  await assert.rejects(putWithin(7_900), { code: "TIMEOUT" });
  assert.equal(link.open.size, 1);
  await wait(200);
  assert.equal(link.open.size, 0);
});

test("[REM-4] attempts to reach a silent server keep the process alive only during a call", async (t) => {
  const { link, putWithin, wait } = await start(t, 1, [1]);
  link.frozen.add(1);
  await assert.rejects(putWithin(4_000), { code: "TIMEOUT" });
  assert.deepEqual([link.open.size, link.idle.size], [2, 2]);
  const put = putWithin(1_000);
  assert.equal(link.idle.size, 0);
  await assert.rejects(put, { code: "TIMEOUT" });
  await wait(3_008);
  assert.equal(link.open.size, 0, "a gap follows the attempt");
});

test("[REM-24] a renewal does not wait while the connection is suspended", async (t) => {
  const { keyspace, link, putWithin, within } = await start(t, 1);
  link.roundTripMs = 2_000;
  await assert.rejects(putWithin(1_300), { code: "TIMEOUT" });
  await within(2_001, keyspace.call({ kind: "leaseKeepAlive", id: 1n }));
});

test("[EPO-9] a cluster does not count as replaced while its last member restarts", async (t) => {
  const { link, putWithin, wait } = await start(t, 1, [1, 2, 4]);
  [link.foreign, link.closed] = [new Set([2, 4]), new Set([1])];
  for (const stream of link.open) stream.destroy();
  await assert.rejects(putWithin(4_000), { code: "TIMEOUT" });
  await wait(900);
  link.closed.clear();
  await putWithin(4_000);
});

test("[EPO-9] a cluster counts as replaced once its last endpoint has kept refusing", async (t) => {
  const { link, putWithin } = await start(t, 1, [1, 2, 4]);
  [link.foreign, link.closed] = [new Set([2, 4]), new Set([1])];
  for (const stream of link.open) stream.destroy();
  await assert.rejects(putWithin(9_000), /a new or restored cluster has its addresses/);
});

test("[REM-24] an earlier pause of the only server does not delay the next dial", async (t) => {
  const { link, putWithin, wait } = await start(t, 1, [1]);
  link.roundTripMs = 4_000;
  await putWithin(4_000);
  link.roundTripMs = 1;
  await wait(10_000);
  link.dead = new Set(link.open);
  await putWithin(4_100);
});
