/**
 * An in-memory network between remote backends and one service. Each connection closes after a
 * number of bytes chosen by the test, for example in the middle of a frame, before a reply or
 * during the handshake.
 */
import { hostClock } from "../../src/host/clock.ts";
import { registry } from "../../src/host/meter.ts";
import type { Driver } from "../../src/store/driver/api.ts";
import type { ByteStream, Network, StreamHandler } from "../../src/base/ports/network.ts";
import { ServiceConnection, type ServiceContext } from "../../src/store/service/connection.ts";
import { openRemote, REMOTE_GUARANTEE } from "../../src/backends/remote/remote.ts";
import type { Clock } from "../../src/base/ports/clock.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { procedureSet } from "../../src/contract/procedure.ts";
import { hostEntropy } from "../../src/host/entropy.ts";
import { openDriver } from "../../src/store/driver/driver.ts";

/**
 * One end of a connection. Written bytes reach the other end's handler in a later event-loop turn.
 */
class End implements ByteStream {
  readonly peer: string;
  readonly #budget: { left: number };
  handler: StreamHandler | undefined;
  other: End | undefined;
  isFull: (() => boolean) | undefined;
  #incoming: Uint8Array[] = [];
  #paused = false;
  #over = false;

  constructor(peer: string, budget: { left: number }) {
    this.peer = peer;
    this.#budget = budget;
  }
  write(bytes: Uint8Array): boolean {
    if (this.#over) return true;
    const passes = Math.min(bytes.length, Math.max(0, this.#budget.left));
    this.#budget.left -= bytes.length;
    const { other } = this;
    if (passes > 0) other?.arrive(bytes.slice(0, passes));
    if (this.#budget.left <= 0) hostClock.soon(() => this.destroy());
    return this.isFull?.() !== true;
  }
  arrive(bytes: Uint8Array): void {
    this.#incoming.push(bytes);
    hostClock.soon(() => this.#deliver());
  }
  #deliver(): void {
    while (!this.#paused && !this.#over) {
      const bytes = this.#incoming.shift();
      if (bytes === undefined) return;
      this.handler?.received(bytes);
    }
  }
  pause(): void {
    this.#paused = true;
  }
  resume(): void {
    this.#paused = false;
    hostClock.soon(() => this.#deliver());
  }
  keepAlive(): void {}
  end(): void {
    hostClock.soon(() => this.destroy());
  }
  destroy(): void {
    if (this.#over) return;
    this.#deliver();
    this.#over = true;
    const { handler, other } = this;
    hostClock.soon(() => handler?.closed(undefined));
    hostClock.soon(() => other?.destroy());
  }
}

/**
 * Creates the network.
 *
 * - `bytes` returns how many bytes the next connection carries before it closes.
 * - `overrides` can make the service a cluster member, replace its clock, or fill its send buffer.
 * - `accepted` is called with the server side of each connection.
 */
export function cutNetwork(
  driver: Driver,
  bytes: () => number,
  overrides: Partial<
    Pick<ServiceContext, "cluster" | "forwarding" | "clock"> & Pick<End, "isFull">
  > = {},
  accepted: (connection: ServiceConnection) => void = () => {},
): Network {
  const context = { driver, clock: hostClock, meter: registry(), ...overrides };
  return {
    dial: (_address, attach) => {
      const budget = { left: bytes() };
      const client = new End("server", budget);
      const server = new End("client", budget);
      client.other = server;
      server.other = client;
      server.isFull = overrides.isFull;
      const connection = new ServiceConnection(context, server);
      server.handler = connection;
      accepted(connection);
      client.handler = attach(client);
      return Promise.resolve(client);
    },
  };
}

/** Waits until all bytes in flight, and the replies to them, have been delivered. */
export async function flushNetwork(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise((go) => setImmediate(go));
}

/** Opens an in-memory store without procedures. */
export function memoryDriver(): Promise<Driver> {
  const procedures = procedureSet([]);
  return openDriver({ clock: hostClock, entropy: hostEntropy, procedures, label: "memory:" });
}

/** Opens a remote backend whose endpoints are the given ports of the host `here`. */
export function openClient(
  network: Network,
  clock: Clock = hostClock,
  ports: readonly number[] = [1],
): Promise<Keyspace> {
  return openRemote({
    addresses: ports.map((port) => ({ kind: "tcp", host: "here", port })),
    network,
    clock,
    entropy: hostEntropy,
    label: "test",
    guarantee: REMOTE_GUARANTEE,
    program: "test",
  });
}
