/**
 * Injects faults and schedules their end. All faults heal by the end of the fault phase, so that
 * the system can recover.
 *
 * Invariants:
 * - I1 No fault outlasts the fault phase.
 * - I2 A fault without a suitable target does nothing.
 */
import { SYSTEM } from "../../contract/auth.ts";
import type { Machine } from "./machine.ts";
import {
  CLIENT_FAULTS,
  type ClientFault,
  type Fault,
  type FaultKind,
  type ServerFault,
} from "./plan.ts";
import { replaceServer } from "./replacement.ts";
import type { SimServer } from "./server.ts";
import type { SimProcess } from "./process.ts";
import type { SimWorld } from "./world.ts";

/** The maximum wall clock skew in ms, and the maximum clock drift as a fraction of true speed. */
const SKEW_MAX_MS = 3_600_000;
const DRIFT_MAX = 0.02;
/** Maximum added latency for a server's network, a client's network and a disk operation, in ms. */
export const SLOW_SERVERS_MS = 400;
const SLOW_NETWORK_MS = 2_000;
const SLOW_DISK_MS = 400;
/**
 * The maximum number of revisions that an injected compaction keeps. The value is low so that even
 * a slightly lagging watch is affected.
 */
const HISTORY_LEFT_MAX = 4;

/** Injects a planned fault into the simulation. */
export function injectFault(world: SimWorld, fault: Fault): void {
  const { kind, target } = fault;
  const forMs = Math.min(fault.forMs, world.faultsLeftMs);
  if (kind === "jump-clock" || kind === "drift-clock") return injectClockFault(world, kind, fault);
  if (isClientFault(kind)) {
    const victim = pick(world.runningProcesses, target);
    if (victim !== undefined) injectClientFault(world, victim, kind, forMs, fault.way);
    return;
  }
  injectServerFault(world, serverFor(world, kind, target), kind, forMs, fault.way);
}

function isClientFault(kind: FaultKind): kind is ClientFault {
  return CLIENT_FAULTS.some((each) => each === kind);
}

/** Picks the target of a server fault. `*-leader` faults target the leader if there is one. */
function serverFor({ servers, leader }: SimWorld, kind: ServerFault, target: number): SimServer {
  const drawn = servers[target % servers.length] as SimServer;
  return kind.endsWith("-leader") ? (leader ?? drawn) : drawn;
}

function injectClientFault(
  world: SimWorld,
  victim: SimProcess,
  kind: ClientFault,
  forMs: number,
  way: number,
): void {
  const { machine } = victim;
  switch (kind) {
    case "cut":
      return cut(world, machine);
    case "partition":
      return partition(world, machine, serversFor(world, way), forMs, way);
    case "slow-network":
      return slowNetwork(world, machine, forMs, way % SLOW_NETWORK_MS);
    case "pause-client":
      return way % 2 === 0 ? pause(world, machine, forMs) : world.pauseInWrite(machine, forMs);
    case "crash-client":
      return crashProcess(world, victim, forMs, way % 2 === 0);
  }
}

/** Injects a fault into `victim`, or into the whole cluster for `power` and `compact`. */
function injectServerFault(
  world: SimWorld,
  victim: SimServer,
  kind: ServerFault,
  forMs: number,
  way: number,
): void {
  switch (kind) {
    case "pause-server":
    case "pause-leader":
      return pause(world, victim.machine, forMs);
    case "crash-server":
    case "crash-leader":
      return crashServer(world, victim, forMs, way % 2 === 0);
    case "stop-server":
    case "stop-leader":
      return stopServer(world, victim, forMs);
    case "slow-disk":
      return slowDisk(world, victim, forMs, way % SLOW_DISK_MS);
    case "fail-disk":
      return failDisk(world, victim, way % 6);
    case "cut-server":
      return cut(world, victim.machine);
    case "partition-servers":
      return partition(world, victim.machine, othersFor(world, victim, way), forMs, way);
    case "slow-server":
      return slowNetwork(world, victim.machine, forMs, way % SLOW_SERVERS_MS);
    case "transfer":
      return transfer(world, victim);
    case "replace-server":
      return replaceServer(world, victim, forMs);
    case "compact":
      return compact(world, way % (HISTORY_LEFT_MAX + 1));
    case "power":
      for (const server of world.servers) crashServer(world, server, forMs, true);
  }
}

function injectClockFault(
  world: SimWorld,
  kind: "jump-clock" | "drift-clock",
  { target, way }: Fault,
): void {
  const off = (way / 0xffff_ffff) * 2 - 1;
  const machines = [...world.servers, ...world.runningProcesses].map(({ machine }) => machine);
  const machine = machines[target % machines.length] as Machine;
  if (kind === "jump-clock") jump(world, machine, off * SKEW_MAX_MS);
  else drift(world, machine, 1 + off * DRIFT_MAX);
}

function pick<T>(all: readonly T[], target: number): T | undefined {
  return all[target % Math.max(1, all.length)];
}

/**
 * Picks the machines that a client is partitioned from: one server or all of them. Sometimes adds
 * the machine that hosts the lock-protected resources.
 */
function serversFor({ servers, control }: SimWorld, way: number): readonly Machine[] {
  const machines = servers.map(({ machine }) => machine);
  const some = (way >>> 5) % 2 === 0 ? machines : [pick(machines, way >>> 8) as Machine];
  return (way >>> 4) % 2 === 0 ? some : [...some, control];
}

