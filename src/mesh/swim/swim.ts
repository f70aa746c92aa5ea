/**
 * One member of a SWIM group with Lifeguard, as a state machine without I/O.
 *
 * The driver passes inputs, each with the time of a monotonic clock. After each input it calls
 * `ready()` and carries out the output. It calls `tick()` at `nextTickMs`, which any input can change.
 *
 * Invariants:
 * - The same inputs and random numbers give the same outputs.
 * - An input long after `nextTickMs` shows that the process was blocked. That time does not count,
 *   and the member reads its waiting packets before it accuses anybody.
 * - A member that has left or was displaced ignores all inputs.
 *
 * The sources are in `rules.ts`, and the specification is `docs/internals/spec/swim.md`.
 */
import { assert, unreachable } from "../../base/assert.ts";
import {
  changeSlowdown,
  emptyOutput,
  intervalMs,
  reportOf,
  send,
  type Core,
  type Output,
  type Status,
} from "./core.ts";
import {
  gossipDueMs,
  gossipIfDue,
  receiveBroadcast,
  spread,
  spreadBroadcast,
  withNews,
} from "./gossip.ts";
import { PAYLOAD_BYTES_MAX, tagsFit, type Packet, type Report, type Sender } from "./messages.ts";
import { probeDueMs, probeIfDue, receiveAck, receiveNack, receivePingRequest } from "./probe.ts";
import { type Rules, RULES } from "./rules.ts";
import { join, receiveDigest, receiveSync, startSync, syncDueMs, syncIfDue } from "./sync.ts";
import { announce, deathDueMs, declareDeaths, learn, outranks } from "./table.ts";

/** The driver must check the name, start id, address and tags against the limits of a packet. */
export interface SwimOptions extends Pick<Report, "name" | "startId" | "address" | "tags"> {
  /** The wall clock. It is the first incarnation, so a restart usually needs no refutation. */
  readonly startedAtMs: number;
  /** Default: 1,000. All other intervals are multiples of it. */
  readonly probeIntervalMs?: number | undefined;
  /** The largest encoded packet that may go as a datagram. Default: 1,300. */
  readonly packetBytesMax?: number | undefined;
  /** Returns a uniform integer in [0, bound). */
  readonly random: (bound: number) => number;
}

export interface SwimStats {
  /** How many times longer than usual a probe takes, from 1 (healthy) to 8. */
  readonly slowdown: number;
  /** How often the process was blocked. */
  readonly stalls: number;
  /** How often the member has refuted its own suspicion or death. */
  readonly refutations: number;
  /** Reports, broadcasts and ping requests that a full queue or table has dropped. */
  readonly dropped: number;
  /** Reports and broadcasts that wait for a gossip round. */
  readonly queued: number;
}

/** A tick that is early only by a rounding error must count, or the driver would tick for ever. */
const ROUNDING_MS = 0.001;

export class Swim {
  // The lab copies a member field by field, so these are not `#` fields.
  private readonly core: Core;
  /** The driver's clock minus the running clock. */
  private offsetMs: number;
  private dueMs: number;

  constructor(options: SwimOptions, nowMs: number, rules: Rules = RULES) {
    this.core = createCore(options, rules);
    this.offsetMs = nowMs;
    this.dueMs = dueMsOf(this.core);
  }

  get me(): Report {
    return this.core.me;
  }
  get status(): Status {
    return this.core.status;
  }
  /** True once this member has received the table of another. */
  get hasSynced(): boolean {
    return this.core.hasSynced;
  }
  /** When to call `tick`. Infinity once the member has ended. */
  get nextTickMs(): number {
    return this.dueMs + this.offsetMs;
  }
  /** Returns this member and the others that are alive or suspect, in no order. */
  members(): Report[] {
    return [this.core.me, ...this.core.live.values()];
  }
  /** Returns the last report about `name`, even if that member is dead or has left. */
  report(name: string): Report | undefined {
    return name === this.core.me.name ? this.core.me : reportOf(this.core, name);
  }
  stats(): SwimStats {
    const { slowdown, counts, news, broadcasts } = this.core;
    return { slowdown, ...counts, queued: news.size + broadcasts.length };
  }
  /** Returns how many of this member's own broadcasts have had no gossip round. */
  unsentBroadcasts(): number {
    return unsentBroadcasts(this.core);
  }
  /** Returns the output since the last call. */
  ready(): Output {
    const { output } = this.core;
    this.core.output = emptyOutput();
    return output;
  }

  tick(nowMs: number): void {
    this.step(nowMs, (core) => {
      probeIfDue(core);
      declareDeaths(core);
      syncIfDue(core);
    });
  }

  /** `isReliable` says whether the packet came over a stream. An ack goes back the same way. */
  receive(nowMs: number, packet: Packet, isReliable: boolean): void {
    this.step(nowMs, (core) => receive(core, packet, isReliable));
  }

  /**
   * Replaces the seeds, and syncs with the new ones. The member keeps trying every seed at whose
   * address it knows no live member.
   */
  join(nowMs: number, addresses: readonly string[]): void {
    this.step(nowMs, (core) => join(core, addresses));
  }

  /** Replaces the tags. They must pass `tagsFit`. */
  setTags(nowMs: number, tags: Report["tags"]): void {
    assert(tagsFit(tags), "the driver checks the tags");
    this.step(nowMs, (core) => {
      if (core.status !== "running") return;
      announce(core, { tags }, core.me.incarnation);
      core.output.changes.push(core.me);
    });
  }

  /** Gossips `payload` to the other members. The caller must not change it afterwards. */
  broadcast(nowMs: number, payload: Uint8Array): void {
    assert(payload.length <= PAYLOAD_BYTES_MAX, "the driver checks the payload");
    this.step(nowMs, (core) => {
      const { name: from, startId } = core.me;
      spreadBroadcast(core, { from, startId, sequence: ++core.lastSequence, payload });
    });
  }

