/**
 * The API that a scenario uses to start processes, inject faults, create resources and check
 * conditions.
 *
 * Invariant: every call runs in virtual time, and the seed determines its result.
 */
import { fail, QuorateError } from "../base/errors.ts";
import { sleep } from "../base/ports/clock.ts";
import type { Quorate } from "../sdk/quorate.ts";
import * as faults from "./simulator/faults.ts";
import type { RunHistory } from "./simulator/run-history.ts";
import type { Machine } from "./simulator/machine.ts";
import { recordCalls, type Recorder } from "./simulator/recorder.ts";
import type { Resource } from "./simulator/resource.ts";
import { replaceServer } from "./simulator/replacement.ts";
import type { SimServer } from "./simulator/server.ts";
import type { SimProcess } from "./simulator/process.ts";
import type { SimWorld } from "./simulator/world.ts";
import { connectTo, SESSION_TTL_MS } from "./client.ts";
import { currentIncarnation } from "./scheduler.ts";

/** The retry interval for a process's initial connection, in ms. */
const RECONNECT_MS = 250;

/** One run of a process between restarts. */
export interface Incarnation {
  readonly name: string;
  /**
   * The process's connection, which is new after each restart. It is closed when the program
   * returns.
   */
  readonly q: Quorate;
  /** The number of times that the process has been started, including this time. */
  readonly life: number;
  /** Aborts when the faults end. The program should then leave its loops and return. */
  readonly calm: AbortSignal;
  /** Adds a line to the timeline. */
  note(text: string): void;
}

export interface ProcessOptions {
  /** How long the session and its locks survive without a renewal, in ms. Default 10,000. */
  readonly sessionTtlMs?: number | undefined;
}

/** A simulated process. */
export interface Process {
  readonly name: string;
  /** Resolves when the program returns, possibly after several restarts. */
  readonly done: Promise<void>;
}

/**
 * Injects specific faults, in addition to the random ones. No fault lasts beyond `faultsMs`.
 *
 * `name` identifies a process or a server. A single server is called `server`, and several are
 * called `server-1`, `server-2` and so on. `leader` means the current leader.
 */
export interface Faults {
  /** Pauses a process or server, like SIGSTOP. Its timers and incoming messages wait. */
  pause(name: string, options: { readonly forMs: number }): void;
  /**
   * Kills a process or server and restarts it after `forMs`. A server may lose unflushed writes.
   */
  crash(name: string, options: { readonly forMs: number }): void;
  /**
   * Partitions a process from the servers, or a server from all other servers and processes. By
   * default both directions are blocked. `to-server` blocks only the messages that `name` sends,
   * and `from-server` only those it receives. With `from: "servers"`, processes still reach a
   * partitioned server.
   */
  partition(
    name: string,
    options: {
      readonly forMs: number;
      readonly way?: "to-server" | "from-server" | undefined;
      readonly from?: "servers" | undefined;
    },
  ): void;
  /** Resets all connections of a process or server. */
  cut(name: string): void;
  /** Sets the wall clock of a process or server to the true time plus `byMs`. */
  jumpClock(name: string, options: { readonly byMs: number }): void;
  /**
   * Adds `eachMs` to every disk operation of a server. `of` names the server and defaults to the
   * leader.
   */
  slowDisk(options: {
    readonly forMs: number;
    readonly eachMs: number;
    readonly of?: string | undefined;
  }): void;
  /** Asks the current leader, if there is one, to transfer leadership to the server `to`. */
  transfer(to: string): void;
  /**
   * Destroys a server and its disk. After `afterMs`, a new member with the same name replaces it.
   * Does nothing unless there are at least three servers and all are up.
   */
  replace(server: string, options: { readonly afterMs: number }): void;
  /**
   * Compacts the keyspace, keeping the last `left` revisions. A watch from an older revision ends
   * with COMPACTED.
   */
  compact(options: { readonly left: number }): void;
}

type Check = { readonly name: string; readonly holds: () => unknown };

