/**
 * The simulated network: listeners, connections, partitions and latency.
 *
 * Each direction between two machines can be blocked separately, and a machine's traffic can be
 * slowed. A killed machine resets its connections. A machine that loses power leaves its peers
 * waiting. Messages can be reordered across connections, but not within one.
 */
import type { Prng } from "../../base/prng.ts";
import type { ByteStream, Network, StreamHandler } from "../../base/ports/network.ts";
import type { EventQueue } from "./event-queue.ts";
import { Connection, type Transport } from "./connection.ts";
import type { Machine, MachineIncarnation } from "./machine.ts";
import type { Trace } from "./trace.ts";

/** The latency of a message when no fault is active. */
export interface Latency {
  readonly minMs: number;
  readonly maxMs: number;
}

export const CLIENT_PORT = 2379;

interface Endpoint {
  readonly host: string;
  readonly port: number;
}
interface Listener {
  readonly machine: Machine;
  readonly accept: Attach;
}
type Attach = (stream: ByteStream) => StreamHandler;

export class SimNetwork implements Transport {
  readonly #queue: EventQueue;
  readonly #trace: Trace;
  readonly #random: Prng;
  readonly #latency: Latency;
  /** Keyed by `host:port`. */
  readonly #listeners = new Map<string, Listener>();
  #connections: Connection[] = [];
  /** The number of partitions that block each direction, keyed by `from>to`. */
  readonly #blocked = new Map<string, number>();
  /** The extra latencies of each machine's current faults, in ms, largest first. */
  readonly #slow = new Map<Machine, number[]>();
  /** The names of the machines without power. Attempts to connect to them hang. */
  readonly #unpowered = new Set<string>();
  /** Connection attempts and messages to retry when a partition heals or a machine restarts. */
  readonly #waiting: (() => void)[] = [];

  constructor(queue: EventQueue, trace: Trace, random: Prng, latency: Latency) {
    this.#queue = queue;
    this.#trace = trace;
    this.#random = random;
    this.#latency = latency;
  }

