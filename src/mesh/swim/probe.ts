/**
 * The failure detector. In each probe interval, a member pings one other. Without an ack it asks
 * three helpers to ping, and pings again over a stream. If that fails too, it suspects the target.
 *
 * Invariants:
 * - At most one probe runs at a time, so the load does not depend on the size of the mesh.
 * - A failed probe accuses only the start and the incarnation that it began with.
 * - An ack from the target counts only if it has the target's name.
 * - A helper pings only addresses from its own table.
 *
 * Sources: SWIM §3.1; Lifeguard §IV.A and §IV.C.
 */
import {
  changeSlowdown,
  draw,
  intervalMs,
  packetOf,
  send,
  pickMembers,
  type Core,
  type Probe,
  type Relay,
} from "./core.ts";
import { withNews } from "./gossip.ts";
import type { Message, Report, Sender } from "./messages.ts";
import { learn } from "./table.ts";

const HELPERS = 3;
const RELAYS_MAX = 256;

export function probeDueMs(core: Core): number {
  let dueMs = Math.min(probeEndMs(core), core.probe?.indirectAtMs ?? Infinity);
  for (const { nackAtMs, endMs } of core.relays.values()) dueMs = Math.min(dueMs, nackAtMs, endMs);
  return dueMs;
}

export function probeIfDue(core: Core): void {
  for (const [id, relay] of core.relays) {
    if (relay.nackAtMs <= core.nowMs) {
      relay.nackAtMs = Infinity;
      send(core, relay.to, packetOf(core, { kind: "nack", probe: relay.probe }));
    }
    if (relay.endMs <= core.nowMs) core.relays.delete(id);
  }
  if (core.probe !== undefined && core.probe.indirectAtMs <= core.nowMs)
    askHelpers(core, core.probe);
  if (probeEndMs(core) > core.nowMs) return;
  if (core.probe !== undefined) accuse(core, core.probe);
  startProbe(core);
}

function probeEndMs(core: Core): number {
  if (core.probe === undefined) return core.nextProbeMs;
  return Math.max(core.nextProbeMs, core.graceUntilMs);
}

function startProbe(core: Core): void {
  core.probe = undefined;
  core.nextProbeMs = core.nowMs + core.slowdown * core.probeIntervalMs;
  const [target] = pickMembers(core, core.unprobed, 1);
  if (target === undefined || core.status !== "running") return;
  const indirectAtMs = core.nowMs + core.slowdown * intervalMs(core, "ack");
  core.probe = { id: ++core.lastProbeId, target, indirectAtMs, silent: [], hasHelpers: false };
  ping(core, target, core.probe.id, false);
}

function ping(core: Core, target: Report, probe: number, isReliable: boolean): void {
  const reports = target.state === "suspect" && core.rules.tellsSuspect ? [target] : [];
  const packet = withNews(core, { kind: "ping", probe, startId: target.startId }, reports);
  send(core, target.address, packet, isReliable);
}

function askHelpers(core: Core, probe: Probe): void {
  const { name, startId } = probe.target;
  const able = [...core.live.values()].filter((m) => m.state === "alive" && m.name !== name);
  const helpers = draw(core, able, HELPERS);
  probe.indirectAtMs = Infinity;
  probe.silent = helpers.map((helper) => helper.name);
  probe.hasHelpers = helpers.length > 0;
  const packet = withNews(core, { kind: "ping-req", probe: probe.id, name, startId });
  for (const { address } of helpers) send(core, address, packet);
  ping(core, probe.target, probe.id, true);
}

function accuse(core: Core, { target, silent, hasHelpers }: Probe): void {
  // If every helper answered, the fault is the target's.
  changeSlowdown(core, hasHelpers ? silent.length : 1);
  if (core.live.get(target.name)?.startId !== target.startId) return;
  learn(core, { ...target, state: "suspect", accusers: [core.me.startId] });
}

export function receivePingRequest(
  core: Core,
  from: Sender,
  { probe, name, startId }: Extract<Message, { kind: "ping-req" }>,
): void {
  if (core.relays.size >= RELAYS_MAX) {
    core.counts.dropped++;
    return;
  }
  const id = ++core.lastProbeId;
  const nackAtMs = core.rules.awareProbes ? core.nowMs + intervalMs(core, "nack") : Infinity;
  const endMs = core.nowMs + core.probeIntervalMs;
  core.relays.set(id, { to: from.address, probe, target: { name, startId }, nackAtMs, endMs });
  const target = core.live.get(name);
  if (target?.startId === startId) ping(core, target, id, false);
}

export function receiveAck(core: Core, from: Sender, id: number, isReliable: boolean): void {
  const relay = core.relays.get(id);
  if (relay !== undefined && !isMisnamed(relay.target, from)) {
    core.relays.delete(id);
    send(core, relay.to, withNews(core, { kind: "ack", probe: relay.probe }));
  }
  if (core.probe?.id !== id || isMisnamed(core.probe.target, from)) return;
  const { name } = core.probe.target;
  core.probe = undefined;
  changeSlowdown(core, -1);
  if (from.name !== name || !core.live.has(name)) return;
  if (isReliable) core.streamOnly.add(name);
  else core.streamOnly.delete(name);
}

/** A corrupted report can have the start id of a process with another name, which answers its pings. */
function isMisnamed(target: Relay["target"], from: Sender): boolean {
  return from.startId === target.startId && from.name !== target.name;
}

export function receiveNack({ probe }: Core, from: Sender, id: number): void {
  if (probe?.id === id) probe.silent = probe.silent.filter((name) => name !== from.name);
}