/** Picks the servers that `victim` is partitioned from: one of the others, or all of them. */
function othersFor({ servers }: SimWorld, victim: SimServer, way: number): readonly Machine[] {
  const others = servers.filter((each) => each !== victim).map(({ machine }) => machine);
  return (way >>> 4) % 2 === 0 ? others : others.slice(0, 1);
}

/** Breaks the connections of a machine. */
export function cut(world: SimWorld, machine: Machine): void {
  const count = world.network.cut(machine);
  if (count > 0) world.recordFault(machine, "loses its connections");
}

/** Blocks traffic between `machine` and `others`. `way` selects one direction or both. */
export function partition(
  world: SimWorld,
  machine: Machine,
  others: readonly Machine[],
  forMs: number,
  way: number,
): void {
  if (others.length === 0) return;
  const { control, network, timeline } = world;
  const shut = others.flatMap((other) =>
    [
      { from: machine, to: other },
      { from: other, to: machine },
    ].filter((_, at) => way % 3 !== at),
  );
  const text = shut.map(({ from, to }) => `${from.name} → ${to.name}`).join(", ");
  world.recordFault(machine, `partitioned for ${formatMs(forMs)}: ${text}`);
  world.expectHealing(machine, forMs);
  for (const { from, to } of shut) network.block(from, to);
  control.in(forMs, () => {
    for (const { from, to } of shut) network.unblock(from, to);
    timeline.add(machine.name, `partition healed: ${text}`);
  });
}

function slowNetwork(world: SimWorld, machine: Machine, forMs: number, byMs: number): void {
  world.recordFault(machine, `network delayed by up to ${formatMs(byMs)} for ${formatMs(forMs)}`);
  world.expectHealing(machine, forMs);
  const heal = world.network.slow(machine, byMs);
  world.control.in(forMs, heal);
}

export function pause(world: SimWorld, machine: Machine, forMs: number): void {
  if (!machine.isOn) return;
  world.recordFault(machine, `paused for ${formatMs(forMs)}`);
  world.expectHealing(machine, forMs);
  machine.pause(forMs);
  world.control.in(forMs, () => world.timeline.add(machine.name, "resumes"));
}

export function crashProcess(
  world: SimWorld,
  victim: SimProcess,
  forMs: number,
  silent: boolean,
): void {
  world.recordFault(
    victim.machine,
    `${silent ? "loses power" : "is killed"}, restarts after ${formatMs(forMs)}`,
  );
  victim.kill(silent);
  world.control.in(forMs, () => victim.restart());
}

export function crashServer(
  world: SimWorld,
  server: SimServer,
  forMs: number,
  silent: boolean,
): void {
  if (!server.machine.isOn) return;
  const how = silent ? "loses power" : "is killed";
  world.recordFault(
    server.machine,
    `${how}, may lose unflushed writes, restarts after ${formatMs(forMs)}`,
  );
  world.expectHealing(server.machine, forMs);
  server.crash(silent);
  world.control.in(forMs, () => server.restart());
}

function stopServer(world: SimWorld, server: SimServer, forMs: number): void {
  if (!server.serves) return;
  world.recordFault(server.machine, `stops gracefully, restarts after ${formatMs(forMs)}`);
  world.expectHealing(server.machine, forMs);
  server.stopAndStart(forMs);
}

export function slowDisk(world: SimWorld, server: SimServer, forMs: number, eachMs: number): void {
  const text = `disk operations delayed by ${formatMs(eachMs)} for ${formatMs(forMs)}`;
  world.recordFault(server.machine, text);
  world.expectHealing(server.machine, forMs);
  server.speed.slow(forMs, eachMs);
}

/** Lets `after` more disk writes or flushes succeed, then fails the next one. */
function failDisk(world: SimWorld, server: SimServer, after: number): void {
  world.recordFault(server.machine, `disk will fail after ${after} more writes`);
  server.failWrite(after);
  world.whenCalm(() => server.healDisk());
}

export function jump(world: SimWorld, machine: Machine, skewMs: number): void {
  world.recordFault(machine, `wall clock jumps and is now off by ${formatMs(Math.round(skewMs))}`);
  machine.skew(skewMs);
}

export function drift(world: SimWorld, machine: Machine, rate: number): void {
  world.recordFault(machine, `clocks now run at ${rate.toFixed(4)} times normal speed`);
  machine.drift(rate);
}

/**
 * Asks the leader to transfer leadership to the server `to`. Does nothing if there is no leader, or
 * if `to` is already the leader.
 */
export function transfer(world: SimWorld, to: SimServer): void {
  const { leader } = world;
  if (leader === undefined || leader === to || leader.cluster === undefined) return;
  world.recordFault(leader.machine, `is asked to transfer leadership to ${to.name}`);
  const { cluster } = leader;
  leader.machine.in(0, () => cluster.submitCommand({ kind: "transfer", to: to.id }, () => {}));
}

/** Compacts the keyspace, keeping the last `left` revisions. */
export function compact(world: SimWorld, left: number): void {
  const { leader } = world;
  const { driver } = leader ?? {};
  if (leader === undefined || driver === undefined) return;
  const { revision: newest, compactRevision } = driver.status();
  const revision = newest - left;
  if (revision <= compactRevision) return;
  world.recordFault(leader.machine, `is asked to compact up to revision ${revision}`);
  const command = { kind: "compact", revision } as const;
  leader.machine.in(0, () => driver.submit(command, undefined, () => {}, SYSTEM));
}

function formatMs(value: number): string {
  return Math.abs(value) < 1_000 ? `${value} ms` : `${(value / 1_000).toFixed(3)} s`;
}
