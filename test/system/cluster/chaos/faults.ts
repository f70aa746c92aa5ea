/**
 * Injects the faults of the chaos test in rounds of a few seconds. Each round kills and restarts
 * one member, sometimes on a failing disk. Meanwhile another member is paused or partitioned in one
 * direction.
 *
 * Invariant: every fault is undone before the next round begins, so the cluster always regains its
 * quorum.
 */
import { spawnSync } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import type { Prng } from "../../../../src/base/prng.ts";
import type { Process } from "../processes.ts";
import { PASS, type DirectedRule } from "../../../../src/cli/up/proxy/rules.ts";
import { randomRound, ROUND_MS, type Disturbance } from "./round.ts";

/** How long to wait for an injected disk error. The member may never write enough to trigger it. */
const DISK_ERROR_WAIT_MS = 10_000;

/** Controls the network between the members. */
export interface Network {
  rule(...rulings: readonly DirectedRule[]): Promise<void>;
  heal(): Promise<void>;
}

export interface FaultCounts {
  kills: number;
  stops: number;
  partitions: number;
  diskErrors: number;
}

/** Returns the reason why strace cannot inject disk errors on this machine, or false if it can. */
export function straceMissing(): string | false {
  const tried = spawnSync("strace", ["--seccomp-bpf", "-f", "-qq", "-o", "/dev/null", "true"]);
  if (tried.error !== undefined) return "strace is not installed";
  return tried.status === 0 ? false : "strace is not permitted to trace processes";
}

export class Faults {
  readonly counts: FaultCounts = { kills: 0, stops: 0, partitions: 0, diskErrors: 0 };
  readonly #members: readonly Process[];
  readonly #network: Network;
  readonly #random: Prng;
  readonly #log: (what: string) => void;
  readonly #hasDiskErrors = straceMissing() === false;

  constructor(
    members: readonly Process[],
    network: Network,
    random: Prng,
    log: (what: string) => void,
  ) {
    this.#members = members;
    this.#network = network;
    this.#random = random;
    this.#log = log;
  }

  /** Whether every kind of fault that this setup supports has been injected. */
  get hasInjectedAll(): boolean {
    const { kills, stops, partitions, diskErrors } = this.counts;
    const isAlone = this.#members.length === 1;
    return (
      kills > 0 &&
      (isAlone || (stops > 0 && partitions > 0)) &&
      (!this.#hasDiskErrors || diskErrors > 0)
    );
  }

  /** Injects rounds of faults until `over` aborts. No fault is active when it returns. */
  async run(over: AbortSignal): Promise<void> {
    const names = this.#members.map(({ name }) => name);
    while (!over.aborted) {
      const end = performance.now() + ROUND_MS;
      const { victim, downMs, failingWrite, disturbance } = randomRound(this.#random, names);
      await Promise.all([
        this.#kill(this.#member(victim), downMs, failingWrite),
        disturbance === undefined ? undefined : this.#disturb(disturbance),
      ]);
      await this.#network.heal();
      await pause(Math.max(0, end - performance.now()), undefined, { signal: over }).catch(
        () => {},
      );
    }
  }

  #member(name: string): Process {
    const found = this.#members.find((each) => each.name === name);
    if (found === undefined) throw new Error(`no member is called ${name}`);
    return found;
  }

  async #kill(member: Process, downMs: number, failingWrite: number | undefined): Promise<void> {
    this.#log(`kill ${member.name}`);
    await member.kill();
    this.counts.kills++;
    await pause(downMs);
    if (failingWrite === undefined || !this.#hasDiskErrors) await member.start();
    else await this.#startOnBadDisk(member, failingWrite);
  }

  /**
   * Starts the member on a disk that will fail. Restarts it on a healthy disk after it exits or the
   * wait times out.
   */
  async #startOnBadDisk(member: Process, failingWrite: number): Promise<void> {
    const inject = `inject=pwrite64:error=EIO:when=${failingWrite}+`;
    const strace = ["strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null"];
    // The disk error may end the process before it is ready.
    await member.start([...strace, "-e", "trace=pwrite64", "-e", inject]).catch(() => {});
    const late = new AbortController();
    const isOver = await Promise.race([
      member.ended().then(() => true),
      pause(DISK_ERROR_WAIT_MS, false, { signal: late.signal }).catch(() => false),
    ]);
    late.abort();
    if (isOver) this.counts.diskErrors++;
    this.#log(`disk of ${member.name} ${isOver ? "failed" : "did not fail in time"}`);
    await member.kill();
    await member.start();
  }

  async #disturb({ member: name, afterMs, forMs, what }: Disturbance): Promise<void> {
    await pause(afterMs);
    if (what.kind === "stop") return await this.#stop(this.#member(name), forMs);
    const { others, isDeaf, rule: kind } = what;
    const whom = others.join(" and ");
    this.#log(
      `${name} ${isDeaf ? "cannot receive from" : "cannot send to"} ${whom} for ${forMs} ms, ${kind}`,
    );
    this.counts.partitions++;
    const ways = others.map((other) =>
      isDeaf ? { from: other, to: name } : { from: name, to: other },
    );
    await this.#network.rule(...ways.map((way) => ({ ...way, rule: { kind } as const })));
    await pause(forMs);
    await this.#network.rule(...ways.map((way) => ({ ...way, rule: PASS })));
  }

  async #stop(member: Process, forMs: number): Promise<void> {
    this.#log(`pause ${member.name} for ${forMs} ms`);
    this.counts.stops++;
    member.signal("SIGSTOP");
    await pause(forMs);
    member.signal("SIGCONT");
  }
}
