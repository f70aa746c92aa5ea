/**
 * Chooses the faults of an example's run. In a long run, two of ten are pauses, and one is an outage.
 * On a mesh, three of ten are partitions, in a run of any length. The rest are kills.
 */
import type { Backend } from "./backend.ts";
import type { Network } from "./network.ts";
import type { Program } from "./program.ts";

/** The length of a pause, an outage or a partition. It is twice the longest claim of any example. */
export const AWAY_MS = 4_000;

export class Faults {
  readonly counts = { kills: 0, pauses: 0, outages: 0, partitions: 0 };
  readonly #processes: readonly Program[];
  readonly #backend: Backend;
  readonly #network: Network | undefined;
  readonly #isLong: boolean;
  readonly #waitsForRestarts: boolean;
  /** Resolves when the latest pause has ended. */
  #pausing: Promise<void> | undefined;
  #paused: unknown;
  #injecting: Promise<boolean> | undefined;
  #isOver = false;

  constructor(
    processes: readonly Program[],
    backend: Backend,
    network: Network | undefined,
    { isLong, waitsForRestarts }: { isLong: boolean; waitsForRestarts: boolean | undefined },
  ) {
    this.#processes = processes;
    this.#backend = backend;
    this.#network = network;
    this.#isLong = isLong;
    this.#waitsForRestarts = isLong || waitsForRestarts === true;
  }

  /** True while a process of the example starts up. */
  get isStarting(): boolean {
    return !this.#processes.every(({ isReady }) => isReady);
  }

  /** Injects the next fault. Returns false if it has to wait. */
  async inject(): Promise<boolean> {
    return !this.#isOver && (await (this.#injecting = this.#injectNext()));
  }

  async #injectNext(): Promise<boolean> {
    const { counts } = this;
    const { servers, takeAway } = this.#backend;
    // `connect` fails during an outage, so no process may be starting then. Waiting before the other
    // faults too keeps a slow machine from spending a long run on startups.
    if (this.#waitsForRestarts && this.isStarting) return false;
    const phase = (counts.kills + counts.pauses + counts.outages + counts.partitions) % 10;
    const victims = [...this.#processes, ...servers].filter((each) => each !== this.#paused);
    if (this.#network !== undefined && (phase === 0 || phase === 3 || phase === 6)) {
      this.#network.partition(AWAY_MS, phase !== 0);
      counts.partitions++;
    } else if (this.#isLong && phase === 4 && takeAway !== undefined) {
      await this.#pausing;
      await takeAway(AWAY_MS, this.#processes);
      counts.outages++;
    } else if (this.#isLong && (phase === 1 || phase === 7)) {
      await this.#pausing;
      // The first pause of each round hits a process of the example, and the second any program.
      const others = phase === 1 ? [] : servers.filter((each) => "pause" in each);
      const victim = pick([...this.#processes, ...others]);
      this.#paused = victim;
      this.#pausing = victim?.pause?.(AWAY_MS).then(() => (this.#paused = undefined));
      counts.pauses++;
    } else {
      // Every fourth kill picks the last program. Servers come last, so even a short run kills one.
      await (counts.kills % 4 === 1 ? victims.at(-1) : pick(victims))?.restart();
      counts.kills++;
    }
    return true;
  }

  /** Ends a partition, and waits until no process is paused. */
  async end(): Promise<void> {
    this.#network?.heal();
    await this.#pausing;
  }

  /** Ends the faults, kills all processes of the example, and starts them again. */
  async restartAll(): Promise<void> {
    this.#isOver = true;
    await this.#injecting;
    await this.end();
    for (const each of this.#processes) await each.end();
    for (const each of this.#processes) await each.restart();
  }
}

function pick<T>(list: readonly T[]): T | undefined {
  return list[Math.floor(Math.random() * list.length)];
}
