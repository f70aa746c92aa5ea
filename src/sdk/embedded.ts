/**
 * Opens a replica in this process, in memory or on disk. It keeps the process alive only while
 * calls are in progress.
 */
import { after } from "../base/bytes.ts";
import { prng } from "../base/prng.ts";
import { STEPS_MAX, stepsTaken } from "../contract/budget.ts";
import { DEADLINE_PREFIX, deadlineKey, fireDeadline } from "../contract/deadline.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { procedureSet } from "../contract/procedure.ts";
import { openDriver } from "../store/driver/driver.ts";
import type { Driver } from "../store/driver/api.ts";
import {
  embeddedKeyspace,
  FILE_GUARANTEE,
  MEMORY_GUARANTEE,
} from "../backends/embedded/embedded.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { hostHeapBytes } from "../host/heap.ts";
import { allProcedures } from "../mechanisms/procedures.ts";
import type { Clock } from "../base/ports/clock.ts";
import type { Disk } from "../base/ports/disk.ts";
import type { Entropy } from "../base/ports/entropy.ts";

/**
 * The log size that triggers a snapshot. A process that takes over the data directory must replay
 * the log since the last snapshot, and sessions cannot be renewed meanwhile. This size replays in 1
 * to 2 s, well within the default lease TTL of 10 s.
 */
const SNAPSHOT_LOG_BYTES = 64 << 20;

/**
 * The fraction of the heap that key history may use. It is small because the application shares the
 * heap.
 */
const HISTORY_HEAP_SHARE = 1 / 8;

/**
 * The number of expired deadlines that are processed per disk flush when a data directory is
 * opened.
 */
const OVERDUE_PAGE = 256;
/** Enough for 10,000 ordinary deadlines. */
const OVERDUE_STEPS_MAX = 2 * STEPS_MAX;

/** Options for opening a replica in this process. */
export interface LocalOptions {
  readonly label: string;
  readonly program: string;
  readonly strict: boolean;
  readonly logger?: CommitmentLayer["logger"];
  /** `clock` and `entropy` default to those of the host. */
  readonly clock?: Clock | undefined;
  readonly entropy?: Entropy | undefined;
  /** See `DriverOptions`. */
  readonly idleMsMax?: number | undefined;
}

/** Opens an in-memory store. Its data is lost when the process exits. */
export async function openMemory(options: LocalOptions): Promise<Keyspace> {
  return (await openReplica(undefined, options)).keyspace;
}

/**
 * Opens a replica and its keyspace. Closing the keyspace closes both. Throws DATA_DIR_IN_USE if
 * another process has `disk` open.
 */
export async function openReplica(
  disk: Disk | undefined,
  options: LocalOptions,
): Promise<{ readonly driver: Driver; readonly keyspace: Keyspace }> {
  const { label, clock = hostClock, entropy = hostEntropy } = options;
  const procedures = procedureSet(allProcedures);
  const driver = await openDriver({
    disk,
    clock,
    entropy,
    procedures,
    label,
    onDeadlineFailed: (warning) => options.logger?.warn(`${label}: ${warning}`),
    onNearlyFull: (warning) => options.logger?.warn(`${label}: ${warning}`),
    idleMsMax: options.idleMsMax,
    snapshotLogBytes: SNAPSHOT_LOG_BYTES,
    historyBytes: hostHeapBytes() * HISTORY_HEAP_SHARE,
    strict: options.strict ? prng(entropy.u32()) : undefined,
  });
  const guarantee = disk === undefined ? MEMORY_GUARANTEE : FILE_GUARANTEE;
  const keyspace = embeddedKeyspace({ driver, clock, guarantee });
  if (disk !== undefined) await fireOverdue(keyspace, driver.status().time).catch(() => {});
  return { driver, keyspace };
}

/**
 * Processes the deadlines that expired before `time`. Otherwise the first call could see a lock or
 * reservation that expired while the store was closed. The work is bounded, so that the store opens
 * whatever it holds. The leader fires the rest.
 */
async function fireOverdue(keyspace: Keyspace, time: number): Promise<void> {
  const fire = fireDeadline(procedureSet(allProcedures));
  const overdue = {
    kind: "range",
    end: deadlineKey(time, ""),
    limit: OVERDUE_PAGE,
    keysOnly: true,
    skipCount: true,
  } as const;
  const stepsMax = stepsTaken() + OVERDUE_STEPS_MAX;
  for (let from = DEADLINE_PREFIX; stepsTaken() < stepsMax;) {
    const { kvs } = await keyspace.call({ ...overdue, key: from });
    const last = kvs.at(-1);
    if (last === undefined) return;
    // Errors are ignored, because the leader retries any deadline that could not be processed.
    await Promise.allSettled(
      kvs.map(async ({ key, modRevision }) => {
        if (stepsTaken() < stepsMax) await keyspace.run(fire, { key, modRevision });
      }),
    );
    from = after(last.key);
  }
}
