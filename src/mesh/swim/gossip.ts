/**
 * Spreads reports and the user's broadcasts. In each round, a member sends what it has recently
 * learned to three others. The number of rounds grows with the logarithm of the size of the mesh.
 *
 * Invariants:
 * - An idle member starts a round as soon as it has news, and then waits one gossip interval.
 * - Reports go before broadcasts, and items with fewer rounds go first.
 * - A round counts even if there is nobody to send to. A partition therefore stores up no old news.
 * - A broadcast is delivered at most once, and never travels with a probe.
 *
 * Source: SWIM §4.1. The separate gossip rounds are those of memberlist.
 */
import { intervalMs, packetOf, send, pickMembers, trim, type Core, type Queued } from "./core.ts";
import {
  MEMBERS_MAX,
  sizeOf,
  type Broadcast,
  type Message,
  type Packet,
  type Report,
} from "./messages.ts";

const FANOUT = 3;
/** The most packets that one member gets in one round. */
const PACKETS_MAX = 8;
/** The most broadcasts that wait, and how far one may lag behind the newest of its origin. */
const BROADCASTS_MAX = 1_024;
/** Each of a packet's two lists may need another byte for its length. */
const LENGTH_BYTES = 2;

/** Queues `report`, in place of an older one about the same member. */
export function spread(core: Core, report: Report): void {
  core.news.delete(report.name);
  core.news.set(report.name, { item: report, bytes: sizeOf(report), rounds: 0 });
  if (trim(core.news, MEMBERS_MAX)) core.counts.dropped++;
}

/** Queues `broadcast`. A full queue drops its oldest one. */
export function spreadBroadcast(core: Core, broadcast: Broadcast): void {
  core.broadcasts.push({ item: broadcast, bytes: sizeOf(broadcast), rounds: 0 });
  if (core.broadcasts.length <= BROADCASTS_MAX) return;
  core.broadcasts.shift();
  core.counts.dropped++;
}

export function receiveBroadcast(core: Core, broadcast: Broadcast): void {
  if (broadcast.startId === core.me.startId || !markSeen(core, broadcast)) return;
  core.output.broadcasts.push(broadcast);
  spreadBroadcast(core, broadcast);
}

/** Returns false if the broadcast was seen before, or is too old to tell. */
function markSeen(core: Core, { startId, sequence }: Broadcast): boolean {
  const seen = core.seen.get(startId) ?? { highest: sequence, bits: 0n };
  const highest = Math.max(seen.highest, sequence);
  if (highest - sequence >= BROADCASTS_MAX) return false;
  const shift = BigInt(Math.min(highest - seen.highest, BROADCASTS_MAX));
  const bits = BigInt.asUintN(BROADCASTS_MAX, seen.bits << shift);
  const bit = 1n << BigInt(highest - sequence);
  if ((bits & bit) !== 0n) return false;
  core.seen.delete(startId);
  core.seen.set(startId, { highest, bits: bits | bit });
  trim(core.seen, 2 * MEMBERS_MAX);
  return true;
}

export function gossipDueMs(core: Core): number {
  return core.news.size + core.broadcasts.length > 0 ? core.nextGossipMs : Infinity;
}

export function gossipIfDue(core: Core): void {
  if (gossipDueMs(core) > core.nowMs) return;
  core.nextGossipMs = core.nowMs + intervalMs(core, "gossip");
  const targets = pickMembers(core, core.ungossiped, FANOUT);
  const waiting = [...byRounds(core.news.values()), ...byRounds(core.broadcasts)];
  const room = roomIn(core, packetOf(core, { kind: "gossip", broadcasts: [] }));
  for (let count = 0; count < PACKETS_MAX && waiting.length > 0; count++) {
    const reports: Report[] = [];
    const broadcasts: Broadcast[] = [];
    for (const queued of waiting.splice(0, Math.max(1, countFitting(waiting, room)))) {
      queued.rounds++;
      if ("payload" in queued.item) broadcasts.push(queued.item);
      else reports.push(queued.item);
    }
    const packet = packetOf(core, { kind: "gossip", broadcasts }, reports);
    for (const { name, address } of targets) send(core, address, packet, core.streamOnly.has(name));
  }
  const limit = roundsOf(core.live.size + 1);
  for (const [name, { rounds }] of core.news) if (rounds >= limit) core.news.delete(name);
  core.broadcasts = core.broadcasts.filter(({ rounds }) => rounds < limit);
}

/** Returns a packet with `message` and `reports`, filled up with the newest queued reports. */
export function withNews(core: Core, message: Message, reports: readonly Report[] = []): Packet {
  const packet = packetOf(core, message, reports);
  if (core.news.size === 0) return packet;
  const waiting = byRounds(core.news.values());
  const fitting = waiting.slice(0, countFitting(waiting, roomIn(core, packet)));
  return { ...packet, reports: [...reports, ...fitting.map(({ item }) => item)] };
}

/** Enough rounds for 4 ⌈log₁₀(n + 1)⌉ transmissions, and at least three. */
function roundsOf(members: number): number {
  return Math.max(3, Math.ceil((4 * Math.ceil(Math.log10(members + 1))) / FANOUT));
}

function byRounds<T>(items: Iterable<Queued<T>>): Queued<T>[] {
  return [...items].toSorted((a, b) => a.rounds - b.rounds);
}

function roomIn(core: Core, packet: Packet): number {
  return core.packetBytesMax - sizeOf(packet) - LENGTH_BYTES;
}

function countFitting(items: readonly Queued<unknown>[], room: number): number {
  let total = 0;
  const count = items.findIndex(({ bytes }) => (total += bytes) > room);
  return count < 0 ? items.length : count;
}
