/** A replica in this process, in memory or on a disk. Nothing here keeps the process alive but its own calls. */
import { after } from "../base/bytes.ts";
import { prng } from "../base/prng.ts";
import { DUE_PREFIX, dueKey, fireDue, prefixed } from "../contract/due.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { procedureSet } from "../contract/procedure.ts";
import { openDriver } from "../store/driver/driver.ts";
import type { Driver } from "../store/driver/api.ts";
import {
  embeddedKeyspace,
  FILE_GUARANTEE,
  MEMORY_GUARANTEE,
} from "../backends/embedded/embedded.ts";
import type { RemoteOptions } from "../backends/remote/remote.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { hostHeapBytes } from "../host/heap.ts";
import { allProcedures } from "../mechanisms/procedures.ts";
import type { Clock } from "../base/ports/clock.ts";
import type { Disk } from "../base/ports/disk.ts";
import type { Entropy } from "../base/ports/entropy.ts";

/**
 * Log after which a snapshot is written. What comes after the last one is read at a take-over, while sessions wait: in
 * a second or two, where leases last ten.
 */
const SNAPSHOT_LOG_BYTES = 64 << 20;

/** The program has a use for its heap, too. */
const HISTORY_HEAP_SHARE = 1 / 8;

/** Due records that share a flush when a directory is opened. */
const OVERDUE_PAGE = 256;

/** How a replica of this process is opened. */
export interface OwnOptions {
  readonly label: string;
  readonly program: string;
  readonly strict: boolean;
  readonly evaluate: RemoteOptions["evaluate"];
  /** Time and randomness; default the host's. */
  readonly clock?: Clock | undefined;
  readonly entropy?: Entropy | undefined;
}

/** Everything is lost with the process. */
export async function openMemory(options: OwnOptions): Promise<Keyspace> {
  return (await openReplica(undefined, options)).keyspace;
}

/** A replica and its keyspace. Closing the keyspace closes both. Throws DATA_DIR_IN_USE if another process has `disk`. */
export async function openReplica(
  disk: Disk | undefined,
  options: OwnOptions,
): Promise<{ readonly driver: Driver; readonly keyspace: Keyspace }> {
  const { label, evaluate, clock = hostClock, entropy = hostEntropy } = options;
  const procedures = procedureSet(allProcedures);
  const driver = await openDriver({
    disk,
    clock,
    entropy,
    procedures,
    label,
    snapshotLogBytes: SNAPSHOT_LOG_BYTES,
    historyBytes: hostHeapBytes() * HISTORY_HEAP_SHARE,
    strict: options.strict ? prng(entropy.u32()) : undefined,
  });
  const guarantee = disk === undefined ? MEMORY_GUARANTEE : FILE_GUARANTEE;
  const keyspace = embeddedKeyspace({ driver, clock, guarantee, evaluate });
  if (disk !== undefined) await fireOverdue(keyspace, driver.status().time).catch(() => {});
  return { driver, keyspace };
}

/** Fires what was due before `time`, so that the first call sees no hold that expired while no process ran. */
async function fireOverdue(keyspace: Keyspace, time: number): Promise<void> {
  const fire = fireDue(procedureSet(allProcedures), prefixed);
  const overdue = { kind: "range", end: dueKey(time, ""), limit: OVERDUE_PAGE } as const;
  for (let from = DUE_PREFIX; ;) {
    const { kvs } = await keyspace.call({ ...overdue, key: from });
    const last = kvs.at(-1);
    if (last === undefined) return;
    // The leader tries a record again that fails here.
    await Promise.allSettled(
      kvs.map(({ key, modRevision }) => keyspace.run(fire, { key, modRevision })),
    );
    from = after(last.key);
  }
}
