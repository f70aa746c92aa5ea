/**
 * The metrics for `/metrics`. Metrics with an etcd equivalent also appear under etcd's name, for
 * etcd's dashboards and alerts.
 */
import { monitorEventLoopDelay } from "node:perf_hooks";
import type { StatusResponse } from "../contract/requests.ts";
import type { Registry } from "../host/meter.ts";
import type { Meter } from "../base/ports/meter.ts";
import type { MemberState } from "../store/driver/api.ts";

type Value = readonly [name: string, help: string, value: number];

/** etcd's histogram buckets, in seconds. They start at 1 ms and double. */
const ETCD_BUCKETS: readonly number[] = Array.from({ length: 14 }, (_, at) => 2 ** at / 1_000);
/** The etcd names of Quorate's histograms. */
const ETCD_ALIASES: Readonly<Record<string, readonly [name: string, help: string]>> = {
  quorate_log_flush_seconds: [
    "etcd_disk_wal_fsync_duration_seconds",
    "The latency distributions of fsync called by WAL.",
  ],
};

/** Returns a meter that records into `all`, and duplicates histograms under their etcd names. */
export function dashboardMeter(all: Registry): Meter {
  return {
    counter: (name, help) => all.counter(name, help),
    gauge: (name, help) => all.gauge(name, help),
    gauges: (name, help, label) => all.gauges(name, help, label),
    histogram: (name, help, bounds) => {
      const own = all.histogram(name, help, bounds);
      const alias = ETCD_ALIASES[name];
      if (alias === undefined) return own;
      const theirs = all.histogram(...alias, ETCD_BUCKETS);
      return {
        record: (seconds) => {
          own.record(seconds);
          theirs.record(seconds);
        },
      };
    },
  };
}

/** Returns a listener that counts each term in which this member learns of a leader. */
export function leaderChangeCounter(
  meter: Meter,
): (state: Pick<MemberState, "leader" | "term">) => void {
  const changes = meter.counter("etcd_server_leader_changes_seen_total", "Leader changes seen.");
  let countedTerm = 0;
  return ({ leader, term }) => {
    if (leader === 0 || term === countedTerm) return;
    countedTerm = term;
    changes.add();
  };
}

/** Open connections by protocol, and total gRPC traffic in bytes. */
export interface Connections {
  readonly native: number;
  readonly grpc: number;
  readonly grpcReceived: number;
  readonly grpcSent: number;
}

export class ServerMetrics {
  readonly #all: Registry;
  readonly #lag = monitorEventLoopDelay({ resolution: 10 });
  /** The values of `totals` at the previous scrape. */
  readonly #totals = new Map<string, number>();

  constructor(all: Registry) {
    this.#all = all;
    this.#lag.enable();
  }

  stop(): void {
    this.#lag.disable();
  }

  render(status: StatusResponse, connections: Connections): Promise<string> {
    const values = [
      ...quorateMetrics(status, connections),
      ...this.#process(),
      ...etcdMetrics(status),
    ];
    for (const [name, help, value] of values) this.#all.gauge(name, help).set(value);
    for (const [name, help, value] of totals(status, connections)) {
      this.#all.counter(name, help).add(Math.max(0, value - (this.#totals.get(name) ?? 0)));
      this.#totals.set(name, value);
    }
    // Two gauges have etcd's names, which end in `_total`. Only a counter or an untyped metric may.
    return this.#all
      .render()
      .then((text) => text.replaceAll(/^(# TYPE \w+_total) gauge$/gm, "$1 untyped"));
  }

  #process(): readonly Value[] {
    const memory = process.memoryUsage();
    const { user, system } = process.cpuUsage();
    const lag = this.#lag;
    return [
      [
        "quorate_event_loop_lag_p99_seconds",
        "Event loop delay, 99th percentile.",
        lag.percentile(99) / 1e9,
      ],
      ["quorate_event_loop_lag_max_seconds", "Event loop delay, maximum.", lag.max / 1e9],
      ["process_resident_memory_bytes", "Resident memory.", memory.rss],
      ["quorate_heap_used_bytes", "JavaScript heap in use.", memory.heapUsed],
      ["process_cpu_seconds", "CPU time used.", (user + system) / 1e6],
    ];
  }
}

function quorateMetrics(status: StatusResponse, connections: Connections): readonly Value[] {
  return [
    ["quorate_term", "Current Raft term of this member.", status.term],
    ["quorate_revision", "Newest committed revision.", status.revision],
    ["quorate_compact_revision", "Oldest readable revision.", status.compactRevision],
    ["quorate_keys", "Live keys.", status.keys],
    ["quorate_bytes", "Bytes of keys, values and history.", status.bytes],
    ["quorate_quota_bytes", "Storage quota, bytes.", status.quotaBytes],
    ["quorate_leases", "Leases granted.", status.leases],
    ["quorate_watchers", "Open watches.", status.watchers],
    ["quorate_connections", "Open native connections.", connections.native],
    ["quorate_grpc_connections", "Open gRPC connections.", connections.grpc],
    ["quorate_alarms", "Alarms raised.", status.alarms.length],
  ];
}

function etcdMetrics(status: StatusResponse): readonly Value[] {
  const leads = status.leader === status.memberId ? 1 : 0;
  const { bytes } = status;
  return [
    ["etcd_server_has_leader", "Whether or not a leader exists.", status.leader === 0n ? 0 : 1],
    ["etcd_server_is_leader", "Whether or not this member is a leader.", leads],
    ["etcd_server_quota_backend_bytes", "Backend storage quota, bytes.", status.quotaBytes],
    ["etcd_mvcc_db_total_size_in_bytes", "Size of the database, bytes.", bytes],
    ["etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the database in use, bytes.", bytes],
    ["etcd_debugging_mvcc_keys_total", "Live keys.", status.keys],
    ["etcd_debugging_mvcc_watcher_total", "Open watches.", status.watchers],
  ];
}

/** The counters whose totals other parts of the server keep. */
function totals({ commitIndex }: StatusResponse, connections: Connections): readonly Value[] {
  return [
    ["etcd_server_proposals_committed_total", "Consensus proposals committed.", commitIndex],
    ["etcd_server_proposals_applied_total", "Consensus proposals applied.", commitIndex],
    [
      "etcd_network_client_grpc_received_bytes_total",
      "Bytes received from gRPC clients.",
      connections.grpcReceived,
    ],
    [
      "etcd_network_client_grpc_sent_bytes_total",
      "Bytes sent to gRPC clients.",
      connections.grpcSent,
    ],
  ];
}
