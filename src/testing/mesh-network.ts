/**
 * A network in virtual time, on which `mesh()` runs unchanged. The same seed gives the same run.
 *
 * Packets are lost, repeated and reordered. Connections behave like TCP: a loss delays their bytes,
 * and a cut holds them back until it heals.
 */
import { fail } from "../base/errors.ts";
import { SIMULATED } from "../base/ports/environment.ts";
import { type Prng, prng } from "../base/prng.ts";
import { requireKnownOptions } from "../contract/call-options.ts";
import type { Mesh } from "../mesh/mesh.ts";
import {
  parseHostPort,
  type MeshEndpoint,
  type MeshReceiver,
  type MeshTransport,
} from "../mesh/transport.ts";
import { environmentOf } from "../sdk/environment.ts";
import { mesh, type MeshOptions } from "../sdk/start-mesh.ts";
import { invalid, requireNumber } from "../structures/arguments.ts";
import { virtualScheduler } from "./scheduler.ts";
import { EventQueue } from "./simulator/event-queue.ts";
import { Machine, type MachineIncarnation } from "./simulator/machine.ts";
import { SimNetwork } from "./simulator/network.ts";
import { Runner } from "./simulator/runner.ts";
import { Trace } from "./simulator/trace.ts";
import { VirtualClock } from "./virtual-time.ts";

const OBJECT = "virtualNetwork";
const PORT = 7946;
/** The shortest time after which Linux sends a lost segment again. It doubles with each loss. */
export const RETRANSMIT_MS = 200;
const RETRANSMITS_MAX = 6;

export interface NetworkConditions {
  /** The share of packets that are lost, from 0 to 1. Default 0. */
  readonly loss?: number | undefined;
  /** The share of packets that arrive twice, from 0 to 1. Default 0. */
  readonly duplicates?: number | undefined;
  /** The one-way delay, or a function that draws it. `random` is uniform in [0, 1). Default 1. */
  readonly delayMs?:
    | number
    | ((random: () => number, from: string, to: string) => number)
    | undefined;
  /** Set it to false to lose every packet, as behind a firewall that lets only TCP pass. */
  readonly udp?: boolean | undefined;
}

export interface VirtualNetworkOptions extends NetworkConditions {
  /** Default 1. */
  readonly seed?: number | undefined;
  /** The clock of `virtual()`, to share its time. By default, the network has its own. */
  readonly clock?: VirtualClock | undefined;
}

/** Each host has a name, and runs one member at a time. Its default address is `NAME:7946`. */
export interface VirtualNetwork {
  readonly clock: VirtualClock;
  /**
   * Calls `mesh()` on `host`, and advances the clock until it returns. By default, the member is
   * named after its host, and its seeds are the other running hosts.
   */
  start(meshName: string, host: string, options?: MeshOptions): Promise<Mesh>;
  /** Returns the `transport` option for a member on `host`. `"tcp"` sends no packets. */
  transport(host: string, kind?: "udp" | "tcp"): MeshTransport;
  /** Changes the given conditions. */
  set(conditions: NetworkConditions): void;
  /** Blocks the traffic from one host to another. The other direction still works. */
  cut(from: string, to: string): void;
  /** Blocks all traffic between hosts of different groups. */
  partition(...groups: readonly (readonly string[])[]): void;
  /** Ends all cuts and partitions. */
  heal(): void;
  /** Pauses a host, like SIGSTOP. Its timers and incoming messages wait. */
  pause(host: string, forMs: number): void;
  /** Kills the member on `host`. Its pending calls never return. Another member may start there. */
  kill(host: string): void;
  /** Makes the DNS name `name` stand for `hosts`. */
  setDns(name: string, hosts: readonly string[]): void;
}

const CONDITIONS = { loss: true, duplicates: true, delayMs: true, udp: true } as const;

/** Creates a network. Nothing happens on it until its clock advances. */
export function virtualNetwork(options: VirtualNetworkOptions = {}): VirtualNetwork {
  requireKnownOptions(OBJECT, options, { ...CONDITIONS, seed: true, clock: true });
  const { seed = 1, clock, ...conditions } = options;
  const network = new Hosts(prng(seed), clock ?? ownClock(seed));
  network.set(conditions);
  return network;
}

function ownClock(seed: number): VirtualClock {
  const queue = new EventQueue();
  const thrown = (_machine: Machine, error: unknown): void => {
    throw error;
  };
  const runner = new Runner({ queue, trace: new Trace(), scheduler: virtualScheduler, thrown });
  return new VirtualClock(queue, runner, new Machine("test", 0, queue, prng(seed)));
}

/** The simulator's connections, with the delays of another network. */
class Streams extends SimNetwork {
  override delayMs: (from: Machine, to: Machine) => number | undefined = () => 0;
}

class Hosts implements VirtualNetwork {
  readonly clock: VirtualClock;
  readonly #random: Prng;
  readonly #queue: EventQueue;
  readonly #streams: Streams;
  readonly #machines = new Map<string, Machine>();
  readonly #listening = new Map<string, { address: string; receiver: MeshReceiver }>();
  readonly #cuts = new Map<string, readonly [Machine, Machine]>();
  readonly #dns = new Map<string, readonly string[]>();
  #conditions: NetworkConditions = {};

