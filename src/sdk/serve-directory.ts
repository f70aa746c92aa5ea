/**
 * Opens a data directory in this process, and serves it to other processes through the directory's
 * local socket.
 *
 * Invariant: closing first finishes the requests in flight, then releases the directory, and only
 * then disconnects the other processes. A process that reconnects therefore finds the directory
 * free and can take over immediately. The same steps run when the replica stops because its disk
 * failed or its directory was deleted.
 */
import { SYSTEM } from "../contract/auth.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { hostClock } from "../host/clock.ts";
import { hostDisk } from "../host/disk.ts";
import { silentMeter } from "../base/ports/meter.ts";
import { Acceptor } from "../store/service/acceptor.ts";
import { asUser } from "../store/service/auth/as-user.ts";
import { openReplica, type LocalOptions } from "./embedded.ts";

/** Opens and serves `directory`. Throws DATA_DIR_IN_USE if another process has it open. */
export async function serveDirectory(directory: string, options: LocalOptions): Promise<Keyspace> {
  const { driver, keyspace } = await openReplica(hostDisk(directory), options);
  // A process that can open the directory can read all of its files anyway. Authentication applies
  // only to network clients.
  const system = asUser(driver, () => SYSTEM);
  const context = { driver: system, clock: hostClock, meter: silentMeter };
  const others = new Acceptor(context, options.label);
  driver.accept(others.accept);
  const release = async (close: () => Promise<void>): Promise<void> => {
    await others.drain();
    try {
      await close();
    } finally {
      others.end();
    }
  };
  // Keep this process's keyspace open, so that later calls report why the replica stopped.
  driver.onStopped(() => void release(() => driver.close()).catch(() => {}));
  let closed: Promise<void> | undefined;
  return { ...keyspace, close: () => (closed ??= release(() => keyspace.close())) };
}
