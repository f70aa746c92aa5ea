/** Compares the HTTP protocol with etcd's JSON gateway, under the same load generator. */
import { compare, type Contestant } from "./compare.ts";
import { settingOf } from "./conditions.ts";
import { runClient } from "./drivers.ts";
import type { BenchOptions } from "./options.ts";
import { requirePrograms } from "./programs.ts";
import type { Row } from "./rows.ts";
import { type BenchServer, etcdVersion, startEtcd, startQuorate } from "./servers.ts";

/** Each workload of `clients/http.ts`, with the closest one of etcd. A read follows its write. */
const PAIRS = [
  ["counter add", "put"],
  ["counter get", "range"],
  ["lease and release", "lock and unlock"],
  ["queue add", "put"],
] as const;

function contestant(server: BenchServer, work: string): Contestant {
  return { server, run: (shape) => runClient("http", server, work, shape) };
}

export async function httpBench(given: BenchOptions, report: (row: Row) => void): Promise<void> {
  requirePrograms(["etcd"]);
  const options = { ...given, ...given.http };
  const [ours, etcd] = [await startQuorate(), await startEtcd()];
  try {
    for (const [work, peerWork] of PAIRS) {
      const peerName = `etcd ${etcdVersion()} ${peerWork}`;
      const labels = { bench: "http", driver: work, peerName, setting: settingOf(options, {}) };
      for (const inFlight of options.inFlight) {
        const shape = { inFlight, warmUpS: 0.4, seconds: options.seconds };
        report(await compare(contestant(ours, work), contestant(etcd, peerWork), shape, labels));
      }
    }
  } finally {
    await ours.remove();
    await etcd.remove();
  }
}
