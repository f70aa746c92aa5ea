/**
 * A simulated TCP connection, as a program sees it.
 *
 * Bytes are delayed, but never corrupted or reordered within a direction. While a direction is
 * blocked its bytes wait, because TCP would retransmit them. A reset drops the bytes in flight.
 * `write` returns false when the window is full, and the writer's `drained` callback runs when
 * there is room again.
 */
import type { ByteStream, StreamHandler } from "../../base/ports/network.ts";
import type { Machine, MachineIncarnation } from "./machine.ts";

/** Maximum bytes in flight per direction before `write` signals backpressure. */
const WINDOW_BYTES: number = 256 << 10;

/** The network functions that a connection needs. */
export interface Transport {
  /** Virtual time. */
  readonly nowMs: number;
  /** Returns the delay of the next packet in ms, or undefined if the direction is blocked. */
  delayMs(from: Machine, to: Machine): number | undefined;
  /** Called with the bytes of each delivered packet. */
  onDelivered(bytes: Uint8Array): void;
}

type Packet =
  | { readonly kind: "bytes"; readonly bytes: Uint8Array }
  | { readonly kind: "end" }
  | { readonly kind: "reset" };

export class Connection {
  readonly client: End;
  readonly server: End;

  constructor(transport: Transport, client: Machine, server: Machine) {
    this.client = new End(transport, client, server);
    this.server = new End(transport, server, client);
    this.client.other = this.server;
    this.server.other = this.client;
  }

  /** Retries the packets that a partition held back. */
  resume(): void {
    this.client.sendHeld();
    this.server.sendHeld();
  }
  /** Closes both ends and drops the bytes in flight. */
  reset(): void {
    this.client.markClosed();
    this.server.markClosed();
  }
  /** Whether both ends are closed and have nothing left to send. */
  get isDone(): boolean {
    return this.client.isDone && this.server.isDone;
  }
}

export class End implements ByteStream {
  readonly peer: string;
  readonly machine: Machine;
  readonly #transport: Transport;
  readonly #peerMachine: Machine;
  readonly #incarnation: MachineIncarnation | undefined;
  readonly #peerIncarnation: MachineIncarnation | undefined;
  other: End | undefined;
  handler: StreamHandler | undefined;
  /** Outgoing packets held back by a partition. */
  #held: Packet[] = [];
  /** Incoming packets that the handler has not received yet. */
  readonly #arrived: Packet[] = [];
  #lastArrivalMs = 0;
  #bytesInFlight = 0;
  #isFull = false;
  #paused = false;
  #ended = false;
  #over = false;

  constructor(transport: Transport, machine: Machine, peer: Machine) {
    this.#transport = transport;
    this.machine = machine;
    this.#incarnation = machine.incarnation;
    this.#peerIncarnation = peer.incarnation;
    this.peer = peer.name;
    this.#peerMachine = peer;
  }

  get isOver(): boolean {
    return this.#over;
  }
  /** Whether this end is closed and has nothing left to send. */
  get isDone(): boolean {
    return this.#over && this.#held.length === 0;
  }

  write(bytes: Uint8Array): boolean {
    if (this.#over || this.#ended) return true;
    this.#bytesInFlight += bytes.length;
    this.#send({ kind: "bytes", bytes: bytes.slice() });
    this.#isFull = this.#bytesInFlight > WINDOW_BYTES;
    return !this.#isFull;
  }
  pause(): void {
    this.#paused = true;
  }
  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    this.#incarnation?.in(0, () => this.#deliver());
  }
  keepAlive(): void {}
  end(): void {
    if (this.#over || this.#ended) return;
    this.#ended = true;
    this.#send({ kind: "end" });
  }
  destroy(): void {
    if (this.#over) return;
    this.#send({ kind: "reset" });
    this.markClosed();
  }

  /** Closes this end and notifies its handler. */
  markClosed(): void {
    if (this.#over) return;
    this.#over = true;
    // Drop the data that a partition held back. Keep the `end` and `reset` packets, so that the
    // peer gets them when the partition heals.
    this.#held = this.#held.filter(({ kind }) => kind !== "bytes");
    this.#arrived.length = 0;
    const { handler } = this;
    this.#incarnation?.in(0, () => handler?.closed(undefined));
  }

  /** Closes this end without notifying its handler, because the machine is off. */
  closeSilently(): void {
    this.#over = true;
    this.#held.length = 0;
    this.handler = undefined;
  }

  /** Sends the packets that a partition held back, unless traffic to the peer is still blocked. */
  sendHeld(): void {
    for (const packet of this.#held.splice(0)) this.#send(packet);
  }

  #send(packet: Packet): void {
    const delayMs =
      this.#held.length > 0 ? undefined : this.#transport.delayMs(this.machine, this.#peerMachine);
    if (delayMs === undefined) {
      this.#held.push(packet);
      return;
    }
    const { other } = this;
    const { nowMs } = this.#transport;
    // A packet must not overtake an earlier packet.
    const arrivalMs = Math.max(nowMs + delayMs, this.#lastArrivalMs);
    this.#lastArrivalMs = arrivalMs;
    this.#peerIncarnation?.in(arrivalMs - nowMs, () => other?.arrive(packet));
  }

  arrive(packet: Packet): void {
    if (this.#over) return;
    if (packet.kind === "reset") return this.markClosed();
    this.#arrived.push(packet);
    this.#deliver();
  }

  #deliver(): void {
    while (!this.#paused && !this.#over) {
      const packet = this.#arrived.shift();
      if (packet === undefined) return;
      if (packet.kind !== "bytes") {
        // The peer has finished sending. Half-open connections are not supported, so close this end
        // too.
        this.end();
        this.markClosed();
        return;
      }
      this.#transport.onDelivered(packet.bytes);
      this.other?.delivered(packet.bytes.length);
      this.handler?.received(packet.bytes);
    }
  }

  /** Notes that the peer has received `count` bytes from this end. */
  delivered(count: number): void {
    this.#bytesInFlight -= count;
    if (!this.#isFull || this.#bytesInFlight > WINDOW_BYTES / 2) return;
    this.#isFull = false;
    this.#incarnation?.in(0, () => {
      if (!this.#over) this.handler?.drained();
    });
  }
}
