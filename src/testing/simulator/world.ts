/**
 * The state of one simulation: machines, network, servers, processes and faults. This module
 * depends on neither the SDK nor the host. The caller supplies the programs.
 *
 * Invariants:
 * - I1 Every event goes through the event queue and is determined by the plan. The same plan gives
 *   the same trace.
 * - I2 No fault is injected after the fault phase.
 * - I3 Only the first violation is kept.
 */
import { must } from "../../base/assert.ts";
import { fail } from "../../base/errors.ts";
import type { Prng } from "../../base/prng.ts";
import type { Header } from "../checker/history/history.ts";
import { SimDisk } from "./sim-disk.ts";
import { EventQueue } from "./event-queue.ts";
import { injectFault, pause } from "./faults.ts";
import { RunHistory } from "./run-history.ts";
import { Machine, type MachineIncarnation } from "./machine.ts";
import { SimNetwork, type Latency } from "./network.ts";
import { derivePrng, type FaultKind, type Plan } from "./plan.ts";
import { Resource } from "./resource.ts";
import { Runner, type Scheduler } from "./runner.ts";
import { randomSettings, membersNamed, type ClusterSettings } from "./membership.ts";
import { LeaderTerms } from "./leader-terms.ts";
import { SimServer } from "./server.ts";
import { SimProcess } from "./process.ts";
import { DiskSpeed } from "./slow-disk.ts";
import { Timeline } from "./timeline.ts";
import { Trace } from "./trace.ts";
import type { Violation } from "./violation.ts";

/** The maximum delay before a write to a resource is sent, in ms. */
const WRITE_DELAY_MAX_MS = 60;
const LATENCY: Latency = { minMs: 0.2, maxMs: 4 };

export interface SimWorldOptions {
  readonly plan: Plan;
  readonly scheduler: Scheduler;
  /** If false, server disks acknowledge writes that are not durable. */
  readonly honestDisk: boolean;
  readonly commitBytesMax?: number | undefined;
  /** If set, the run records a history with this header. */
  readonly history?: Header | undefined;
}

export class SimWorld {
  readonly plan: Plan;
  readonly queue: EventQueue = new EventQueue();
  readonly trace: Trace = new Trace();
  readonly timeline: Timeline = new Timeline(this.queue, this.trace);
  readonly network: SimNetwork;
  readonly servers: readonly SimServer[];
  /** The cluster settings. Unused if there is only one server. */
  readonly settings: ClusterSettings;
  readonly leaderTerms: LeaderTerms;
  /** Undefined if the run records no history. */
  readonly history: RunHistory | undefined;
  readonly runner: Runner;
  /**
   * The machine that restarts failed processes, runs the scenario and hosts the resources. No fault
   * targets it.
   */
  readonly control: Machine;
  /** Aborts when the fault phase ends. */
  readonly calm: AbortController = new AbortController();
  readonly #honestDisks: boolean;
  readonly #processes: SimProcess[] = [];
  readonly #whenCalm: (() => void)[] = [];
  readonly #pausedInWrite = new Map<Machine, number>();
  #machines = 0;
  #invocations = 0;
  #serversHealAtMs = 0;
  violation: Violation | undefined;
  /** The number of faults that took effect. */
  faultCount = 0;
  /** The number of planned faults that took effect, by kind. */
  readonly hits: Map<FaultKind, number> = new Map();

  constructor(options: SimWorldOptions) {
    const { plan, scheduler } = options;
    this.plan = plan;
    this.network = new SimNetwork(this.queue, this.trace, this.random("network"), LATENCY);
    this.control = this.machine("world");
    const { history } = options;
    if (history !== undefined) this.history = new RunHistory(history, () => this.queue.nowMs);
    this.leaderTerms = new LeaderTerms((rule, text) => this.reportViolation(rule, text));
    this.settings = randomSettings(this.random("shape"));
    this.#honestDisks = options.honestDisk;
    this.servers = this.#makeServers(options.commitBytesMax);
    const thrown = (machine: Machine, error: unknown): void =>
      this.reportViolation("error", `${machine.name} threw: ${describe(error)}`, error);
    this.runner = new Runner({ queue: this.queue, trace: this.trace, scheduler, thrown });
  }