  constructor(random: Prng, clock: VirtualClock) {
    this.clock = clock;
    this.#random = random;
    this.#queue = (environmentOf(OBJECT, { clock })() as MachineIncarnation).machine.queue;
    this.#streams = new Streams(this.#queue, new Trace(), random, { minMs: 0, maxMs: 0 });
    this.#streams.delayMs = (from, to) => {
      let delayMs = this.#delayMs(from.name, to.name);
      for (let lost = 0; lost < RETRANSMITS_MAX && this.#happens("loss"); lost++)
        delayMs += RETRANSMIT_MS * 2 ** lost;
      return this.#cuts.has(`${from.name} ${to.name}`) ? undefined : delayMs;
    };
  }

  start(meshName: string, host: string, options: MeshOptions = {}): Promise<Mesh> {
    const seeds = [...this.#listening.values()].map((each) => each.address);
    const given = options.transport ?? "udp";
    const transport = typeof given === "string" ? this.transport(host, given) : given;
    return this.clock.runUntil(mesh(meshName, { name: host, seeds, ...options, transport }));
  }

  transport(host: string, kind: "udp" | "tcp" = "udp"): MeshTransport {
    const machine = this.#machine(host);
    const transport: MeshTransport = {
      listen: async (address, receiver) => this.#listen(machine, kind, address, receiver),
    };
    return Object.assign(transport, { [SIMULATED]: () => machine.incarnation });
  }

  set(conditions: NetworkConditions): void {
    requireKnownOptions(OBJECT, conditions, CONDITIONS);
    const { loss = 0, duplicates = 0, delayMs = 0 } = conditions;
    requireNumber(OBJECT, "loss", loss, 0, 1);
    requireNumber(OBJECT, "duplicates", duplicates, 0, 1);
    if (typeof delayMs !== "function") requireNumber(OBJECT, "delayMs", delayMs, 0, 3_600_000);
    this.#conditions = { ...this.#conditions, ...conditions };
  }
  cut(from: string, to: string): void {
    this.#cuts.set(`${from} ${to}`, [this.#machine(from), this.#machine(to)]);
  }
  partition(...groups: readonly (readonly string[])[]): void {
    for (const group of groups)
      for (const to of groups.filter((other) => other !== group).flat())
        for (const from of group) this.cut(from, to);
  }
  heal(): void {
    const [first] = this.#cuts.values();
    this.#cuts.clear();
    // `unblock` resumes every connection, so one call is enough for all cuts.
    if (first !== undefined) this.#streams.unblock(...first);
  }
  pause(host: string, forMs: number): void {
    this.#machine(host).pause(forMs);
  }
  kill(host: string): void {
    const machine = this.#machine(host);
    this.#listening.delete(host);
    machine.turnOff();
    this.#streams.machineDown(machine, false);
    machine.turnOn();
  }
  setDns(name: string, hosts: readonly string[]): void {
    this.#dns.set(name, [...hosts]);
  }

  #listen(
    machine: Machine,
    kind: "udp" | "tcp",
    given: string | undefined,
    receiver: MeshReceiver,
  ): MeshEndpoint {
    const { name: host, incarnation } = machine;
    if (this.#listening.has(host)) {
      const [what, remedy] = ["already runs a member", "Kill it first, or use another host."];
      throw fail("ADDRESS_IN_USE", { object: `host ${host}`, what, remedy });
    }
    const port = parseHostPort(given)?.port || PORT;
    const address = `${host}:${port}`;
    const network = this.#streams.of(machine);
    const isOver = (): boolean => machine.incarnation !== incarnation;
    this.#listening.set(host, { address, receiver });
    this.#streams.listen(machine, (stream) => receiver.accept(stream), port);
    const send = (to: string, packet: Uint8Array): void => {
      if (!isOver()) this.#send(host, to, packet);
    };
    return {
      address,
      send: kind === "udp" ? send : undefined,
      dial: (to, attach, signal) =>
        network.dial({ kind: "tcp", host: "", port: 0, ...parseHostPort(to) }, attach, signal),
      resolve: async (name) => this.#dns.get(name) ?? [name],
      close: async () => {
        if (isOver()) return;
        this.#listening.delete(host);
        this.#streams.stopListening(machine);
      },
    };
  }

  #send(from: string, to: string, packet: Uint8Array): void {
    const host = to.slice(0, to.lastIndexOf(":"));
    if (this.#conditions.udp === false || this.#cuts.has(`${from} ${host}`)) return;
    if (this.#happens("loss")) return;
    for (let copies = this.#happens("duplicates") ? 2 : 1; copies > 0; copies--)
      this.#machines.get(host)?.in(this.#delayMs(from, host), () => {
        const target = this.#listening.get(host);
        if (target?.address === to) target.receiver.packet(packet.slice());
      });
  }

  #happens(fault: "loss" | "duplicates"): boolean {
    return this.#random.u32() < (this.#conditions[fault] ?? 0) * 2 ** 32;
  }
  #delayMs(from: string, to: string): number {
    const { delayMs = 1 } = this.#conditions;
    if (typeof delayMs === "number") return delayMs;
    return Math.max(
      0,
      delayMs(() => this.#random.u32() / 2 ** 32, from, to),
    );
  }
  #machine(host: string): Machine {
    const known = this.#machines.get(host);
    if (known !== undefined) return known;
    if (parseHostPort(`${host}:1`)?.host !== host)
      throw invalid(OBJECT, "the host", host, 'a host name without a port, such as "a"');
    const machine = new Machine(
      host,
      this.#machines.size + 1,
      this.#queue,
      prng(this.#random.u32()),
    );
    this.#machines.set(host, machine);
    return machine;
  }
}
