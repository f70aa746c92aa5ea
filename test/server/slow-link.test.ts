/** Tests a native client of a cluster over a link with a long round trip, in virtual time. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { failure } from "../../src/base/errors.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import type { ByteStream, Network, StreamHandler } from "../../src/base/ports/network.ts";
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
  const driver = await memoryDriver();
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
      const write = stream.write.bind(stream);
      let sentMs = 0;
      // Uploads pass at 10 kB/s.
      stream.write = (bytes) => {
        for (let at = 0; at < bytes.length; at += 1_000) {
          sentMs = Math.max(sentMs, time.monotonicMs()) + (at > 0 ? 100 : 0);
          time.after(sentMs - time.monotonicMs(), () => write(bytes.subarray(at, at + 1_000)));
        }
        return true;
      };
      let arrivalMs = 0;
      link.open.add(stream);
      return {
        drained: () => handler.drained(),
        received: (bytes) => {
          if (link.frozen.has(port)) return;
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
    const member = cutNetwork(port === FOLLOWER ? refusing : driver, () => Infinity, {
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
    putWithin: (ms: number) => within(ms + 1, keyspace.call(PUT, { timeoutMs: ms + 1 })),
    wait: (ms: number) => within(ms, sleep(clock, ms)),
  };
}

for (const roundTripMs of [900, 1_600, 2_400]) {
  test(`[REM-24] a client connects and writes through a follower at a round trip of ${roundTripMs} ms`, async (t) => {
    const { link, states, putWithin } = await start(t, roundTripMs, [FOLLOWER, 2, 1]);
    await putWithin(roundTripMs);
    for (let call = 0; call < 5; call++) await putWithin(roundTripMs);
    assert.deepEqual([states, link.open.size], [["connected"], 1]);
  });

  test(`[REM-24] a client reconnects at a round trip that has grown to ${roundTripMs} ms`, async (t) => {
    const { link, putWithin, wait } = await start(t, 1);
    link.roundTripMs = roundTripMs;
    for (const stream of link.open) stream.destroy();
    await putWithin(3 * roundTripMs);
    const { dials } = link;
    await wait(10_000);
    assert.deepEqual([link.dials, link.open.size], [dials, 1]);
  });
}

for (const roundTripMs of [1_600, 4_000])
  test(`[REM-24] a client keeps its connection when the round trip jumps to ${roundTripMs} ms`, async (t) => {
    const { link, states, putWithin } = await start(t, 1);
    link.roundTripMs = roundTripMs;
    for (let call = 0; call < 8; call++) await putWithin(roundTripMs);
    assert.deepEqual(states, ["connected", "suspended", "connected"]);
    assert.ok(link.dials <= 3, `${link.dials} attempts`);
  });

test("[REM-24] a client on a slow link leaves a frozen member", async (t) => {
  const { link, putWithin } = await start(t, 1_600);
  await putWithin(1_600);
  link.frozen.add(1);
  await putWithin(9_500);
});

test("[REM-24] a client on a slow link does not wait for a leader that it cannot reach", async (t) => {
  const { link, putWithin, wait } = await start(t, 550, [1, FOLLOWER]);
  await wait(2_000);
  link.frozen.add(1);
  await putWithin(3_400);
});

test("[REM-24] new writes wait while the connection is suspended", async (t) => {
  const { link, putWithin } = await start(t, 1);
  link.roundTripMs = 2_000;
  await assert.rejects(putWithin(1_300), { code: "TIMEOUT", outcome: "indefinite" });
  await assert.rejects(putWithin(300), { code: "TIMEOUT", outcome: "definite" });
  await putWithin(2_400);
});

test("[REM-24] an upload does not make a slow link look fast", async (t) => {
  const { keyspace, link, within, wait } = await start(t, 1_400);
  const { dials } = link;
  for (let call = 0; call < 4; call++) {
    await within(4_000, keyspace.call({ ...PUT, value: utf8("v".repeat(20_000)) }));
    await wait(3_000);
  }
  assert.equal(link.dials, dials);
});

for (const port of [1, 2, 3, 4])
  test(`[REM-24] an idle client reconnects over a slow link if only port ${port} answers`, async (t) => {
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
  [link.frozen, link.closed] = [new Set([1]), new Set([2, 3, 4])];
  await assert.rejects(putWithin(21_000), { code: "TIMEOUT" });
  assert.ok(link.dials <= 40, `${link.dials} attempts`);
});

test("[REM-24] a client leaves a member whose link slows gradually", async (t) => {
  const { link, putWithin } = await start(t, 1);
  link.near.add(2);
  for (; link.roundTripMs < 2_000; link.roundTripMs += 100) await putWithin(2_000);
  await putWithin(10);
});

test("[REM-24] occasional replies do not hide that a slow link has become slower", async (t) => {
  const { keyspace, link, putWithin, wait } = await start(t, 600);
  link.near.add(2);
  for (; link.roundTripMs < 3_300; link.roundTripMs += 100) {
    keyspace.call(PUT).catch(() => {});
    await wait(1_200);
  }
  await putWithin(10);
});

test("[REM-24] a client moves from a distant follower to a near leader", async (t) => {
  const { link, putWithin, wait } = await start(t, 400, [FOLLOWER, 1]);
  link.near.add(1);
  await putWithin(400);
  await wait(10);
  await putWithin(10);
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

test("[REM-24] failover is fast again once the link is", async (t) => {
  const { link, putWithin, wait } = await start(t, 1_600);
  await putWithin(1_600);
  link.roundTripMs = 1;
  await wait(2_000);
  link.frozen.add(1);
  await putWithin(1_250);
});

test("[REM-17] overlapping attempts stay few in an outage, and find the member that returns", async (t) => {
  const { link, putWithin } = await start(t, 1);
  link.frozen = new Set([1, 2, FOLLOWER]);
  await assert.rejects(putWithin(20_000), { code: "TIMEOUT" });
  assert.ok(link.dials <= 15 && link.open.size <= 4, `${link.dials}, ${link.open.size} open`);
  link.frozen.delete(2);
  await putWithin(4_600);
});
