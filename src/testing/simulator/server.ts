/**
 * A simulated server: the production replica and native service on a simulated machine and disk. In
 * a cluster, it uses the production peer protocol. Only the transport is simulated.
 *
 * Invariants:
 * - I1 A server incarnation ends with its machine and does nothing after a restart.
 * - I2 The server can open its data after any crash. It is a violation if the server cannot open
 *   its data, stops on a broken invariant, or is rejected by the other members.
 */
import { assert } from "../../base/assert.ts";
import { QuorateError } from "../../base/errors.ts";
import { procedureSet } from "../../contract/procedure.ts";
import type { Driver, MemberState } from "../../store/driver/api.ts";
import { openDriver } from "../../store/driver/driver.ts";
import type { PeerAddress } from "../../store/driver/peers.ts";
import { allProcedures } from "../../mechanisms/procedures.ts";
import { sleep } from "../../base/ports/clock.ts";
import { silentMeter } from "../../base/ports/meter.ts";
import { Acceptor } from "../../store/service/acceptor.ts";
import type { Cluster } from "../../store/service/cluster/cluster.ts";
import { withForwarding } from "../../store/service/cluster/forwarding.ts";
import type { SimDisk } from "./sim-disk.ts";
import type { Machine } from "./machine.ts";
import { memberNamed, SimMember, type Membership } from "./membership.ts";
import type { SimNetwork } from "./network.ts";
import type { DiskSpeed } from "./slow-disk.ts";

/**
 * The size of a log segment. It is small so that runs often exercise snapshots, segment rollover
 * and recovery.
 */
const SEGMENT_BYTES = 64 * 512;
const SNAPSHOT_LOG_BYTES = 96 * 512;
/** The delay between the last reply and the process exit in a graceful stop, in ms. */
const EXIT_DELAY_MS = 10;
/** The delay before the supervisor restarts a server that exited, in ms. */
export const RESTART_DELAY_MS = 500;

export interface ServerParts {
  readonly machine: Machine;
  /** The machine that runs the supervisor. */
  readonly supervisor: Machine;
  readonly network: SimNetwork;
  readonly disk: SimDisk;
  readonly speed: DiskSpeed;
  /** A commit must fit into one log segment, so this makes the segments larger. */
  readonly commitBytesMax?: number | undefined;
  /** The initial cluster configuration. Absent for a standalone server. */
  readonly membership?: Membership | undefined;
  /** Called when this server sees a new leader or term. */
  readonly onRoleChange: (standing: MemberState) => void;
  /** Adds a line to the timeline. */
  readonly log: (text: string) => void;
  /** Reports a violation. */
  readonly report: (rule: string, text: string) => void;
}

interface Incarnation {
  readonly driver: Driver;
  readonly member: SimMember | undefined;
  readonly cluster: Cluster | undefined;
  readonly acceptor: Acceptor;
}

const procedures = procedureSet(allProcedures);

export class SimServer {
  readonly machine: Machine;
  readonly speed: DiskSpeed;
  readonly #parts: ServerParts;
  #incarnation: Incarnation | undefined;
  #disk: SimDisk;
  #membership: Membership | undefined;
  /** Set while the server is permanently lost and not yet replaced. */
  #isLost = false;
  #starts = 0;

  constructor(parts: ServerParts) {
    this.#parts = parts;
    this.machine = parts.machine;
    this.speed = parts.speed;
    this.#disk = parts.disk;
    this.#membership = parts.membership;
  }

  get name(): string {
    return this.machine.name;
  }
  /** The driver that runs this server's replica, or undefined if the server is not serving. */
  get driver(): Driver | undefined {
    return this.#incarnation?.driver;
  }
  get cluster(): Cluster | undefined {
    return this.#incarnation?.cluster;
  }
  get id(): number {
    return this.#membership?.id ?? 0;
  }

