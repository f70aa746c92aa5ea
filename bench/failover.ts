/**
 * The `failover` benchmark repeatedly fails the leader of a three-member cluster under load, alternating
 * between Quorate and etcd. It reports how long writes were unavailable and fails if an
 * acknowledged write was lost.
 *
 * The leader is killed, paused, or partitioned from the other members. Clients can still reach a
 * partitioned leader. The outage ends when a write that began after the fault succeeds. Every write
 * uses a new key, and all acknowledged keys are checked after each fault.
 *
 * Quorate's client is the SDK with its default settings. etcd's client is grpc-js with a deadline
 * of 250 ms per call. It switches endpoints after an error, which finds the new leader sooner than
 * waiting would.
 */
import { setTimeout as pause } from "node:timers/promises";
import { ClusterServers, type ClusterProgram } from "./cluster-servers.ts";
import { etcdWriter, sdkWriter, type Writer } from "./cluster-writers.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { requirePrograms } from "./programs.ts";
import { alternate, beside, type Report } from "./rounds.ts";

const PREFIX = "failover/";
const WRITERS = 16;
const FAULTS = ["kill", "stop", "partition"] as const;
const VERBS = { kill: "killed", stop: "paused", partition: "partitioned" };
const PROGRAMS = ["quorate", "etcd"] as const;
type FaultKind = (typeof FAULTS)[number];
const SETTLE_MS = 1_000;
/**
 * The cluster is replaced after this many faults, because a member's restart time grows with the
 * data written.
 */
const FAULTS_PER_CLUSTER = 20;
const LIMIT_MS = 60_000;

interface Success {
  readonly began: number;
  readonly ended: number;
}

/** Runs writers in closed loops. Each write uses a new key. */
class Load {
  readonly #writer: Writer;
  readonly #loops: Promise<void>[];
  #acknowledged = new Set<string>();
  #last: Success = { began: 0, ended: 0 };
  #count = 0;
  #inFlight = 0;
  #paused: Promise<void> | undefined;
  #stopped = false;

  constructor(writer: Writer) {
    this.#writer = writer;
    this.#loops = Array.from({ length: WRITERS }, () => this.#loop());
  }

  async #loop(): Promise<void> {
    while (!this.#stopped) {
      await this.#paused;
      const key = `${PREFIX}${String(++this.#count).padStart(9, "0")}`;
      const began = performance.now();
      this.#inFlight++;
      const succeeded = await this.#writer.put(key).then(
        () => true,
        () => false,
      );
      this.#inFlight--;
      // Pause so that immediate errors do not starve the event loop.
      if (!succeeded) await pause(1);
      else {
        this.#acknowledged.add(key);
        if (began > this.#last.began) this.#last = { began, ended: performance.now() };
      }
    }
  }

  /**
   * Waits until a write that began after `since` succeeds, and returns the time of that success.
   */
  async successAfter(since: number): Promise<number> {
    while (this.#last.began <= since) {
      if (performance.now() - since > LIMIT_MS)
        throw new Error(`no write succeeded for ${LIMIT_MS} ms`);
      await pause(1);
    }
    return this.#last.ended;
  }

  /** Pauses the writers and calls `inspect` with the keys acknowledged since the previous pause. */
  async whilePaused<T>(inspect: (acknowledged: ReadonlySet<string>) => Promise<T>): Promise<T> {
    let resume = (): void => {};
    this.#paused = new Promise((resolve) => (resume = resolve));
    while (this.#inFlight > 0) await pause(1);
    try {
      return await inspect(this.#acknowledged);
    } finally {
      this.#acknowledged = new Set();
      this.#paused = undefined;
      resume();
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#loops);
    await this.#writer.close();
  }
}

interface ClusterUnderLoad {
  readonly cluster: ClusterServers;
  readonly load: Load;
}

async function startUnderLoad(
  program: ClusterProgram,
  fault: FaultKind,
): Promise<ClusterUnderLoad> {
  const cluster = await ClusterServers.start(program, 3, fault === "partition");
  const ports = cluster.endpoints.map(({ port }) => port);
  const writer = program === "etcd" ? etcdWriter(ports) : await sdkWriter(ports);
  return { cluster, load: new Load(writer) };
}

class Run {
  readonly program: ClusterProgram;
  lost = 0;
  readonly #fault: FaultKind;
  #cluster: ClusterServers;
  #load: Load;

  private constructor(
    program: ClusterProgram,
    fault: FaultKind,
    { cluster, load }: ClusterUnderLoad,
  ) {
    this.program = program;
    this.#fault = fault;
    this.#cluster = cluster;
    this.#load = load;
  }

  static async start(program: ClusterProgram, fault: FaultKind): Promise<Run> {
    return new Run(program, fault, await startUnderLoad(program, fault));
  }

  /** Replaces the cluster with a new one. */
  async replaceCluster(): Promise<void> {
    await this.end();
    const { cluster, load } = await startUnderLoad(this.program, this.#fault);
    this.#cluster = cluster;
    this.#load = load;
  }

  /** Returns how long writes stopped, in ms. */
  async measureFailover(): Promise<number> {
    const leader = await this.#cluster.leader();
    const at = performance.now();
    await this.#injectFault(leader);
    const tookMs = (await this.#load.successAfter(at)) - at;
    await this.#healFault(leader);
    this.lost += await this.#load.whilePaused((acknowledged) => this.#countLost(acknowledged));
    await this.#cluster.waitUntilHealthy(leader);
    await pause(SETTLE_MS);
    return tookMs;
  }

  async #injectFault(leader: string): Promise<void> {
    if (this.#fault === "partition") await this.#cluster.setPartitioned(leader, true);
    else await this.#cluster.signal(leader, this.#fault === "kill" ? "SIGKILL" : "SIGSTOP");
  }

  async #healFault(leader: string): Promise<void> {
    if (this.#fault === "partition") await this.#cluster.setPartitioned(leader, false);
    else if (this.#fault === "stop") await this.#cluster.signal(leader, "SIGCONT");
    else this.#cluster.launch(leader);
  }

  /** Returns the number of acknowledged writes that are missing, and deletes all written keys. */
  async #countLost(acknowledged: ReadonlySet<string>): Promise<number> {
    const found = await this.#cluster.takeKeys(PREFIX);
    const lost = [...acknowledged].filter((key) => !found.has(key));
    for (const key of lost) console.error(`${this.program} lost ${key}`);
    return lost.length;
  }

  async end(): Promise<void> {
    await this.#load.stop();
    await this.#cluster.remove();
  }
}

export async function failoverBench(options: BenchOptions, report: Report): Promise<void> {
  requirePrograms(["etcd"]);
  for (const fault of chosenRows(options, FAULTS)) {
    const runs: Run[] = [];
    try {
      for (const program of PROGRAMS) runs.push(await Run.start(program, fault));
      // Both clusters stay under load throughout, so that both see the same conditions.
      const outagesMs = await alternate(runs, { ...options, warmUps: 0 }, async (run, round) => {
        if (round > 0 && round % FAULTS_PER_CLUSTER === 0) await run.replaceCluster();
        return await run.measureFailover();
      });
      for (const { program, lost } of runs)
        if (lost > 0) throw new Error(`${program} lost ${lost} acknowledged writes`);
      const what = `writes stop after the leader is ${VERBS[fault]}`;
      report({ what, unit: "ms", ...beside("etcd", outagesMs) });
    } finally {
      for (const run of runs) await run.end();
    }
  }
}
