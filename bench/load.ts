/**
 * The benchmarks that put load on a server.
 *
 * - `put` (durable), `get` (linearizable) and `lock` (acquire and release) call Quorate through the
 *   SDK.
 * - `etcd-put`, `etcd-range` and `etcd-lock` call both servers through the etcd API, with the same
 *   driver.
 * - `watch-fanout` delivers each change to many watchers.
 * - `cluster-put` and `cluster-etcd-put` send puts to three-member clusters.
 */
import { startCluster } from "./cluster-servers.ts";
import type { Contestant, Labels } from "./compare.ts";
import { compare } from "./compare.ts";
import { runClient, runH2load } from "./drivers.ts";
import { getCall, putCall } from "./etcd-messages.ts";
import type { BenchOptions } from "./options.ts";
import type { PreparedCall } from "./etcd-messages.ts";
import type { Row } from "./rows.ts";
import type { BenchServer } from "./servers.ts";
import { etcdVersion, startEtcd, startQuorate } from "./servers.ts";
import { requirePrograms } from "./programs.ts";
import { settingOf } from "./conditions.ts";
import { KEY, VALUE } from "./workload.ts";

export type LoadBench = "put" | "get" | "lock" | "fanout";

/** The load generators that each benchmark uses for etcd, fastest first. */
const DRIVERS: Readonly<Record<LoadBench, readonly string[]>> = {
  put: ["h2load", "grpc-js"],
  get: ["h2load", "grpc-js"],
  lock: ["http2", "grpc-js"],
  fanout: ["http2"],
};

const NOTES: Readonly<Record<string, string>> = {
  "grpc-js": "client-bound: the driver is the bottleneck, not the server",
  http2:
    "h2load can send only one body, so the driver is Node's HTTP/2 client, which may be the bottleneck",
};

function peerOf(bench: LoadBench, driver: string, server: BenchServer): Contestant {
  const prepared: Partial<Record<LoadBench, PreparedCall>> = {
    put: putCall(KEY, VALUE),
    get: getCall(KEY),
  };
  const call = prepared[bench];
  if (driver === "h2load" && call !== undefined)
    return { server, run: (shape) => runH2load(server, call, shape) };
  return {
    server,
    run: (shape) => runClient(driver === "http2" ? "etcd" : "grpc-js", server, bench, shape),
  };
}

/** Functions that start Quorate and etcd, either as single servers or as clusters. */
interface Topology {
  readonly prefix: string;
  readonly ours: () => Promise<BenchServer>;
  readonly peer: () => Promise<BenchServer>;
  readonly note?: string | undefined;
}

const SINGLE_SERVER: Topology = { prefix: "", ours: startQuorate, peer: startEtcd };

/** Quorate and etcd each run three members on this machine. The load goes to the leader. */
export const CLUSTER: Topology = {
  prefix: "cluster-",
  ours: () => startCluster("quorate"),
  peer: () => startCluster("etcd"),
  note: "three members of each side on this machine; flushes and server CPU are the leader's",
};

/** Runs a benchmark that calls Quorate through the SDK. */
export async function loadBench(
  bench: LoadBench,
  options: BenchOptions,
  report: (row: Row) => void,
  topology: Topology = SINGLE_SERVER,
): Promise<void> {
  await compareWithEtcd(options, report, bench, topology, (driver) => ({
    name: bench === "fanout" ? "watch-fanout" : bench,
    driver: `native-vs-${driver}`,
    ours: (server) => ({ server, run: (shape) => runClient("native", server, bench, shape) }),
  }));
}

/**
 * Runs a benchmark that calls Quorate and etcd through the etcd API, with the same load generator.
 */
export async function etcdApiBench(
  bench: LoadBench,
  options: BenchOptions,
  report: (row: Row) => void,
  topology: Topology = SINGLE_SERVER,
): Promise<void> {
  await compareWithEtcd(options, report, bench, topology, (driver) => ({
    name: bench === "fanout" ? "watch-fanout" : `etcd-${bench === "get" ? "range" : bench}`,
    driver,
    ours: (server) => peerOf(bench, driver, server),
  }));
}

/** Quorate's side of a comparison with etcd. */
interface QuorateSide {
  readonly name: string;
  readonly driver: string;
  readonly ours: (server: BenchServer) => Contestant;
}

async function compareWithEtcd(
  options: BenchOptions,
  report: (row: Row) => void,
  bench: LoadBench,
  topology: Topology,
  sideFor: (driver: string) => QuorateSide,
): Promise<void> {
  const drivers = DRIVERS[bench].filter(
    (driver) => options.driver === undefined || driver === options.driver,
  );
  requirePrograms(drivers.includes("h2load") ? ["etcd", "h2load"] : ["etcd"]);
  const version = etcdVersion();
  const ours = await topology.ours();
  const peer = await topology.peer();
  try {
    for (const driver of drivers) {
      const { name, driver: label, ours: contestant } = sideFor(driver);
      const labels: Labels = {
        bench: `${topology.prefix}${name}`,
        driver: label,
        peerName: `etcd ${version}`,
        setting: settingOf(options, { keys: bench === "lock" ? 0 : 1 }),
        note: topology.note ?? NOTES[driver],
      };
      for (const inFlight of options.inFlight) {
        const shape = { inFlight, warmUpS: 1, seconds: options.seconds };
        report(await compare(contestant(ours), peerOf(bench, driver, peer), shape, labels));
      }
    }
  } finally {
    await ours.remove();
    await peer.remove();
  }
}
