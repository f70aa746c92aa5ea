/**
 * Warns about an etcd that keeps all its history, which is etcd's default. Such an etcd fills up
 * even if it holds few keys. etcd does not report its settings, so this looks at the effect.
 */
import { QuorateError } from "../../base/errors.ts";
import { sleep, type Clock } from "../../base/ports/clock.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import { OPEN_END } from "../../contract/requests.ts";

const WARN_BYTES: number = 32 << 20;
const CHECK_EVERY_MS = 600_000;

/** Checks at once and periodically until it has warned, etcd has compacted or `keyspace` closes. */
export async function warnIfNeverCompacted(
  keyspace: Keyspace,
  clock: Clock,
  warn: (line: string) => void,
): Promise<void> {
  const closed = new AbortController();
  const { signal } = closed;
  keyspace.observe((state) => state === "closed" && closed.abort());
  for (; !signal.aborted; await sleep(clock, CHECK_EVERY_MS, signal)) {
    try {
      await keyspace.call({ kind: "range", key: OPEN_END, revision: 1 }, { signal });
      const { bytes } = await keyspace.call({ kind: "status" }, { signal });
      if (bytes < WARN_BYTES) continue;
      return warn(
        `${keyspace.label} holds ${Math.round(bytes / 2 ** 20)} MiB and has never compacted its history. Without compaction it fills up and refuses all writes. Check that etcd runs with --auto-compaction-retention, such as 5m.`,
      );
    } catch (error) {
      if (QuorateError.is(error, "COMPACTED")) return;
    }
  }
}
