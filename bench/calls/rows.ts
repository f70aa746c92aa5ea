/** Turns the rounds of a comparison into rows: one for each peer, with the costs as its details. */
import type { Row } from "../../tools/figures/rows.ts";
import {
  BACKENDS,
  type BackendName,
  hasJobs,
  type LoadName,
  LOADS,
  type Pace,
  PACES,
} from "./plan.ts";
import type { Figures } from "./round.ts";

export interface Measured {
  readonly title: string;
  readonly rounds: readonly Figures[];
  /** From the pass that counts, which is not timed. */
  readonly roundTrips: number;
}

interface Column {
  readonly what: string;
  readonly unit: string;
  readonly valuesOf: (side: Measured) => number[];
}

function column(what: string, unit: string, figure: keyof Figures): Column {
  return { what, unit, valuesOf: ({ rounds }) => rounds.map((round) => round[figure]) };
}

const P99 = column("p99", "ms", "p99Ms");
const UNTIL_START = column("until the job starts", "ms", "startMs");
const COSTS: readonly Column[] = [
  column("clients' CPU", "µs", "clientCpuUs"),
  column("server's CPU", "µs", "serverCpuUs"),
  { what: "round trips", unit: "", valuesOf: ({ roundTrips }) => [roundTrips] },
  column("WAL", "bytes", "walBytes"),
];

/** The first column is the row's own figure. */
function columnsOf(what: string, load: LoadName, pace: Pace): [Column, ...Column[]] {
  switch (pace) {
    case "full":
      return [column(what, hasJobs(load) ? "jobs/s" : "/s", "perSecond"), ...COSTS];
    case "steady":
      return [column(`${what}: p50`, "ms", "p50Ms"), P99, UNTIL_START, ...COSTS];
    case "single":
      return [column(`${what}: p50`, "ms", "p50Ms"), P99, ...COSTS];
    case "blocked":
      return [column(`${what}: p99`, "ms", "p99Ms")];
  }
}

export function rowsOf(
  backend: BackendName,
  load: LoadName,
  pace: Pace,
  ours: Measured,
  peers: readonly Measured[],
): Row[] {
  const title = `${LOADS[load].title} on ${BACKENDS[backend].title}, ${PACES[pace]}`;
  const [main, ...others] = columnsOf(title, load, pace);
  const details = others.filter(({ valuesOf }) => valuesOf(ours).every(Number.isFinite));
  const rowBeside = (peer?: Measured): Row => {
    const fill = ({ what, unit, valuesOf }: Column): Row => ({
      what,
      unit,
      ours: valuesOf(ours),
      peer: peer && valuesOf(peer),
    });
    return { ...fill(main), peerName: peer?.title, details: details.map(fill) };
  };
  return peers.length === 0 ? [rowBeside()] : peers.map(rowBeside);
}
