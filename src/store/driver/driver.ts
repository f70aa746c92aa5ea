/**
 * Opens a replica, with its data directory (if any), its Raft state machine and the `Pump` that
 * performs its I/O.
 *
 * Without the `cluster` option, the replica is the only voter. It needs no Raft ticks and becomes
 * leader at once.
 */
import { fail } from "../../base/errors.ts";
import type { Prng } from "../../base/prng.ts";
import { STORE_FORMAT } from "../../contract/formats.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { ProcedureSet } from "../../contract/procedure.ts";
import { Base } from "../keyspace/base.ts";
import { KeyspaceTime } from "../keyspace/keyspace-time.ts";
import type { MemberRecord } from "../keyspace/members.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Disk } from "../../base/ports/disk.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import type { Meter } from "../../base/ports/meter.ts";
import { NOBODY } from "../raft/messages.ts";
import { readClocks, type ReplicaParts } from "../replica/inputs.ts";
import { bootstrapStandalone, openDirectory, type OpenedDirectory } from "./data-directory.ts";
import type { Driver } from "./api.ts";
import { freshMemberId } from "./identity.ts";
import { FACTORIES, type Factories } from "./factories.ts";
import type { ClusterOptions, PeerAddress } from "./peers.ts";
import { Pump } from "./pump.ts";

const SEGMENT_BYTES: number = 16 << 20;
export const QUOTA_BYTES: number = 1 << 30;
/** Bytes of applied entries that a member keeps for slightly lagging members. */
const TAIL_BYTES: number = 16 << 20;

/** Options for `openDriver`. */
export interface DriverOptions {
  /**
   * The data directory. Without one, the state is kept in memory and is lost when the process
   * exits.
   */
  readonly disk?: Disk | undefined;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly procedures: ProcedureSet;
  readonly label: string;
  /** Bytes that keys, values and history may occupy; default 1 GiB. */
  readonly quotaBytes?: number | undefined;
  /** Minimum lease TTL. Default 1,000. */
  readonly minLeaseTtlMs?: number | undefined;
  /** How long history stays readable and watchable, by the store's clock. Default ten minutes. */
  readonly historyMs?: number | undefined;
  /**
   * Bytes that history may occupy. Defaults to a quarter of the quota. This limit is ignored if
   * `historyMs` is Infinity.
   */
  readonly historyBytes?: number | undefined;
  /**
   * Number of revisions that stay readable and watchable. By default, only the other history limits
   * apply.
   */
  readonly historyRevisions?: number | undefined;
  /**
   * How long a client may be idle before the store stops deduplicating its retries. Default five
   * minutes.
   */
  readonly callerIdleMs?: number | undefined;
  /**
   * Size of a log segment, a multiple of 512. It is fixed when the directory is created. Default 16
   * MiB.
   */
  readonly segmentBytes?: number | undefined;
  /**
   * Log growth that triggers a snapshot. A larger value means fewer snapshots but slower recovery.
   * Default 256 MiB.
   */
  readonly snapshotLogBytes?: number | undefined;
  /**
   * Delays a snapshot until the log also exceeds this fraction of the last snapshot's size. Default
   * 0.
   *
   * This limits write amplification. With 0.5, snapshots write at most three bytes per byte of log.
   * That drops to two bytes when the state stops growing. With 0, the amplification grows with the
   * size of the state.
   */
  readonly snapshotLogShare?: number | undefined;
  /**
   * Enables strict mode, which suspends and re-runs procedures at random to detect nondeterminism.
   */
  readonly strict?: Prng | undefined;
  readonly meter?: Meter | undefined;
  /** Called on the leader when a lease with keys expires. `held` lists at most 100 of the keys. */
  readonly onExpired?: ((held: readonly KeyValue[], ttlMs: number) => void) | undefined;
  /** Receives a warning when a deadline fails, at most once a second. */
  readonly onDeadlineFailed?: ((warning: string) => void) | undefined;
  /** Receives a warning that names the largest objects, from 80 % of the quota on. */
  readonly onNearlyFull?: ((warning: string) => void) | undefined;
  /** Receives a warning when a sent or received snapshot is damaged. */
  readonly onSnapshotDamaged?: ((warning: string) => void) | undefined;
  /** Fires no deadlines. They stay stored. */
  readonly pauseDeadlines?: boolean | undefined;
  /**
   * Makes the replica a cluster member, which requires `disk`. If absent, the replica is
   * standalone.
   */
  readonly cluster?: ClusterOptions | undefined;
  /**
   * Lets a standalone replica skip its maintenance for up to this long while nothing is due. Leases
   * and deadlines still end on time. Alarms and the trimming of old history can be this late.
   */
  readonly idleMsMax?: number | undefined;
}

/**
 * Opens a driver. Throws CONFIG if the directory belongs to another member or cannot be used by a
 * standalone replica. Errors from `openDirectory` are passed on.
 */
export function openDriver(options: DriverOptions): Promise<Driver> {
  return openDriverWith(FACTORIES, options);
}

