/** Tests the per-address limit on stream resets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { subscriberOf, ResetLimiter } from "./reset-limiter.ts";

/** Records `tries` resets at one instant, and returns how many were allowed. */
function allowed(
  resetLimiter: ResetLimiter,
  address: string,
  nowMs: number,
  tries: number,
): number {
  let count = 0;
  for (let at = 0; at < tries; at++) if (resetLimiter.countReset(address, nowMs)) count++;
  return count;
}

test("[H2-11] after an address exceeds the stream reset limit, its new connections are delayed for one second", () => {
  const resetLimiter = new ResetLimiter();
  assert.equal(resetLimiter.penaltyMs("10.0.0.1", 0), 0);
  assert.equal(allowed(resetLimiter, "10.0.0.1", 0, 12_000), 12_000);
  assert.equal(allowed(resetLimiter, "10.0.0.1", 0, 12_000), 8_000);
  assert.equal(resetLimiter.penaltyMs("10.0.0.1", 0), 1_000);
  assert.equal(resetLimiter.penaltyMs("::ffff:10.0.0.1", 400), 600);
  assert.equal(resetLimiter.penaltyMs("10.0.0.2", 0), 0, "another address is not affected");
  assert.equal(allowed(resetLimiter, "10.0.0.2", 0, 20_000), 20_000);
  assert.equal(resetLimiter.penaltyMs("10.0.0.1", 1_000), 0);
  // Resets over the limit also use up the address's allowance, which refills at 2,000 resets per
  // second.
  assert.equal(allowed(resetLimiter, "10.0.0.1", 1_000, 1), 0);
  assert.equal(allowed(resetLimiter, "10.0.0.1", 12_000, 30_000), 19_999);
});

test("[H2-11] at most 4,096 addresses are tracked, and further addresses share one limit", () => {
  const resetLimiter = new ResetLimiter();
  const address = (at: number): string => `10.1.${at >> 8}.${at & 255}`;
  for (let at = 0; at < 4_096; at++) assert.equal(allowed(resetLimiter, address(at), 0, 5), 5);
  // Once the table is full, all new addresses share one reset limit.
  let shared = 0;
  for (let at = 4_096; at < 10_000; at++) shared += allowed(resetLimiter, address(at), 0, 5);
  assert.equal(shared, 20_000);
  assert.equal(resetLimiter.penaltyMs(address(9_999), 0), 1_000);
  assert.equal(resetLimiter.penaltyMs(address(0), 0), 0);
  // Addresses whose allowance has refilled are evicted to make space.
  assert.equal(allowed(resetLimiter, address(9_999), 60_000, 20_000), 20_000);
  assert.equal(resetLimiter.penaltyMs(address(9_999), 60_000), 0);
});

test("[H2-11] IPv6 addresses are grouped by their /64 prefix", () => {
  for (const [address, network] of [
    ["127.0.0.1", "127.0.0.1"],
    ["::ffff:127.0.0.1", "127.0.0.1"],
    ["2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"],
    ["2001:db8:1:2::6", "2001:db8:1:2::/64"],
    ["2001:db8::6", "2001:db8:0:0::/64"],
    ["2001:db8::3:4:5:6", "2001:db8:0:0::/64"],
    ["fe80::1", "fe80:0:0:0::/64"],
    ["::1", "0:0:0:0::/64"],
    ["", ""],
  ] as const)
    assert.equal(subscriberOf(address), network);
});
