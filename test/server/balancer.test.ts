/**
 * Tests a native client that can reach only a load balancer, in virtual time. The members share one
 * replica. Connections to any other address hang, as they do behind a firewall.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { failure } from "../../src/base/errors.ts";
import type { Network } from "../../src/base/ports/network.ts";
import type { Driver } from "../../src/store/driver/api.ts";
import { wrapDriver } from "../../src/store/driver/wrap.ts";
import { cutNetwork, memoryDriver, openClient } from "./cut-network.ts";
import { settleBy, steppedClock } from "./stepped-clock.ts";

const PUT = { kind: "put", key: utf8("k"), value: utf8("v") } as const;
const BALANCER = "http://here:1";
const ADVERTISED = {
  "private addresses": ["http://a:2", "http://b:2", "http://c:2"],
  "the same private address": ["http://a:2", "http://a:2", "http://a:2"],
  "the balancer": [BALANCER, BALANCER, BALANCER],
};

/** A follower that forwards on request. Once it is partitioned, it holds those requests. */
function follower(driver: Driver, urls: readonly string[]): Network & { partition(): void } {
  let leaderUrls = urls.slice(-1);
  const listeners = new Set<() => void>();
  const cluster = {
    urls: () => urls,
    leaderUrls: () => leaderUrls,
    isLeader: false,
    submitCommand: () => assert.fail("unexpected member command"),
    observe: (changed: () => void) => {
      listeners.add(changed);
      return () => listeners.delete(changed);
    },
  };
  const refusal = failure("NOT_LEADER", { object: "test", what: "is a follower", remedy: "" });
  const refusing = wrapDriver(driver, {
    submit: (_request, _caller, done) => done({ ok: false, failure: refusal }),
  });
  const forwarding = wrapDriver(driver, {
    submit: (...given) => (leaderUrls.length > 0 ? driver.submit(...given) : undefined),
  });
  const partition = (): void => {
    leaderUrls = [];
    for (const notify of listeners) notify();
  };
  return { ...cutNetwork(refusing, () => Infinity, { cluster, forwarding }), partition };
}

/** The balancer sends the first `stays` connections to `first`, and the rest to another follower. */
async function start(t: TestContext, urls: readonly string[], stays: number) {
  const driver = await memoryDriver();
  const [time, clock] = steppedClock();
  const [first, second] = [follower(driver, urls), follower(driver, urls)];
  const seen = { dials: 0, connections: 0 };
  const dial: Network["dial"] = (address, ...rest) => {
    seen.dials++;
    if (address.kind !== "tcp" || address.port !== 1) return new Promise(() => {});
    return (seen.connections++ < stays ? first : second).dial(address, ...rest);
  };
  const keyspace = await openClient({ dial }, clock, [1]);
  t.after(() => keyspace.close().then(() => driver.close()));
  const putWithin = (timeoutMs: number): Promise<unknown> =>
    settleBy(time, time.monotonicMs() + timeoutMs, keyspace.call(PUT, { timeoutMs }));
  return { first, seen, putWithin };
}

for (const [what, urls] of Object.entries(ADVERTISED)) {
  test(`[REM-23] a client leaves a partitioned follower if the members advertise ${what}`, async (t) => {
    const { first, putWithin } = await start(t, urls, 3);
    await putWithin(2_000);
    first.partition();
    await putWithin(5_000);
  });

  test(`[REM-17] a client backs off from a partitioned follower if the members advertise ${what}`, async (t) => {
    const { first, seen, putWithin } = await start(t, urls, Infinity);
    await putWithin(2_000);
    first.partition();
    await assert.rejects(putWithin(20_000), { code: "TIMEOUT" });
    assert.ok(seen.dials > 10 && seen.dials <= 40, `${seen.dials} attempts`);
  });
}