  /** Opens the data and starts serving. Resolves even if opening fails. */
  async #start(): Promise<void> {
    const { machine, report } = this.#parts;
    const membership = this.#membership;
    const { clock } = machine;
    const member =
      membership === undefined
        ? undefined
        : new SimMember(membership, machine, this.#parts.network, (what) =>
            report("server-runs", `was rejected by the other members: ${what}`),
          );
    let driver: Driver;
    try {
      driver = await this.#open(member);
    } catch (error) {
      if (!this.#disk.hasFailed || !QuorateError.is(error, "DISK"))
        return report("server-opens", `could not open its data: ${textOf(error)}`);
      return this.#exit(error.failure.what);
    }
    this.#starts++;
    driver.onStopped(({ code, what }) => {
      if (this.#disk.hasFailed && code === "DISK") this.#exit(what);
      else if (what.includes("a batch fits a segment"))
        report("server-runs", "got a commit that is too large for its log; raise commitBytesMax");
      else report("server-runs", `stopped unexpectedly: ${code} ${what}`);
    });
    driver.onMemberState((standing) => this.#parts.onRoleChange(standing));
    this.#parts.onRoleChange(driver.memberState());
    const { cluster, forwarder } = member?.begin(driver) ?? {};
    const served = { driver, forwarding: withForwarding(driver, forwarder), cluster };
    const acceptor = new Acceptor({ ...served, clock, meter: silentMeter }, machine.name);
    this.#incarnation = { driver, member, cluster, acceptor };
    this.#parts.network.listen(machine, (stream) => acceptor.accept(stream));
    const { revision } = driver.status();
    this.#parts.log(this.#starts === 1 ? "serves" : `serves again, at revision ${revision}`);
  }

  #open(member: SimMember | undefined): Promise<Driver> {
    const { machine, speed, commitBytesMax = 0 } = this.#parts;
    const { clock } = machine;
    return openDriver({
      disk: this.#disk.mount(speed.of(clock)),
      clock,
      entropy: machine.random,
      procedures,
      label: machine.name,
      segmentBytes: SEGMENT_BYTES * (1 + Math.ceil((1.25 * commitBytesMax) / SEGMENT_BYTES)),
      snapshotLogBytes: SNAPSHOT_LOG_BYTES,
      cluster: member?.clusterOptions,
    });
  }

  /** Simulates a kill, or a power loss if `silent` is set. Unflushed writes may be lost. */
  crash(silent: boolean): void {
    const { machine, network } = this.#parts;
    this.#incarnation = undefined;
    machine.turnOff();
    this.#disk.crash();
    network.machineDown(machine, silent);
  }

  /** Destroys the server and its data permanently. */
  lose(): void {
    this.crash(true);
    this.#isLost = true;
  }

  /**
   * Restarts a lost server as the new member `id`, with the same name and an empty disk. `others`
   * must already have added the member.
   */
  replace(id: number, others: readonly PeerAddress[], disk: SimDisk): void {
    assert(this.#isLost && this.#membership !== undefined, "only a lost member can be replaced");
    const members = [...others, memberNamed(this.name, id)];
    this.#membership = { ...this.#membership, id, members, joins: true };
    this.#disk = disk;
    this.#isLost = false;
    this.restart();
  }

  /** Lets `after` more disk writes or flushes succeed, then fails the next one. */
  failWrite(after: number): void {
    this.#disk.failAfter = after;
  }
  healDisk(): void {
    this.#disk.failAfter = undefined;
  }

  /**
   * Exits after a disk error and schedules a restart. Unlike a crash, this keeps unflushed writes.
   */
  #exit(what: string): void {
    const { machine, network, supervisor, log } = this.#parts;
    log(`exits: ${what}`);
    this.#incarnation = undefined;
    machine.turnOff();
    network.machineDown(machine, false);
    supervisor.in(RESTART_DELAY_MS, () => this.restart());
  }

  /** Restarts the server, unless it is already running or permanently lost. */
  restart(): void {
    const { machine, network } = this.#parts;
    if (machine.isOn || this.#isLost) return;
    // Reset the flag, so that an earlier injected error cannot hide a failure after the restart.
    this.#disk.hasFailed = false;
    machine.turnOn();
    network.machineUp(machine);
    this.begin();
  }

  /** Schedules the server's start on its machine. */
  begin(): void {
    this.machine.in(0, () => void this.#start());
  }

  /** Finishes the requests in flight, closes the data and stops. Restarts `afterMs` later. */
  stopAndStart(afterMs: number): void {
    const { supervisor } = this.#parts;
    this.machine.in(0, () => {
      void this.#stop().then(() => {
        this.machine.turnOff();
        this.#parts.network.machineDown(this.machine, false);
        supervisor.in(afterMs, () => this.restart());
      });
    });
  }

  /** Whether the server is up and not stopping. */
  get serves(): boolean {
    return this.#incarnation !== undefined;
  }

  async #stop(): Promise<void> {
    const incarnation = this.#incarnation;
    if (incarnation === undefined) return;
    this.#incarnation = undefined;
    const { driver, member, acceptor } = incarnation;
    // Get the clock now, because a disk error may turn the machine off during the shutdown. In that
    // case, the sleep at the end of this method never resolves.
    const { clock } = this.machine;
    await member?.handOver();
    await acceptor.drain();
    // In a cluster, disconnect the clients now so that they can fail over immediately.
    if (member !== undefined) acceptor.end();
    try {
      await driver.close();
    } catch (error) {
      // An injected disk error is expected, and `onStopped` has already handled it.
      if (!this.#disk.hasFailed || !QuorateError.is(error, "DISK"))
        this.#parts.report("server-runs", `could not close its data: ${textOf(error)}`);
    }
    await member?.close();
    acceptor.end();
    // Let the last replies leave before the process exits.
    await sleep(clock, EXIT_DELAY_MS);
  }
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
