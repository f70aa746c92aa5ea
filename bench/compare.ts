/**
 * Compares Quorate with a peer under the same load. The two sides alternate, and the medians are
 * reported. Each server stays up but idle while the other is measured. Both keep their data on the
 * same file system.
 */
import type { LoadResult, LoadShape } from "./drivers.ts";
import { median } from "./drivers.ts";
import { childrenCpuMs, cpuMs } from "./process-usage.ts";
import type { Measured, Row, Setting, Side } from "./rows.ts";
import type { BenchServer } from "./servers.ts";

/** One side of a comparison. */
export interface Contestant {
  readonly server: BenchServer;
  /** Runs the load generator once. */
  run(shape: LoadShape): Promise<LoadResult>;
}

async function measure(contestant: Contestant, shape: LoadShape): Promise<Measured> {
  const { server } = contestant;
  const before = {
    flushes: await server.flushes(),
    server: cpuMs(server.pid),
    driver: childrenCpuMs(),
  };
  const load = await contestant.run(shape);
  return {
    load,
    flushes: (await server.flushes()) - before.flushes,
    serverCpuMs: cpuMs(server.pid) - before.server,
    driverCpuMs: childrenCpuMs() - before.driver,
    // The flush count and CPU time include the warm-up, so the operation count must too. Estimate
    // it from the rate, because some load generators do not count warm-up operations.
    operations: load.perSecond * (shape.seconds + shape.warmUpS),
  };
}

function summarize(rounds: readonly Measured[]): Side {
  const of = (what: (round: Measured) => number): number => median(rounds.map(what));
  return {
    rounds: rounds.map((round) => round.load.perSecond),
    p50Ms: of((round) => round.load.p50Ms),
    p99Ms: of((round) => round.load.p99Ms),
    flushesPerOperation: of((round) => round.flushes / round.operations),
    serverCpuUsPerOperation: of((round) => (round.serverCpuMs * 1_000) / round.operations),
    driverCpuUsPerOperation: of((round) => (round.driverCpuMs * 1_000) / round.operations),
  };
}

/** The labels of a comparison in the results. */
export interface Labels {
  readonly bench: string;
  readonly driver: string;
  readonly peerName: string;
  readonly setting: Setting;
  readonly note?: string | undefined;
}

export async function compare(
  ours: Contestant,
  peer: Contestant,
  shape: LoadShape,
  labels: Labels,
): Promise<Row> {
  const rounds: { ours: Measured; peer: Measured }[] = [];
  for (let round = 0; round < labels.setting.rounds; round++) {
    rounds.push({ ours: await measure(ours, shape), peer: await measure(peer, shape) });
  }
  const [oursDetail, peerDetail] = [
    summarize(rounds.map((each) => each.ours)),
    summarize(rounds.map((each) => each.peer)),
  ];
  const [oursMedian, peerMedian] = [median(oursDetail.rounds), median(peerDetail.rounds)];
  const { bench, driver, peerName, setting, note } = labels;
  const measured = {
    ours: oursMedian,
    peer: peerMedian,
    ratio: oursMedian / peerMedian,
    oursDetail,
    peerDetail,
  };
  return {
    bench,
    inFlight: shape.inFlight,
    driver,
    unit: "operations/s",
    peerName,
    setting,
    note,
    ...measured,
  };
}
