/** The settings of a benchmark, and the flags that replace them. */
import { exitWithError, parsePositiveInteger } from "../tools/command-line.ts";

export interface BenchOptions {
  readonly rounds: number;
  readonly seconds: number;
  readonly inFlight: readonly number[];
  readonly processes: number;
  readonly keys: number;
  /** The default is all rows. */
  readonly rows?: readonly string[];
  readonly latencyMs?: number;
  readonly input?: string;
  /** The folder of another build of Quorate. */
  readonly against?: string;
  readonly withoutPeers?: boolean;
}

export const DEFAULTS: BenchOptions = {
  rounds: 3,
  seconds: 1,
  inFlight: [64],
  processes: 1,
  keys: 1_000_000,
};

export const FLAGS = {
  rounds: { type: "string" },
  seconds: { type: "string" },
  "in-flight": { type: "string" },
  processes: { type: "string" },
  keys: { type: "string" },
  rows: { type: "string" },
  latency: { type: "string" },
  input: { type: "string" },
  against: { type: "string" },
  peers: { type: "string" },
} as const;
export type Flags = { readonly [Flag in keyof typeof FLAGS]?: string | undefined };

export const FLAGS_HELP = `  --rounds N        rounds of each side
  --seconds N       the length of a round
  --in-flight LIST  concurrent calls, for example 1,64,256
  --processes N     client processes, or members of a mesh
  --keys N          keys, jobs, events, edits or sleeping runs
  --rows LIST       only these parts of a benchmark. A wrong name lists them
  --input FILE      a sequential trace (.json.gz) from github.com/josephg/editing-traces.
                    Without it, the typing is invented

Only for calls-…:
  --rows LIST       loads and paces, for example add,once,steady
  --against DIR     also runs another build of Quorate: a built checkout or an installed package
  --peers none      leaves out the other products
  --latency 1       connects through a proxy that adds about 1 ms`;

/** Returns only the settings that the flags name. */
export function parseFlags(flags: Flags): Partial<BenchOptions> {
  const { rounds, seconds, "in-flight": inFlight, processes, keys, rows, latency, input } = flags;
  if (seconds !== undefined && !(Number(seconds) > 0))
    exitWithError(`--seconds must be a positive number, not ${seconds}`);
  if (latency !== undefined && !/^[01]$/.test(latency))
    exitWithError(`--latency takes 0 or 1, not ${latency}`);
  if (flags.peers !== undefined && flags.peers !== "none")
    exitWithError(`--peers takes only none, not ${flags.peers}`);
  const given = {
    rounds: rounds && parsePositiveInteger("rounds", rounds),
    seconds: Number(seconds),
    inFlight: inFlight?.split(",").map((each) => parsePositiveInteger("in-flight", each)),
    processes: processes && parsePositiveInteger("processes", processes),
    keys: keys && parsePositiveInteger("keys", keys),
    rows: rows?.split(","),
    latencyMs: Number(latency),
    input,
    against: flags.against,
    withoutPeers: flags.peers === "none",
  };
  return Object.fromEntries(Object.entries(given).filter(([, value]) => Boolean(value)));
}

/** Returns the rows to run. Exits unless each is among `choices`. */
export function chosenRows<T extends string>({ rows }: BenchOptions, choices: readonly T[]): T[] {
  const parse = (row: string): T =>
    choices.find((each) => each === row) ??
    exitWithError(`--rows takes ${[...new Set(choices)].join(", ")}, not ${row}`);
  return (rows ?? choices).map(parse);
}