  /** Tells the others. The status becomes `left` when that and its own broadcasts have been sent. */
  leave(nowMs: number): void {
    this.step(nowMs, (core) => {
      if (core.status !== "running") return;
      core.status = "leaving";
      core.me = { ...core.me, state: "left" };
      spread(core, core.me);
    });
  }

  private step(nowMs: number, apply: (core: Core) => void): void {
    const { core } = this;
    if (hasEnded(core)) return;
    const lateMs = nowMs - this.nextTickMs;
    core.nowMs = Math.max(core.nowMs, nowMs - this.offsetMs);
    if (lateMs > -ROUNDING_MS) core.nowMs = Math.max(core.nowMs, this.dueMs);
    if (lateMs > intervalMs(core, "stall") && core.rules.noticesStalls) {
      this.offsetMs += lateMs;
      core.nowMs = this.dueMs;
      noteStall(core, lateMs);
    }
    apply(core);
    if (!hasEnded(core)) gossipIfDue(core);
    if (core.status === "leaving" && hasToldAll(core)) core.status = "left";
    this.dueMs = hasEnded(core) ? Infinity : Math.max(core.nowMs, dueMsOf(core));
  }
}

function hasEnded({ status }: Core): boolean {
  return status === "left" || status === "displaced";
}

function unsentBroadcasts({ broadcasts, me }: Core): number {
  return broadcasts.filter(({ item, rounds }) => rounds === 0 && item.startId === me.startId)
    .length;
}

function hasToldAll(core: Core): boolean {
  return core.live.size === 0 || (!core.news.has(core.me.name) && unsentBroadcasts(core) === 0);
}

function noteStall(core: Core, lateMs: number): void {
  core.counts.stalls++;
  if (lateMs > intervalMs(core, "ack")) changeSlowdown(core, 1);
  // Acks and refutations may be waiting in the socket. A grace period is never extended, so a
  // process that is always late still detects failures.
  if (core.nowMs > core.graceUntilMs) core.graceUntilMs = core.nowMs + intervalMs(core, "ack");
}

function dueMsOf(core: Core): number {
  // Only a late tick reveals a stall. So tick often while a timeout could end in an accusation.
  const isJudging = core.suspicions.size > 0 || core.probe?.indirectAtMs === Infinity;
  const checkMs = isJudging ? core.nowMs + intervalMs(core, "stall") : Infinity;
  return Math.min(checkMs, probeDueMs(core), deathDueMs(core), gossipDueMs(core), syncDueMs(core));
}

function receive(core: Core, { from, message, reports }: Packet, isReliable: boolean): void {
  if (from.startId === core.me.startId) return;
  if (message.kind === "sync") return receiveSync(core, from.address, reports, message.wantsReply);
  for (const report of reports) learn(core, report);
  switch (message.kind) {
    case "ping": {
      if (message.startId === core.me.startId) {
        const ack = { kind: "ack", probe: message.probe } as const;
        send(core, from.address, withNews(core, ack, corrections(core, from, reports)), isReliable);
      }
      if (core.live.get(from.name)?.startId !== from.startId) startSync(core, from.address);
      return;
    }
    case "ack":
      return receiveAck(core, from, message.probe, isReliable);
    case "ping-req":
      return receivePingRequest(core, from, message);
    case "nack":
      return receiveNack(core, from, message.probe);
    case "gossip":
      return message.broadcasts.forEach((broadcast) => receiveBroadcast(core, broadcast));
    case "digest":
      return receiveDigest(core, from.address, message.hash);
    default:
      return unreachable(message);
  }
}

/** Returns what the sender of a ping has missed: a report against itself, or a refutation. */
function corrections(core: Core, from: Sender, reports: readonly Report[]): Report[] {
  const known = reportOf(core, from.name);
  const missed = known !== undefined && outranks(known, { ...from, state: "alive" }) ? [known] : [];
  const isAccused = reports.some(({ name, state }) => name === core.me.name && state !== "alive");
  return isAccused ? [core.me, ...missed] : missed;
}

function createCore(options: SwimOptions, rules: Rules): Core {
  const { name, startId, address, tags, random } = options;
  const { probeIntervalMs = 1_000, packetBytesMax = 1_300 } = options;
  const startedAtMs = Math.max(0, Math.floor(options.startedAtMs));
  const sender = { name, startId, address, incarnation: startedAtMs };
  const core: Core = {
    probeIntervalMs,
    packetBytesMax,
    random,
    rules,
    me: { ...sender, state: "alive", tags, startedAtMs, rivals: [], accusers: [] },
    status: "running",
    nowMs: 0,
    graceUntilMs: -1,
    slowdown: 1,
    contests: 0,
    output: emptyOutput(),
    counts: { stalls: 0, refutations: 0, dropped: 0 },
    live: new Map(),
    dead: new Map(),
    suspicions: new Map(),
    liveHash: 0,
    probe: undefined,
    // Members that start together must not probe in step.
    nextProbeMs: random(probeIntervalMs),
    lastProbeId: 0,
    unprobed: [],
    relays: new Map(),
    streamOnly: new Set(),
    news: new Map(),
    broadcasts: [],
    lastSequence: 0,
    seen: new Map(),
    nextGossipMs: 0,
    ungossiped: [],
    seeds: [],
    hasSynced: false,
    nextDigestMs: 0,
    nextRetryMs: 0,
    nextSyncMs: 0,
  };
  core.nextDigestMs = 1 + random(intervalMs(core, "sync"));
  core.nextRetryMs = intervalMs(core, "retry");
  return core;
}
