/**
 * One machine of a simulated cluster. It runs the store's `Driver`, as a server does. A restart
 * keeps the disk, but creates a new clock and `Driver`.
 */
import { assert, must } from "../../../src/base/assert.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import type { ProcedureSet } from "../../../src/contract/procedure.ts";
import { openDriverWith } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { readIdentity } from "../../../src/store/driver/identity.ts";
import type { Factories } from "../../../src/store/driver/factories.ts";
import type { PeerAddress } from "../../../src/store/driver/peers.ts";
import type { MemberId } from "../../../src/store/raft/messages.ts";
import type { RaftOptions } from "../../../src/store/raft/options.ts";
import type { Raft } from "../../../src/store/raft/raft.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";
import type { SimNetwork } from "./network.ts";
import { factoriesFor, type Injection } from "./injection.ts";
import { Incarnation, type Scheduler } from "./scheduler.ts";

/** The longest election timeout that a simulation uses. */
export const ELECTION_MS = 300;
const HEARTBEATS = 6;
export const CLUSTER_ID = 99n;
export const SEGMENT_BYTES: number = 64 * 512;
/** Short enough for leases to expire during a run. */
const LEASE_TTL_MIN_MS = 200;

/** Returns the member record of a node that has not yet identified itself. */
export function recordOf(id: MemberId): Omit<PeerAddress, "learner"> {
  return { id, name: `m${id}`, peerUrls: [`sim://m${id}`], clientUrls: [], identity: "" };
}

export interface NodeOptions {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly random: Prng;
  readonly id: MemberId;
  /** The initial members, or `undefined` if the node joins an existing cluster. */
  readonly initial: readonly PeerAddress[] | undefined;
  readonly procedures: ProcedureSet;
  readonly quotaBytes?: number;
  readonly raft?: Partial<RaftOptions>;
  readonly tailBytes: number;
  readonly chunkBytes: number;
  readonly snapshotLogBytes: number;
  /** The election timeout. */
  readonly electionMs: number;
  /** Defaults to `CLUSTER_ID`. */
  readonly clusterId?: bigint | undefined;
  /** The bug to inject into this node. */
  readonly injection?: Injection | undefined;
}

export class Node {
  readonly options: NodeOptions;
  disk: SimDisk;
  incarnation: Incarnation | undefined;
  driver: Driver | undefined;
  /** The node's Raft state machine. Do not modify it. */
  raft: Raft | undefined;
  /** The error that stopped the node's store or kept it from opening. */
  failure: string | undefined;
  /**
   * Set after a disk fault that might be beyond repair. The test then tolerates the node refusing
   * to start.
   */
  corruption: "damaged" | "gone" | undefined;
  /** True if the node was shut down permanently. */
  isRetired = false;
  /** True if opening the store failed with the error DAMAGED. */
  refusedToStart = false;
  /** The speed of the node's monotonic clock relative to simulated time. */
  rate = 1;
  wallOffsetMs = 0;
  /** The longest time that `pendingWriteMs` has returned so far. */
  longestWriteMs = 0;
  readonly warnings: string[] = [];
  #incarnations = 0;
  #write: { readonly raft: Raft; readonly ticket: number; readonly sinceMs: number } | undefined;

  constructor(options: NodeOptions) {
    this.options = options;
    this.disk = this.#freshDisk();
  }