  /** Accepts connections on `port` until `machine` is turned off or `stopListening` is called. */
  listen(machine: Machine, accept: Attach, port: number = CLIENT_PORT): void {
    this.#listeners.set(`${machine.name}:${port}`, { machine, accept });
  }
  stopListening(machine: Machine): void {
    for (const [endpoint, listener] of this.#listeners)
      if (listener.machine === machine) this.#listeners.delete(endpoint);
  }

  /**
   * Returns a `Network` that `machine` can use until it is turned off. Host names are machine
   * names.
   */
  of(machine: Machine): Network {
    const { incarnation } = machine;
    return {
      dial: (address, attach, signal) =>
        new Promise((resolve, reject) => {
          const endpoint: Endpoint =
            address.kind === "tcp" ? address : { host: address.path, port: CLIENT_PORT };
          if (signal?.aborted === true) return reject(new Error("aborted"));
          signal?.addEventListener("abort", () => reject(new Error("aborted")), { once: true });
          if (incarnation !== undefined)
            this.#dial(incarnation, endpoint, attach, resolve, reject, signal);
        }),
    };
  }

  get nowMs(): number {
    return this.#queue.nowMs;
  }

  delayMs(from: Machine, to: Machine): number | undefined {
    if (this.#blocked.has(direction(from, to))) return undefined;
    const { minMs, maxMs } = this.#latency;
    const slowMs = (this.#slow.get(from)?.[0] ?? 0) + (this.#slow.get(to)?.[0] ?? 0);
    if (maxMs + slowMs === 0) return 0;
    const share = this.#random.u32() / 0x1_0000_0000;
    return minMs + (maxMs - minMs + slowMs) * share;
  }

  onDelivered(bytes: Uint8Array): void {
    this.#trace.bytes(bytes);
  }

  /**
   * Sends a message without a connection. Used for services outside Quorate. Retries until the
   * message arrives or the sender dies.
   */
  send(from: MachineIncarnation, to: MachineIncarnation, arrive: () => void): void {
    if (from.isOver) return;
    const delayMs = this.delayMs(from.machine, to.machine);
    if (delayMs === undefined) this.#waiting.push(() => this.send(from, to, arrive));
    else to.in(delayMs, arrive);
  }

  /** Blocks traffic in one direction, until each call has had its `unblock`. */
  block(from: Machine, to: Machine): void {
    const key = direction(from, to);
    this.#blocked.set(key, (this.#blocked.get(key) ?? 0) + 1);
  }
  unblock(from: Machine, to: Machine): void {
    const key = direction(from, to);
    const count = this.#blocked.get(key) ?? 0;
    if (count > 1) this.#blocked.set(key, count - 1);
    else this.#blocked.delete(key);
    this.#retryWaiting();
  }
  /** Delays messages to and from `machine` by up to `byMs`. Returns a function that ends this. */
  slow(machine: Machine, byMs: number): () => void {
    const delays = this.#slow.get(machine) ?? [];
    this.#slow.set(machine, delays);
    delays.push(byMs);
    delays.sort((a, b) => b - a);
    return () => void delays.splice(delays.indexOf(byMs), 1);
  }

  /**
   * Resets every connection of `machine` and notifies both ends. Returns the number of connections.
   */
  cut(machine: Machine): number {
    const cut = this.#connectionsOf(machine);
    for (const each of cut) each.reset();
    return cut.length;
  }

  /**
   * Handles a machine being turned off. Resets its connections unless `silent` is set, which models
   * a power loss.
   */
  machineDown(machine: Machine, silent: boolean): void {
    this.stopListening(machine);
    if (silent) this.#unpowered.add(machine.name);
    for (const connection of this.#connectionsOf(machine)) {
      const { client, server } = connection;
      const [mine, theirs] = client.machine === machine ? [client, server] : [server, client];
      mine.closeSilently();
      const delayMs = silent ? undefined : (this.delayMs(machine, theirs.machine) ?? 0);
      if (delayMs !== undefined) theirs.machine.in(delayMs, () => theirs.markClosed());
    }
  }

  /**
   * Handles a machine restart. Resets the connections that its peers still have from before the
   * restart.
   */
  machineUp(machine: Machine): void {
    this.#unpowered.delete(machine.name);
    for (const { client, server } of this.#connectionsOf(machine)) {
      const [mine, theirs] = client.machine === machine ? [client, server] : [server, client];
      if (mine.isOver)
        theirs.machine.in(this.delayMs(machine, theirs.machine) ?? 0, () => theirs.markClosed());
    }
    this.#retryWaiting();
  }

  #connectionsOf(machine: Machine): readonly Connection[] {
    this.#connections = this.#connections.filter((each) => !each.isDone);
    return this.#connections.filter(
      ({ client, server }) => client.machine === machine || server.machine === machine,
    );
  }

  #retryWaiting(): void {
    for (const connection of this.#connections) connection.resume();
    for (const again of this.#waiting.splice(0)) again();
  }

  #dial(
    caller: MachineIncarnation,
    endpoint: Endpoint,
    attach: Attach,
    resolve: (stream: ByteStream) => void,
    reject: (error: Error) => void,
    signal: AbortSignal | undefined,
  ): void {
    if (caller.isOver) return;
    const from = caller.machine;
    const { host } = endpoint;
    const listening = (): Listener | undefined => this.#listeners.get(`${host}:${endpoint.port}`);
    const again = (): void => {
      if (signal?.aborted !== true) this.#dial(caller, endpoint, attach, resolve, reject, signal);
    };
    if (this.#unpowered.has(host)) return void this.#waiting.push(again);
    const target = listening()?.machine;
    const thereMs = target === undefined ? 0 : this.delayMs(from, target);
    if (thereMs === undefined) return void this.#waiting.push(again);
    from.in(thereMs, () => {
      if (signal?.aborted === true) return;
      const listener = listening();
      const backMs = listener === undefined ? 0 : this.delayMs(listener.machine, from);
      if (listener === undefined) return reject(new Error(`connect ECONNREFUSED ${host}`));
      if (backMs === undefined) return void this.#waiting.push(again);
      const connection = new Connection(this, from, listener.machine);
      this.#connections.push(connection);
      connection.client.handler = attach(connection.client);
      listener.machine.in(0, () => {
        connection.server.handler = listener.accept(connection.server);
      });
      from.in(backMs, () => {
        if (connection.client.isOver) reject(new Error(`connect ECONNRESET ${host}`));
        else resolve(connection.client);
      });
    });
  }
}

function direction(from: Machine, to: Machine): string {
  return `${from.name}>${to.name}`;
}
