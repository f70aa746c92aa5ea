/**
 * The state of one member, and the helpers that all parts of the protocol share.
 *
 * Invariants:
 * - The state is plain data, so the lab can copy and compare it.
 * - Every time is on the member's running clock, which stops while its process is blocked.
 * - Every interval is a multiple of the probe interval. The ratios are memberlist's for a LAN.
 */
import { sizeOf, type Broadcast, type Message, type Packet, type Report } from "./messages.ts";
import type { Rules } from "./rules.ts";

/** The intervals of the protocol, as multiples of the probe interval. */
const INTERVALS = { probe: 1, ack: 0.5, nack: 0.4, gossip: 0.2, stall: 0.1, retry: 3, sync: 30 };
/** The most probe intervals that one probe takes, at the worst local health. */
const SLOWDOWN_MAX = 8;

export interface Send {
  readonly to: string;
  readonly packet: Packet;
  /** True if the packet needs a stream. Otherwise it may go as a datagram. */
  readonly isReliable: boolean;
}

/** What the member asks its driver to do. */
export interface Output {
  readonly sends: Send[];
  /** The new report of each member whose state, start or tags changed, in order. */
  readonly changes: Report[];
  /** The broadcasts of other members. Each appears at most once. */
  readonly broadcasts: Broadcast[];
  /** Other live processes with this member's name. The status tells which one has kept it. */
  readonly conflicts: Report[];
}

/** `left` and `displaced` are final. A displaced member has lost its name to another process. */
export type Status = "running" | "leaving" | "left" | "displaced";

export interface Probe {
  readonly id: number;
  readonly target: Report;
  /** When to ask other members. Infinity once they have been asked. */
  indirectAtMs: number;
  /** The helpers that have not answered. */
  silent: string[];
  hasHelpers: boolean;
}

/** A ping on behalf of another member. */
export interface Relay {
  readonly to: string;
  readonly probe: number;
  readonly target: Pick<Report, "name" | "startId">;
  nackAtMs: number;
  readonly endMs: number;
}

export interface Suspicion {
  readonly sinceMs: number;
  /** True if another member has declared the suspect dead. */
  isDeclared: boolean;
}

export interface Queued<T> {
  readonly item: T;
  readonly bytes: number;
  rounds: number;
}

/** The sequence numbers seen from one origin. Bit `i` stands for `highest - i`. */
export interface Seen {
  readonly highest: number;
  readonly bits: bigint;
}

export interface Core {
  readonly probeIntervalMs: number;
  readonly packetBytesMax: number;
  readonly random: (bound: number) => number;
  readonly rules: Rules;
  me: Report;
  status: Status;
  nowMs: number;
  /** No probe fails and no suspect dies before this time. */
  graceUntilMs: number;
  /** Lifeguard's local health multiplier, from 1 (healthy) to `SLOWDOWN_MAX`. */
  slowdown: number;
  /** How often a live report about a later start of this name has outranked this member. */
  contests: number;
  output: Output;
  readonly counts: { stalls: number; refutations: number; dropped: number };

  /** The other members that are alive or suspect, by name. */
  readonly live: Map<string, Report>;
  /** The members that are dead or have left, oldest first. */
  readonly dead: Map<string, Report>;
  readonly suspicions: Map<string, Suspicion>;
  /** The XOR of the hashes of the reports in `live`. */
  liveHash: number;

  probe: Probe | undefined;
  nextProbeMs: number;
  lastProbeId: number;
  /** The members that have not been picked in this pass. */
  readonly unprobed: string[];
  readonly relays: Map<number, Relay>;
  /** The members whose last ack came only over a stream. */
  readonly streamOnly: Set<string>;

  readonly news: Map<string, Queued<Report>>;
  broadcasts: Queued<Broadcast>[];
  lastSequence: number;
  readonly seen: Map<string, Seen>;
  nextGossipMs: number;
  readonly ungossiped: string[];

  seeds: readonly string[];
  hasSynced: boolean;
  nextDigestMs: number;
  nextRetryMs: number;
  /** The earliest time at which another member can make this one start a sync. */
  nextSyncMs: number;
}

export function emptyOutput(): Output {
  return { sends: [], changes: [], broadcasts: [], conflicts: [] };
}

export function intervalMs(core: Core, name: keyof typeof INTERVALS): number {
  return Math.ceil(core.probeIntervalMs * INTERVALS[name]);
}

export function isLive({ state }: Report): boolean {
  return state === "alive" || state === "suspect";
}

export function reportOf(core: Core, name: string): Report | undefined {
  return core.live.get(name) ?? core.dead.get(name);
}

export function changeSlowdown(core: Core, by: number): void {
  if (!core.rules.awareProbes) return;
  core.slowdown = Math.max(1, Math.min(core.slowdown + by, SLOWDOWN_MAX));
}

export function packetOf(core: Core, message: Message, reports: readonly Report[] = []): Packet {
  const { name, startId, address, incarnation } = core.me;
  return { from: { name, startId, address, incarnation }, message, reports };
}

/** Sends `packet`. One that is too large for a datagram goes over a stream. */
export function send(core: Core, to: string, packet: Packet, isReliable = false): void {
  isReliable ||= sizeOf(packet) > core.packetBytesMax;
  core.output.sends.push({ to, packet, isReliable });
}

/** Removes and returns up to `count` random items. */
export function draw<T>(core: Core, items: T[], count: number): T[] {
  const drawn: T[] = [];
  while (drawn.length < count && items.length > 0)
    drawn.push(...items.splice(core.random(items.length), 1));
  return drawn;
}

/**
 * Returns up to `count` different live members. Each member is picked once in a pass, in random order
 * (SWIM §4.3). `waiting` holds the rest of the current pass.
 */
export function pickMembers(core: Core, waiting: string[], count: number): Report[] {
  const chosen = new Set<Report>();
  while (chosen.size < Math.min(count, core.live.size)) {
    if (waiting.length === 0) waiting.push(...core.live.keys());
    const member = core.live.get(draw(core, waiting, 1)[0] ?? "");
    if (member !== undefined) chosen.add(member);
  }
  return [...chosen];
}

/** Deletes the oldest entry of a map or set that has outgrown `sizeMax`. Returns true if it did. */
export function trim(map: Map<string, unknown> | Set<string>, sizeMax: number): boolean {
  return map.size > sizeMax && map.delete(map.keys().next().value ?? "");
}
