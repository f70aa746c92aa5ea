/**
 * The benchmarks that put the same load on a Quorate server and on etcd. The two sides
 * alternate. Each server stays up but idle while the other is measured, and each round has a new
 * client with a warm-up of its own.
 */
import { startCluster } from "./cluster-servers.ts";
import { type LoadResult, type LoadShape, runClient, runH2load } from "./drivers.ts";
import { getCall, putCall } from "./etcd-messages.ts";
import type { BenchOptions } from "./options.ts";
import { childrenCpuMs, cpuMs } from "./process-usage.ts";
import { requirePrograms } from "./programs.ts";
import { alternate, beside, medians, pick, type Report } from "./rounds.ts";
import { type BenchServer, startEtcd, startQuorate } from "./servers.ts";
import { KEY, VALUE } from "./workload.ts";

type Driver = (server: BenchServer, shape: LoadShape) => Promise<LoadResult>;
type Comparison = readonly [what: string, ours: Driver, peerName: string, peer: Driver];

interface Servers {
  readonly needs: Parameters<typeof requirePrograms>[0];
  readonly ours: () => Promise<BenchServer>;
  readonly peer: () => Promise<BenchServer>;
  readonly warmUpS: number;
}

const ETCD: Servers = {
  needs: ["etcd", "h2load"],
  ours: startQuorate,
  peer: startEtcd,
  warmUpS: 1,
};
/** The load goes to the leader. Flushes and server CPU are the leader's. */
const CLUSTERS: Servers = {
  ...ETCD,
  ours: () => startCluster("quorate"),
  peer: () => startCluster("etcd"),
};

const client =
  (name: string) =>
  (work: string): Driver =>
  (server, shape) =>
    runClient(name, server, work, shape);
const sdk = client("native");
const grpc = client("etcd");
const http = client("http");
const put: Driver = (server, shape) => runH2load(server, putCall(KEY, VALUE), shape);
const range: Driver = (server, shape) => runH2load(server, getCall(KEY), shape);

/** A read follows its write, so that it finds a value. */
export const LOADS = {
  put: load(ETCD, [["put", sdk("put"), "etcd", put]]),
  // h2load can send only one body, so Node's HTTP/2 client drives etcd's locks and watches.
  lock: load(ETCD, [["lock and unlock", sdk("lock"), "etcd", grpc("lock")]]),
  watch: load(ETCD, [["deliveries to 1,000 watchers", sdk("fanout"), "etcd", grpc("fanout")]]),
  etcdApi: load(ETCD, [
    ["put through the etcd API", put, "etcd", put],
    ["range through the etcd API", range, "etcd", range],
  ]),
  cluster: load(CLUSTERS, [["put on three members", sdk("put"), "etcd", put]]),
  http: load({ ...ETCD, needs: ["etcd"], warmUpS: 0.4 }, [
    ["`counter/add`", http("counter add"), "etcd, put", http("put")],
    ["`counter/get`", http("counter get"), "etcd, range", http("range")],
    ["`lock/lease` and release", http("lease and release"), "etcd, lock", http("lock and unlock")],
  ]),
};

function load({ needs, warmUpS, ...start }: Servers, comparisons: readonly Comparison[]) {
  return async ({ rounds, seconds, ...options }: BenchOptions, report: Report): Promise<void> => {
    requirePrograms(needs);
    const [ourServer, peerServer] = [await start.ours(), await start.peer()];
    try {
      for (const [what, ours, peerName, peer] of comparisons)
        // The highest load comes first, because it warms the servers up fastest.
        for (const inFlight of options.inFlight.toSorted((a, b) => b - a)) {
          const shape = { inFlight, warmUpS, seconds };
          const sides = [
            () => measure(ourServer, ours, shape),
            () => measure(peerServer, peer, shape),
          ];
          const all = await alternate(sides, { rounds, warmUps: 0 }, (side) => side());
          const details = DETAILS.map((name) => `${name} ${medians(pick(all, name))}`);
          report({
            what: `${what}, ${inFlight} in flight`,
            unit: "/s",
            ...beside(peerName, pick(all, "perSecond")),
            note: details.join("; "),
          });
        }
    } finally {
      await ourServer.remove();
      await peerServer.remove();
    }
  };
}

/** The last three are per operation. */
const DETAILS = ["p50Ms", "p99Ms", "flushes", "serverCpuUs", "driverCpuUs"] as const;

async function measure(server: BenchServer, driver: Driver, shape: LoadShape) {
  const [flushes, serverMs, driverMs] = [
    await server.flushes(),
    cpuMs(server.pid),
    childrenCpuMs(),
  ];
  const { perSecond, p50Ms, p99Ms } = await driver(server, shape);
  // The counters include the warm-up, whose operations some drivers do not count.
  const operations = perSecond * (shape.seconds + shape.warmUpS);
  return {
    ...{ perSecond, p50Ms, p99Ms },
    flushes: ((await server.flushes()) - flushes) / operations,
    serverCpuUs: ((cpuMs(server.pid) - serverMs) * 1_000) / operations,
    driverCpuUs: ((childrenCpuMs() - driverMs) * 1_000) / operations,
  };
}