/** A scenario's handle to the simulation. */
export class World {
  readonly #world: SimWorld;
  readonly #recorders: readonly Recorder[];
  readonly #checks: Check[] = [];
  readonly fault: Faults;
  /** Whether the scenario has read `clients`. @internal */
  usesClientCount = false;

  /** @internal */
  constructor(world: SimWorld, recorders: readonly Recorder[]) {
    this.#world = world;
    this.#recorders = recorders;
    this.fault = faultsOf(world);
  }

  get seed(): number {
    return this.#world.plan.seed;
  }
  /**
   * The number of clients that the seed picked for this run. Use it if your scenario works with any
   * number of clients.
   */
  get clients(): number {
    this.usesClientCount = true;
    return this.#world.plan.clients;
  }
  /** Virtual time since the simulation began, in ms. */
  get elapsedMs(): number {
    return this.#world.queue.nowMs;
  }
  /** Aborts when the faults end. */
  get calm(): AbortSignal {
    return this.#world.calm.signal;
  }

  /**
   * Runs `program` as a process with its own connection, clock and randomness. The process restarts
   * if it is killed or throws a `QuorateError`. INVALID, CONFIG, GUARANTEE and errors of other
   * classes fail the run.
   */
  process(
    name: string,
    program: (incarnation: Incarnation) => unknown,
    options: ProcessOptions = {},
  ): Process {
    const process = this.#world.process(name, (own) => this.#runIncarnation(own, program, options));
    return { name, done: process.done };
  }

  /**
   * Creates a simulated resource, such as a database, that lock holders write to. With `guard`, it
   * checks fencing tokens and refuses writes from a holder that has been replaced. Without `guard`,
   * such a write takes effect and fails the run.
   */
  resource(name: string, options: { readonly guard: boolean }): Resource {
    return this.#world.resource(
      name,
      options.guard,
      () => currentIncarnation() ?? this.#world.controlIncarnation,
    );
  }

  /**
   * Registers a check that runs after all processes have finished. The run fails if `holds` returns
   * false or throws.
   */
  check(name: string, holds: () => unknown): void {
    this.#checks.push({ name, holds });
  }

  /** Fails the run unless `condition` is truthy. */
  expect(condition: unknown, message: string): void {
    if (condition) return;
    this.#world.reportViolation("expectation", message);
    throw new Error(message);
  }

  /** Adds a line to the timeline. */
  note(text: string): void {
    this.#world.timeline.add(currentIncarnation()?.machine.name ?? "world", text);
  }

  /** Resolves after `ms` of virtual time. */
  sleep(ms: number): Promise<void> {
    return sleep((currentIncarnation() ?? this.#world.controlIncarnation).clock, ms);
  }

  /** The history of the run, if one is recorded. @internal */
  get history(): RunHistory | undefined {
    return this.#world.history;
  }
  /** The number of client calls so far. @internal */
  get operations(): number {
    return this.#world.operations;
  }

  /** @internal */
  async verify(): Promise<void> {
    for (const { name, holds } of this.#checks) {
      try {
        if ((await holds()) === false)
          this.#world.reportViolation(`check ${name}`, `${name} does not hold`);
      } catch (error) {
        const text = error instanceof Error ? error.message : String(error);
        this.#world.reportViolation(`check ${name}`, `${name}: ${text}`, error);
      }
    }
  }

  /** Connects from `machine`, retrying until it succeeds. @internal */
  async connect(machine: Machine, life: number, options: ProcessOptions): Promise<Quorate> {
    const world = this.#world;
    const { sessionTtlMs = SESSION_TTL_MS } = options;
    const identity = { service: machine.name, host: machine.name, pid: life };
    for (;;) {
      try {
        return await connectTo({
          machine,
          network: world.network,
          servers: world.servers.map(({ name }) => name),
          identity,
          sessionTtlMs,
          through: (keyspace) =>
            recordCalls(
              keyspace,
              machine.name,
              () => world.queue.nowMs,
              () => world.nextInvocation(),
              this.#recorders,
              world.history,
            ),
        });
      } catch (error) {
        if (!QuorateError.is(error)) throw error;
        await sleep(machine.clock, RECONNECT_MS);
      }
    }
  }

  /**
   * Returns a signal that aborts when the faults end. Its listeners run on `machine`, unless that
   * machine has been turned off in the meantime.
   */
  #calmOf(machine: Machine): AbortSignal {
    const own = new AbortController();
    const { incarnation } = machine;
    this.#world.whenCalm(() => void incarnation?.in(0, () => own.abort()));
    return own.signal;
  }

  async #runIncarnation(
    own: SimProcess,
    program: (incarnation: Incarnation) => unknown,
    options: ProcessOptions,
  ): Promise<void> {
    const { machine, starts: life } = own;
    const { timeline } = this.#world;
    const calm = this.#calmOf(machine);
    const q = await this.connect(machine, life, options);
    timeline.add(machine.name, "is connected");
    q.commitment.onLost((reason) =>
      timeline.add(
        machine.name,
        `loses its session: ${reason instanceof Error ? (reason.message.split(". ")[0] ?? "") : ""}`,
      ),
    );
    await program({
      name: machine.name,
      q,
      life,
      calm,
      note: (text) => timeline.add(machine.name, text),
    });
    await q.close();
  }
}