  /** Creates an empty disk. */
  disk(name: string): SimDisk {
    return new SimDisk({ random: this.random(`disk ${name}`), honest: this.#honestDisks });
  }

  #makeServers(commitBytesMax: number | undefined): readonly SimServer[] {
    const count = this.plan.servers;
    const names = Array.from({ length: count }, (_, at) =>
      count === 1 ? "server" : `server-${at + 1}`,
    );
    const members = membersNamed(names);
    return names.map(
      (name, at) =>
        new SimServer({
          machine: this.machine(name),
          supervisor: this.control,
          network: this.network,
          disk: this.disk(name),
          speed: new DiskSpeed(this.queue),
          commitBytesMax,
          membership: count === 1 ? undefined : { id: at + 1, members, ...this.settings },
          onRoleChange: (standing) => this.leaderTerms.recordRole(name, standing),
          log: (text) => this.timeline.add(name, text),
          report: (rule, text) => this.reportViolation(rule, `${name} ${text}`),
        }),
    );
  }

  /**
   * The server that considers itself leader. If several do, this is the server with the highest
   * term.
   */
  get leader(): SimServer | undefined {
    const term = ({ driver }: SimServer): number => driver?.memberState().term ?? 0;
    return this.servers
      .filter(({ driver }) => driver?.memberState().role === "leader")
      .sort((a, b) => term(b) - term(a))[0];
  }

  /** The incarnation (run since power-on) of the `control` machine, which never restarts. */
  get controlIncarnation(): MachineIncarnation {
    return must(this.control.incarnation, "the control machine is always on");
  }
  random(use: string): Prng {
    return derivePrng(this.plan.seed, use);
  }
  machine(name: string): Machine {
    return new Machine(name, this.#machines++, this.queue, this.random(`machine ${name}`));
  }
  nextInvocation(): number {
    return ++this.#invocations;
  }
  /** The number of operations that processes have started. */
  get operations(): number {
    return this.#invocations;
  }

  /** Starts the servers and schedules the planned faults. */
  begin(): void {
    for (const server of this.servers) server.begin();
    for (const fault of this.plan.faults) {
      if (fault.atMs < this.plan.faultsMs)
        this.control.in(fault.atMs, () => {
          if (this.calm.signal.aborted) return;
          const before = this.faultCount;
          injectFault(this, fault);
          if (this.faultCount > before)
            this.hits.set(fault.kind, (this.hits.get(fault.kind) ?? 0) + 1);
        });
    }
    this.control.in(this.plan.faultsMs, () => this.endFaults());
  }

  /** Ends the fault phase. */
  endFaults(): void {
    if (this.calm.signal.aborted) return;
    this.timeline.add("world", "no more faults from now on");
    this.calm.abort();
    for (const act of this.#whenCalm.splice(0)) act();
  }
  /** Calls `act` when the fault phase ends, or immediately if it has ended. */
  whenCalm(act: () => void): void {
    if (this.calm.signal.aborted) act();
    else this.#whenCalm.push(act);
  }
  /** The time left in the fault phase, in ms. */
  get faultsLeftMs(): number {
    return this.calm.signal.aborted ? 0 : Math.max(0, this.plan.faultsMs - this.queue.nowMs);
  }

  /** Records when a server's fault will end, for `healingLeftMs`. Ignores other machines. */
  expectHealing(machine: Machine, forMs: number): void {
    if (this.servers.some((each) => each.machine === machine))
      this.#serversHealAtMs = Math.max(this.#serversHealAtMs, this.queue.nowMs + forMs);
  }
  /** The time until the last fault of a server ends. It can outlast a phase that ends early. */
  get healingLeftMs(): number {
    return Math.max(0, Math.min(this.#serversHealAtMs, this.plan.faultsMs) - this.queue.nowMs);
  }

  /** Starts `program` on a new machine. Throws INVALID if the name is taken. */
  process(name: string, program: (process: SimProcess) => Promise<unknown>): SimProcess {
    if (
      [...this.#processes, ...this.servers, { machine: this.control }].some(
        (each) => each.machine.name === name,
      )
    ) {
      throw fail("INVALID", {
        object: `process ${name}`,
        what: "has a name that is already in use",
        remedy: "Give each process in a simulation a unique name.",
      });
    }
    const made: SimProcess = new SimProcess({
      machine: this.machine(name),
      network: this.network,
      supervisor: this.control,
      program: () => program(made),
      log: (text) => this.timeline.add(name, text),
      onError: (error) =>
        this.reportViolation("error", `${name} failed: ${describe(error)}`, error),
    });
    this.#processes.push(made);
    made.start();
    return made;
  }
  get processes(): readonly SimProcess[] {
    return this.#processes;
  }
  get runningProcesses(): readonly SimProcess[] {
    return this.#processes.filter(({ isDone, machine }) => !isDone && machine.isOn);
  }

  /**
   * Creates a resource that processes write to. The `writer` callback identifies the machine that
   * is making a write.
   */
  resource(name: string, guard: boolean, writer: () => MachineIncarnation): Resource {
    const random = this.random(`resource ${name}`);
    return new Resource({
      name,
      guard,
      writer,
      queue: this.queue,
      host: this.controlIncarnation,
      network: this.network,
      onWrite: (machine) => this.#onWrite(machine),
      delayMs: () => random.below(WRITE_DELAY_MAX_MS),
      log: (text) => this.timeline.add(name, text),
      report: (rule, text) => this.reportViolation(rule, text),
      history: this.history,
    });
  }

  /** Pauses `machine` at the worst moment: just before its next write to a resource is sent. */
  pauseInWrite(machine: Machine, forMs: number): void {
    this.#pausedInWrite.set(machine, forMs);
  }
  #onWrite(machine: Machine): void {
    const forMs = Math.min(this.#pausedInWrite.get(machine) ?? 0, this.faultsLeftMs);
    this.#pausedInWrite.delete(machine);
    if (forMs > 0) pause(this, machine, forMs);
  }

  /** Counts a fault on `machine` and adds it to the timeline and the history. */
  recordFault(machine: Machine, text: string): void {
    this.faultCount++;
    this.timeline.add(machine.name, `* ${text}`);
    this.history?.record({ type: "fault", fault: machine.name, what: text, phase: "once" });
  }

  /** Reports a violation. The first violation ends the run. */
  reportViolation(rule: string, text: string, cause?: unknown): void {
    if (this.violation !== undefined) return;
    this.timeline.add("world", `VIOLATION ${rule}: ${text}`);
    this.violation = { rule, atMs: this.queue.nowMs, text, cause };
  }

  /** Runs until the virtual time is `untilMs`, a violation occurs, or `over` returns true. */
  run(untilMs: number, over: () => boolean): Promise<void> {
    return this.runner.run(untilMs, () => this.violation !== undefined || over());
  }
}

function describe(error: unknown): string {
  return error instanceof Error ? `${error.name}: ${error.message}` : String(error);
}