  #freshDisk(): SimDisk {
    return new SimDisk({ random: prng(this.options.random.u32()) });
  }

  get id(): MemberId {
    return this.options.id;
  }
  get isUp(): boolean {
    return this.driver !== undefined;
  }
  get isLeading(): boolean {
    return this.driver?.memberState().role === "leader";
  }

  /**
   * Returns how many ms the current log write has been pending, or 0 if there is none. Timing
   * starts when this method first sees the write. It uses the node's clock and excludes pauses.
   */
  pendingWriteMs(): number {
    const { raft, incarnation } = this;
    const ticket = raft?.writing ?? 0;
    if (raft === undefined || incarnation === undefined || ticket === 0) {
      this.#write = undefined;
      return 0;
    }
    const ranMs = incarnation.ranMs();
    const isSame = this.#write?.raft === raft && this.#write.ticket === ticket;
    const seen = isSame
      ? must(this.#write, "the write was seen before")
      : { raft, ticket, sinceMs: ranMs };
    this.#write = seen;
    this.longestWriteMs = Math.max(this.longestWriteMs, ranMs - seen.sinceMs);
    return ranMs - seen.sinceMs;
  }

  /** Starts the node's process. The store opens asynchronously. */
  start(): void {
    assert(this.incarnation === undefined, "the node is down");
    const { scheduler } = this.options;
    const incarnation = new Incarnation(scheduler, this.rate, this.wallOffsetMs);
    this.incarnation = incarnation;
    this.failure = undefined;
    this.#open(incarnation).then(
      (driver) => {
        if (!incarnation.isOver) this.#serve(driver, incarnation);
      },
      (error: unknown) => {
        if (incarnation.isOver) return;
        this.failure = error instanceof Error ? error.message : String(error);
        this.refusedToStart ||= QuorateError.is(error, "DAMAGED");
        this.kill();
      },
    );
  }

  #serve(driver: Driver, incarnation: Incarnation): void {
    const { injection, random } = this.options;
    this.driver = injection?.driver?.(driver, prng(random.u32())) ?? driver;
    driver.onStopped((reason) => {
      this.failure = `${reason.code} ${reason.what}`;
      if (!incarnation.isOver) this.kill();
    });
  }

  async #open(incarnation: Incarnation): Promise<Driver> {
    const { network, id, initial, procedures, random, injection } = this.options;
    const entropy = prng(random.u32() + ++this.#incarnations);
    const mounted = this.disk.mount(incarnation);
    const disk = injection?.disk?.(mounted, prng(random.u32())) ?? mounted;
    const membership = { id, clusterId: this.options.clusterId ?? CLUSTER_ID };
    const { directoryId } = await readIdentity(disk, entropy, SEGMENT_BYTES, membership);
    const clientUrls = [`quorate://m${id}`];
    const shown = { identity: directoryId, name: `m${id}`, clientUrls };
    const peers = network.peers(id, incarnation, shown);
    const factories = factoriesFor(injection);
    const raft: Factories["raft"] = (options, durable) => {
      this.raft = factories.raft({ ...options, ...this.options.raft }, durable);
      return this.raft;
    };
    return openDriverWith(
      { ...factories, raft },
      {
        disk,
        clock: incarnation,
        entropy,
        procedures,
        label: `member ${id}`,
        segmentBytes: SEGMENT_BYTES,
        snapshotLogBytes: this.options.snapshotLogBytes,
        quotaBytes: this.options.quotaBytes,
        minLeaseTtlMs: LEASE_TTL_MIN_MS,
        onSnapshotDamaged: (warning) => this.warnings.push(warning),
        cluster: {
          ...membership,
          name: shown.name,
          clientUrls,
          peers: injection?.peers?.(peers) ?? peers,
          initial,
          electionMs: this.options.electionMs,
          heartbeatMs: this.options.electionMs / HEARTBEATS,
          tailBytes: this.options.tailBytes,
          chunkBytes: this.options.chunkBytes,
        },
      },
    );
  }

  /** Shuts the process down gracefully. */
  close(): Promise<void> {
    return must(this.driver, "the node is up").close();
  }

  /** Cuts the power. */
  crash(): void {
    this.#end();
    this.disk.crash();
  }

  /** Cuts the power in the middle of the next write. */
  crashInWrite(): void {
    this.disk.inWrite = () => this.crash();
  }

  /** Kills the process without cutting the power. */
  kill(): void {
    this.#end();
    this.disk.end();
  }

  #end(): void {
    if (this.incarnation === undefined) return;
    this.wallOffsetMs = this.incarnation.wallOffsetMs;
    this.incarnation.isOver = true;
    this.incarnation = undefined;
    this.driver = undefined;
    this.raft = undefined;
    this.disk.failAfter = undefined;
    this.disk.inWrite = undefined;
    this.options.network.drop(this.id);
  }

  /** Replaces the disk with an empty disk. */
  loseDisk(): void {
    assert(this.incarnation === undefined, "the node is down");
    this.disk = this.#freshDisk();
  }
}
