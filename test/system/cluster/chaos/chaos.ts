/**
 * A chaos test. SDK clients put load on real members while the test injects kills, pauses,
 * partitions and disk errors. The test records and checks the clients' history one window at a
 * time. It also samples the members' memory use.
 */
import { writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { prng } from "../../../../src/base/prng.ts";
import { statusOf, type Process } from "../processes.ts";
import { until } from "../../../support/until.ts";
import type { Verdict } from "../../../../src/testing/checker/verdict.ts";
import { HistoryChecker } from "./history-checker.ts";
import { Faults, type FaultCounts, type Network } from "./faults.ts";
import { isFlat, MemorySampler } from "./memory.ts";
import { Pacer } from "./pacer.ts";
import { generateLoad } from "./load.ts";
import {
  connectClients,
  closeClients,
  recordWindow,
  type ChaosClients,
  type WindowResult,
} from "./window.ts";

/** The cluster under test. */
export interface ChaosCluster {
  readonly members: readonly Process[];
  readonly url: string;
  readonly network: Network;
}

export interface ChaosOptions {
  /** Minimum duration. The test continues until every kind of fault has happened. */
  readonly seconds: number;
  readonly seed: number;
  /** If true, the test injects no faults and puts full load on the members. */
  readonly isQuiet: boolean;
  readonly log: (what: string) => void;
}

export interface ChaosReport {
  readonly seconds: number;
  readonly seed: number;
  readonly members: number;
  readonly operations: number;
  readonly perSecond: number;
  /** Number of extra, unrecorded puts that were sent to generate full load. */
  readonly pressed: number;
  readonly indefinite: number;
  readonly ownerships: number;
  readonly told: number;
  readonly windows: number;
  readonly faults: FaultCounts;
  /** Number of Raft terms that began during the test. */
  readonly terms: number;
  /** Number of violations, by check. The `counter` check finds lost or repeated increments. */
  readonly breaches: Readonly<Record<string, number>>;
  /** Peak resident memory of any member in each minute, in MiB. */
  readonly memoryMib: readonly number[];
  readonly isMemoryFlat: boolean | undefined;
}

/** Operations started per second. At least 500 per second must succeed. */
const RATE = 1_000;
const WINDOW_MS = 15_000;

export class ChaosTest {
  readonly #cluster: ChaosCluster;
  readonly #options: ChaosOptions;
  readonly #checker = new HistoryChecker();
  readonly #breaches: Record<string, number> = {};
  readonly #sums = { operations: 0, indefinite: 0, ownerships: 0, told: 0, windows: 0 };

  constructor(cluster: ChaosCluster, options: ChaosOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  async run(): Promise<ChaosReport> {
    const { seed, isQuiet, log } = this.#options;
    const { members, url, network } = this.#cluster;
    const random = prng(seed);
    const memory = new MemorySampler(() => members.map(({ pid }) => pid));
    const clients = await connectClients(url, random, { editors: 24, counters: 3, lockers: 6 });
    const faults = new Faults(members, network, prng(random.u32()), log);
    const over = new AbortController();
    const termBefore = await this.#waitForStableTerm();
    const begunMs = performance.now();
    const injecting = isQuiet ? Promise.resolve() : faults.run(over.signal);
    const loading = isQuiet ? generateLoad(url, over.signal) : Promise.resolve(0);
    // End the test if a member fails to restart or a put fails. Both promises are awaited below.
    for (const each of [injecting, loading]) each.catch(() => over.abort());
    try {
      const lastsMs = this.#options.seconds * 1_000;
      const passedMs = (): number => performance.now() - begunMs;
      await this.#record(
        clients,
        passedMs,
        () => over.signal.aborted || (passedMs() >= lastsMs && (isQuiet || faults.hasInjectedAll)),
      );
      const tookS = passedMs() / 1_000;
      over.abort();
      await injecting;
      const pressed = await loading;
      const terms = (await this.#highestTerm()) - termBefore;
      return this.#report(tookS, { faults: faults.counts, terms, pressed }, memory);
    } finally {
      over.abort();
      memory.stop();
      await Promise.allSettled([injecting, loading]);
      await closeClients(clients);
      await this.#checker.close();
    }
  }

  /**
   * Records the clients' history in time slices (windows) until the test ends. Each window is
   * checked while the next is recorded.
   */
  async #record(
    clients: ChaosClients,
    passedMs: () => number,
    isOver: () => boolean,
  ): Promise<void> {
    const pace = new Pacer(RATE);
    let checked: Promise<void> = Promise.resolve();
    for (let at = 0; !isOver(); at++) {
      const endMs = passedMs() + WINDOW_MS;
      const isPast = (): boolean => isOver() || passedMs() >= endMs;
      const found = await recordWindow(String(at), clients, pace, isPast);
      await checked;
      checked = this.#checkWindow(at, found, passedMs());
    }
    await checked;
  }

  async #checkWindow(at: number, found: WindowResult, atMs: number): Promise<void> {
    const { verdicts } = await this.#checker.check(found.lines);
    const wrong = verdicts.filter(({ result }) => result !== "valid");
    for (const { check, result, violations } of wrong)
      this.#addViolations(check, result === "unknown" ? 1 : violations.length);
    const { certainly, perhaps, found: count } = found.counted;
    const isLost = count < certainly || count > certainly + perhaps;
    if (isLost) this.#addViolations("counter", 1);
    if (wrong.length > 0 || isLost) this.#saveHistory(at, found, wrong);
    const { operations, indefinite, ownerships, told } = found;
    const sums = this.#sums;
    sums.windows++;
    sums.operations += operations;
    sums.indefinite += indefinite;
    sums.ownerships += ownerships;
    sums.told += told;
    const perSecond = Math.round(sums.operations / (atMs / 1_000));
    this.#options.log(
      `window ${at}: ${operations} operations completed, ${indefinite} indefinite, ${wrong.length === 0 && !isLost ? "valid" : "INVALID"}; ${perSecond}/s so far`,
    );
  }

  #addViolations(kind: string, count: number): void {
    this.#breaches[kind] = (this.#breaches[kind] ?? 0) + count;
  }

  /** Saves the history of a time slice that failed its check to a file. */
  #saveHistory(at: number, { lines, counted }: WindowResult, wrong: readonly Verdict[]): void {
    const file = join(tmpdir(), `quorate-storm-${process.pid}-${at}.jsonl`);
    writeFileSync(file, lines);
    this.#options.log(`window ${at} is invalid: quorate check ${file}`);
    this.#options.log(
      `counted ${JSON.stringify(counted)}; ${JSON.stringify(wrong).slice(0, 4_000)}`,
    );
  }

  /** Waits until all members know a leader and agree on the term. Returns that term. */
  async #waitForStableTerm(): Promise<number> {
    let term = 0;
    await until(
      async () => {
        const statuses = await Promise.all(this.#cluster.members.map((member) => statusOf(member)));
        term = statuses[0]?.term ?? 0;
        return statuses.every(
          (each) => each?.leader !== undefined && each.leader !== "" && each.term === term,
        );
      },
      () => "there is no leader",
    );
    return term;
  }

  /** Returns the highest term that any member reports. */
  async #highestTerm(): Promise<number> {
    const statuses = await Promise.all(this.#cluster.members.map((member) => statusOf(member)));
    return Math.max(...statuses.map((each) => each?.term ?? 0));
  }

  #report(
    seconds: number,
    counts: Pick<ChaosReport, "faults" | "terms" | "pressed">,
    memory: MemorySampler,
  ): ChaosReport {
    return {
      seconds: Math.round(seconds),
      seed: this.#options.seed,
      members: this.#cluster.members.length,
      perSecond: Math.round((this.#sums.operations + counts.pressed) / seconds),
      ...this.#sums,
      ...counts,
      breaches: this.#breaches,
      memoryMib: memory.perMinute,
      isMemoryFlat: isFlat(memory.perMinute),
    };
  }
}

/** Returns the reasons why the test failed, or an empty list if it passed. */
export function findProblems(report: ChaosReport, isQuiet: boolean): readonly string[] {
  const { breaches, perSecond, isMemoryFlat, terms } = report;
  const wrong: string[] = [];
  for (const [check, count] of Object.entries(breaches))
    wrong.push(`${count} violations: ${check}`);
  if (perSecond < PER_SECOND_MIN) wrong.push(`only ${perSecond} operations per second`);
  if (isMemoryFlat === false) wrong.push("memory use keeps growing");
  if (isQuiet && terms > 0) wrong.push(`${terms} elections although no fault was injected`);
  return wrong;
}

const PER_SECOND_MIN = 500;
