/** The server's options, and their conversion to driver options. */
import { procedureSet } from "../contract/procedure.ts";
import type { DriverOptions } from "../store/driver/driver.ts";
import type { ClusterOptions } from "../store/driver/peers.ts";
import { hostClock } from "../host/clock.ts";
import { hostDisk } from "../host/disk.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Registry } from "../host/meter.ts";
import { allProcedures } from "../mechanisms/procedures.ts";
import type { MemberOptions } from "./cluster/membership.ts";
import { dashboardMeter } from "./metrics.ts";
import type { OperatorLog, ServerEvent } from "./operator-log.ts";
import type { TlsOptions } from "./net/tls.ts";

/** The version of the etcd API that the server implements. */
export const ETCD_VERSION = "3.5.16";

/** Options for `startServer`. */
export interface ServerOptions extends TlsOptions, MemberOptions {
  /** One or more `HOST:PORT` addresses. Port 0 picks a free port. Default `127.0.0.1:2379`. */
  readonly listen?: string | readonly string[] | undefined;
  /** The data directory. If omitted, the data is kept in memory and lost on exit. */
  readonly dataDir?: string | undefined;
  /** Maximum total size of keys, values and history, in bytes. Default 1 GiB. */
  readonly quotaBytes?: number | undefined;
  /** Minimum lease TTL in seconds. Default 1. */
  readonly minLeaseTtlS?: number | undefined;
  /**
   * How long to keep history for reads and watches, in seconds. If 0, history is kept until it is
   * compacted. Default 600.
   */
  readonly historyKeep?: number | undefined;
  /** Maximum number of revisions to keep for reads and watches. Default: no limit. */
  readonly historyRevisions?: number | undefined;
  /**
   * Fires no deadlines while this server leads, so that an operator can repair data. Sessions still
   * expire, but timed holds, delayed jobs and schedules wait.
   */
  readonly pauseDeadlines?: boolean | undefined;
  /** Also serves the etcd v3 API: gRPC, and JSON under `/v3`. Default false. */
  readonly etcdApi?: boolean | undefined;
  /** Allows listening on a non-loopback address without TLS or authentication. */
  readonly insecureBind?: boolean | undefined;
  /**
   * Other origins whose pages may use the HTTP protocol, such as `https://ops.example.com`. A server
   * without users also answers to their host names.
   */
  readonly allowOrigins?: readonly string[] | undefined;
  /** Also serves the HTTP protocol and the console under this path, for a proxy that keeps it. */
  readonly basePath?: string | undefined;
  /**
   * A JSON file of bearer tokens for the HTTP protocol, which then needs a token or a user. The native
   * protocol and the etcd API then serve the data only to users.
   */
  readonly tokenFile?: string | undefined;
  /**
   * Interval between progress notifications for idle etcd watches that request them, in ms. Default
   * ten minutes. A shorter interval lets clients resume from a newer revision, but sends more
   * messages.
   */
  readonly watchProgressMs?: number | undefined;
  /** The etcd version to report. Clients use it to enable features. Default 3.5.16. */
  readonly reportVersion?: string | undefined;
  /** The member's name. Defaults to `"default"`. */
  readonly memberName?: string | undefined;
  /** The URLs to advertise to clients. Default: the listen addresses. */
  readonly advertise?: readonly string[] | undefined;
  /**
   * Receives warnings, such as a failure to reload certificates. By default, warnings are
   * discarded.
   */
  readonly warn?: ((message: string) => void) | undefined;
  /**
   * Receives operator events, such as leader changes, alarms and actions in the console.
   */
  readonly log?: ((event: ServerEvent) => void) | undefined;
  /**
   * The token type, in etcd's syntax. The default is `simple`: random tokens that are lost on
   * restart. The alternative is `jwt,sign-method=…` with `priv-key=FILE`, `pub-key=FILE` and
   * `ttl=DURATION`.
   */
  readonly authToken?: string | undefined;
  /** Lifetime of a simple token after its last use, in seconds. Default 300. */
  readonly authTokenTtlS?: number | undefined;
}

/** The options of the `quorate` command. Not part of the public API. */
export interface VersionedOptions extends ServerOptions {
  /** Lets TLS alone protect a client address, as in etcd. The peer addresses keep their rules. */
  readonly allowsAnonymousTls?: boolean | undefined;
}

/** Converts server options to driver options. */
export function driverOptions(
  options: VersionedOptions,
  meter: Registry,
  cluster: ClusterOptions | undefined,
  log?: OperatorLog,
): DriverOptions {
  return {
    disk: options.dataDir === undefined ? undefined : hostDisk(options.dataDir),
    clock: hostClock,
    entropy: hostEntropy,
    procedures: procedureSet(allProcedures),
    label: options.dataDir === undefined ? "memory server" : `data directory ${options.dataDir}`,
    quotaBytes: options.quotaBytes,
    minLeaseTtlMs: options.minLeaseTtlS === undefined ? undefined : options.minLeaseTtlS * 1_000,
    historyMs:
      options.historyKeep === undefined
        ? undefined
        : options.historyKeep === 0
          ? Infinity
          : options.historyKeep * 1_000,
    historyRevisions: options.historyRevisions,
    snapshotLogShare: 1 / 2,
    meter: log?.wrapMeter(dashboardMeter(meter)) ?? dashboardMeter(meter),
    onExpired: log?.expired,
    onDeadlineFailed: log?.deadlineFailed,
    onNearlyFull: log?.nearlyFull,
    onSnapshotDamaged: options.warn,
    pauseDeadlines: options.pauseDeadlines,
    cluster,
  };
}
