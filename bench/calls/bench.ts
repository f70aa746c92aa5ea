/**
 * The `calls-…` benchmarks make one kind of call from several processes, on one backend. They compare
 * Quorate with its peers, and with another build of itself.
 *
 * - Each side has its own processes, which stay warm from one load to the next.
 * - The sides take turns, round by round.
 * - Round trips are counted in a pass of their own, so that the relay is in no timed round.
 */
import { exitWithError } from "../../tools/command-line.ts";
import { ROOT } from "../../tools/figures/results.ts";
import type { BenchOptions } from "../options.ts";
import { requirePostgres, requirePrograms } from "../programs.ts";
import { alternate, progress, type Report } from "../rounds.ts";
import { type Build, findBuild, OTHER_BUILD } from "./builds.ts";
import { countingLink, delayedLink, directLink } from "./links.ts";
import {
  type BackendName,
  chooseLoads,
  choosePeers,
  type LoadName,
  type Pace,
  PEERS,
  type ProductName,
} from "./plan.ts";
import { Processes } from "./processes.ts";
import { measureRound, type Round, type Side } from "./round.ts";
import { type Measured, rowsOf } from "./rows.ts";
import { postgresStores, redisStores, serverStores, type Stores } from "./stores.ts";

/** The lengths of the untimed phases, as shares of `--seconds`. */
const SHARES = { firstWarmUp: 3, warmUp: 0.75, settling: 0.2, counting: 0.25 };
/** A single caller makes thousands of calls in this share of `--seconds`, with no contention. */
const SINGLE_SHARE = 0.5;
/** The connections that a process may open beside one for each caller. */
const SPARE_CONNECTIONS = 25;

export function callsBench(backend: BackendName) {
  return async (options: BenchOptions, report: Report): Promise<void> => {
    const loads = chooseLoads(backend, options);
    if (loads.size === 0)
      exitWithError(`calls-${backend} has no such rows. Name a load and a pace`);
    const builds = new Map([["Quorate", findBuild(ROOT)]]);
    if (options.against !== undefined) builds.set(OTHER_BUILD, findBuild(options.against));

    await using stores = await startStores(backend, options);
    using comparison = new Comparison(backend, builds, stores, options);
    for (const [load, paces] of loads) await comparison.run(load, paces, report);
  };
}

/** Returns the stores of every side but a Quorate server. */
async function startStores(backend: BackendName, options: BenchOptions): Promise<Stores> {
  if (backend === "postgres" || backend === "slow-postgres") {
    requirePostgres();
    const connections = callersOf(options) + options.processes * SPARE_CONNECTIONS;
    return await postgresStores(connections, backend === "slow-postgres");
  }
  if (backend === "redis" || options.withoutPeers !== true) requirePrograms(["redis-server"]);
  return redisStores();
}

const callersOf = ({ inFlight }: BenchOptions): number => Math.max(...inFlight);

class Comparison implements Disposable {
  readonly #backend: BackendName;
  /** The builds of Quorate by title. The first is this checkout. */
  readonly #builds: ReadonlyMap<string, Build>;
  readonly #stores: Stores;
  readonly #options: BenchOptions;
  /** The processes of each side that has run, by its title. */
  readonly #processes = new Map<string, Processes>();

  constructor(
    backend: BackendName,
    builds: ReadonlyMap<string, Build>,
    stores: Stores,
    options: BenchOptions,
  ) {
    this.#backend = backend;
    this.#builds = builds;
    this.#stores = stores;
    this.#options = options;
  }

  async run(load: LoadName, paces: readonly Pace[], report: Report): Promise<void> {
    progress(`${load} on ${this.#backend}`);
    await using servers = new AsyncDisposableStack();
    const ours: Side[] = [];
    for (const [title, build] of this.#builds) {
      const isServer = this.#backend === "server";
      const stores = isServer ? servers.use(await serverStores(build)) : this.#stores;
      ours.push(
        await this.#warmUp(load, { title, product: "quorate", entry: build.entry, stores }),
      );
    }

    const peers = new Map<ProductName, Side>();
    for (const pace of paces) {
      const sides = [...ours];
      for (const product of choosePeers(this.#backend, load, pace, this.#options)) {
        const peer = { title: PEERS[product], product, stores: this.#stores };
        const side = peers.get(product) ?? (await this.#warmUp(load, peer));
        peers.set(product, side);
        sides.push(side);
      }
      const [own, ...others] = await this.#measure(sides, load, pace);
      if (own !== undefined) rowsOf(this.#backend, load, pace, own, others).forEach(report);
    }
  }

  /** Runs `load` at full load, so that V8 compiles its code. New processes have the most to compile. */
  async #warmUp(load: LoadName, cold: Omit<Side, "processes">): Promise<Side> {
    const running = this.#processes.get(cold.title);
    const side = {
      ...cold,
      processes: running ?? (await Processes.start(this.#options.processes)),
    };
    this.#processes.set(side.title, side.processes);
    const share = running === undefined ? SHARES.firstWarmUp : SHARES.warmUp;
    await measureRound(side, { ...this.#round(load, "full", share), settleMs: 0 });
    return side;
  }

  async #measure(sides: readonly Side[], load: LoadName, pace: Pace): Promise<Measured[]> {
    const counting = { ...this.#round(load, pace, SHARES.counting), openLink: countingLink };
    const roundTrips: number[] = [];
    if (pace !== "blocked")
      for (const side of sides) roundTrips.push((await measureRound(side, counting)).roundTrips);

    const timed = this.#round(load, pace, pace === "single" ? SINGLE_SHARE : 1);
    const rounds = await alternate(sides, { rounds: this.#options.rounds, warmUps: 0 }, (side) =>
      measureRound(side, timed),
    );
    return sides.map(({ title }, at) => ({
      title,
      rounds: rounds[at] ?? [],
      roundTrips: roundTrips[at] ?? Number.NaN,
    }));
  }

  /** Returns a round that lasts `share` of `--seconds`. */
  #round(load: LoadName, pace: Pace, share: number): Round {
    const { seconds, latencyMs } = this.#options;
    return {
      load,
      pace,
      callers: callersOf(this.#options),
      settleMs: 1_000 * seconds * SHARES.settling,
      ms: 1_000 * seconds * share,
      openLink: latencyMs === undefined ? directLink : delayedLink,
    };
  }

  [Symbol.dispose](): void {
    for (const processes of this.#processes.values()) processes[Symbol.dispose]();
  }
}