/** Like `openDriver`, but creates the state machines with `factories`. Used by simulations. */
export async function openDriverWith(
  factories: Factories,
  options: DriverOptions,
): Promise<Driver> {
  const { disk, clock, entropy, cluster } = options;
  if (cluster !== undefined && disk === undefined) throw memberWithoutDisk(options.label);
  const opened =
    disk === undefined
      ? undefined
      : await openDirectory(disk, clock, entropy, {
          segmentBytes: options.segmentBytes ?? SEGMENT_BYTES,
          belonging: cluster,
          initial: cluster?.initial?.map(recordOf),
          tailBytes: cluster?.tailBytes ?? TAIL_BYTES,
        });
  try {
    return await start(factories, options, opened);
  } catch (error) {
    await opened?.log.close();
    await opened?.lock.release();
    throw error;
  }
}

async function start(
  factories: Factories,
  options: DriverOptions,
  opened: OpenedDirectory | undefined,
): Promise<Driver> {
  const { entropy, cluster } = options;
  const base = opened?.base ?? new Base();
  const id = opened === undefined ? freshMemberId(entropy) : Number(opened.identity.memberId);
  if (opened === undefined) bootstrapStandalone(base, id, STORE_FORMAT);
  const { membership } = base.members;
  const time = startTime(options, base);
  const timing = timingOf(cluster);
  const raft = factories.raft(
    { id, random: (bound) => entropy.u32() % bound, ...timing },
    opened?.durable ?? {
      hardState: { term: 0, vote: NOBODY },
      snapshot: { index: 0, term: 0, source: id, config: membership },
      entries: [],
    },
  );
  const { config } = raft;
  // A member under repair may have lost the entries that added the other voters.
  const isAlone = !raft.isRepairing && config.voters.length === 1 && config.voters[0] === id;
  if (cluster === undefined && !isAlone)
    throw notStandalone(options.label, opened, config.voters.length);
  const clusterId = BigInt(opened?.identity.clusterId ?? id63(entropy));
  const { tickMs } = timing;
  const quotaBytes = options.quotaBytes ?? QUOTA_BYTES;
  const bounds = { ...boundsOf(options, quotaBytes), logged: opened !== undefined };
  const replica = factories.replica({ raft, base, time, ...bounds });
  const pump = new Pump(options, { replica, time, quota: bounds.head, opened, clusterId, tickMs });
  await pump.start(isAlone);
  return pump;
}

const DEADLINE_BYTES_MAX: number = 1 << 20;

type Bounds = Pick<ReplicaParts, "head" | "retention" | "tailBytes" | "deadlineBytesMax">;

/** Returns the replica's size limits and retention settings. */
function boundsOf(options: DriverOptions, quotaBytes: number): Bounds {
  const { procedures, entropy, strict, cluster, historyMs = 600_000 } = options;
  return {
    head: {
      procedures,
      quotaBytes,
      keepsHistory: historyMs === Infinity,
      minLeaseTtlMs: options.minLeaseTtlMs ?? 1_000,
      leaseId: () => id63(entropy),
      strict,
    },
    retention: {
      historyMs,
      // With unlimited retention, only the quota bounds the history.
      historyBytes:
        historyMs === Infinity
          ? Infinity
          : Math.min(options.historyBytes ?? Infinity, quotaBytes / 4),
      historyRevisions: options.historyRevisions ?? Infinity,
      callerIdleMs: options.callerIdleMs ?? 300_000,
    },
    tailBytes: cluster?.tailBytes ?? TAIL_BYTES,
    // The data of one flush must fit in a segment.
    deadlineBytesMax:
      options.pauseDeadlines === true
        ? 0
        : Math.min(DEADLINE_BYTES_MAX, (options.segmentBytes ?? SEGMENT_BYTES) / 4),
  };
}

function startTime({ clock, cluster }: DriverOptions, { time }: Base): KeyspaceTime {
  const { monotonicMs, wallMs } = readClocks(clock);
  // A cluster member continues from the last committed time, because a single member's wall clock
  // may be wrong.
  if (cluster !== undefined) return KeyspaceTime.resume(time, monotonicMs, wallMs);
  return KeyspaceTime.start(time, monotonicMs, wallMs);
}

interface Timing {
  readonly tickMs: number | undefined;
  readonly electionTicks?: number;
  readonly heartbeatTicks?: number;
}

/** The default election timeout. */
export const ELECTION_MS = 500;

/**
 * Returns the Raft timing, with two ticks per heartbeat. Shorter ticks would spread election
 * timeouts better, but wake the process more often.
 */
function timingOf(cluster: ClusterOptions | undefined): Timing {
  if (cluster === undefined) return { tickMs: undefined };
  const heartbeatMs = cluster.heartbeatMs ?? 50;
  const electionMs = cluster.electionMs ?? ELECTION_MS;
  const tickMs = heartbeatMs / 2;
  return { tickMs, heartbeatTicks: 2, electionTicks: Math.max(3, Math.round(electionMs / tickMs)) };
}

function recordOf({ id, name, peerUrls, clientUrls, identity }: PeerAddress): MemberRecord {
  return { id, name, peerUrls, clientUrls, identity };
}

function memberWithoutDisk(label: string): Error {
  return fail("CONFIG", {
    object: label,
    what: "cannot be a cluster member without a data directory, because it would forget its votes",
    remedy: "Give it a data directory.",
  });
}

function notStandalone(label: string, opened: OpenedDirectory | undefined, voters: number): Error {
  return fail("CONFIG", {
    object: label,
    what: `is member ${opened?.identity.memberId} of a cluster with ${voters} voters, but was opened standalone`,
    remedy:
      "Start it as a member of that cluster, or restore a snapshot of it into an empty directory.",
  });
}