function faultsOf(world: SimWorld): Faults {
  const process = (name: string): SimProcess => {
    const found = world.processes.find((each) => each.name === name);
    return found ?? throwUnknownName(`process ${name}`, "a process name, ");
  };
  const first = world.servers[0] as SimServer;
  const server = (name: string): SimServer | undefined => {
    if (name === "leader") return world.leader ?? first;
    return name === "server" ? first : world.servers.find((each) => each.name === name);
  };
  const requireServer = (name: string): SimServer =>
    server(name) ?? throwUnknownName(`server ${name}`, "");
  const machine = (name: string): Machine => (server(name) ?? process(name)).machine;
  const within = (forMs: number): number => Math.min(forMs, world.faultsLeftMs);
  /**
   * Returns the machines that a partition cuts `name` off from. A process is cut off from all
   * servers. A server is cut off from all other servers and all processes.
   */
  const others = (name: string, from: "servers" | undefined): readonly Machine[] => {
    const isOnlyServers = from === "servers" || server(name) === undefined;
    const all = isOnlyServers ? world.servers : [...world.servers, ...world.processes];
    return all.map((each) => each.machine).filter((each) => each !== machine(name));
  };
  return {
    pause: (name, { forMs }) => faults.pause(world, machine(name), within(forMs)),
    crash: (name, { forMs }) => {
      const victim = server(name);
      if (victim !== undefined) faults.crashServer(world, victim, within(forMs), false);
      else faults.crashProcess(world, process(name), within(forMs), false);
    },
    partition: (name, { forMs, way, from }) => {
      const shut = way === "to-server" ? 1 : way === "from-server" ? 0 : 2;
      faults.partition(world, machine(name), others(name, from), within(forMs), shut);
    },
    cut: (name) => faults.cut(world, machine(name)),
    jumpClock: (name, { byMs }) => faults.jump(world, machine(name), byMs),
    slowDisk: ({ forMs, eachMs, of = "leader" }) =>
      faults.slowDisk(world, requireServer(of), within(forMs), eachMs),
    transfer: (to) => faults.transfer(world, requireServer(to)),
    replace: (name, { afterMs }) => replaceServer(world, requireServer(name), within(afterMs)),
    compact: ({ left }) => {
      if (!Number.isSafeInteger(left) || left < 0)
        throw fail("INVALID", {
          object: "fault compact",
          what: `cannot keep ${left} revisions`,
          remedy: "Use a non-negative integer.",
        });
      faults.compact(world, left);
    },
  };
}

function throwUnknownName(object: string, orElse: string): never {
  throw fail("INVALID", {
    object,
    what: "does not exist in this simulation",
    remedy: `Use ${orElse}"leader", "server", or a server name such as "server-2".`,
  });
}
