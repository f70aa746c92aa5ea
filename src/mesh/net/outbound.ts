/**
 * A connection that this process has opened. It carries many requests at once, or gossip.
 *
 * Invariants:
 * - I1 A request is written at most once, and only after the intended start of the member has proved
 *   its identity. A request that was not written fails as definite, and any other as indefinite.
 * - I2 While the stream is full, requests wait in a bounded queue, from which they can be withdrawn.
 * - I3 A connection on which an answer is due and nothing arrives is closed. TCP alone would retry
 *   for minutes, and stay silent long after the network is back.
 * - I4 Time is counted in ticks, so a pause of this process does not count as silence.
 */
import { errorText } from "../../mechanisms/kit/values/error-text.ts";
import type { MeshEndpoint } from "../transport.ts";
import { Channel, type Identity } from "./channel.ts";
import { type Answer, failed, type Frame } from "./frames.ts";
import type { Wire } from "./wire.ts";

export const HANDSHAKE_TICKS = 5;
const SILENT_TICKS = 10;
export const IDLE_TICKS = 30;
const QUEUE_BYTES_MAX = 32 << 20;
/** The limit for the open requests of each service, and for gossip that waits. */
const MESSAGES_MAX = 4_096;

export interface Target {
  readonly address: string;
  /** If it is undefined, any member of the mesh at that address will do. */
  readonly startId?: string | undefined;
}

/** Withdraws a request. Returns whether it had been written. */
export type Withdraw = () => boolean;

type Message = Extract<Frame, { kind: "request" | "gossip" }>;

export class Outbound {
  readonly target: Target;
  /** Why the connection has ended, once it has. */
  problem: string | undefined;
  /** Resolves when the connection has ended. */
  readonly ended: Promise<void>;
  channel: Channel | undefined;
  readonly #wire: Wire;
  readonly #dialling = new AbortController();
  #markEnded = (): void => {};
  readonly #queue = new Set<Message>();
  #queuedBytes = 0;
  readonly #calls = new Map<number, { service: string; done: (answer: Answer) => void }>();
  /** The number of `#calls` of each service. */
  readonly #counts = new Map<string, number>();
  #lastId = 0;
  #isRetired = false;
  /** Whether something was written since the other side was last heard. */
  #isUnconfirmed = false;
  #silentTicks = 0;
  #idleTicks = 0;

  constructor(wire: Wire, me: Identity, dial: MeshEndpoint["dial"], target: Target) {
    this.#wire = wire;
    this.target = target;
    this.ended = new Promise((resolve) => (this.#markEnded = resolve));
    const owner = {
      isDialler: true,
      frame: (frame: Frame) => this.#take(frame),
      drained: () => {
        this.#silentTicks = 0;
        this.#flush();
      },
      closed: (why: string) => this.close(why),
    };
    const connect = async (): Promise<void> => {
      const { signal } = this.#dialling;
      await dial(
        target.address,
        (stream) => (this.channel = new Channel(wire, me, stream, owner)),
        signal,
      );
      if (this.problem === undefined) this.channel?.greet();
      else this.channel?.close(this.problem);
    };
    connect().catch((error: unknown) => this.close(`cannot be reached: ${errorText(error)}`));
  }

  /** Sends gossip, or drops it if the queue is full. */
  send(body: Uint8Array): void {
    if (this.problem === undefined && this.#hasRoom(this.#queue.size, body))
      this.#enqueue({ kind: "gossip", body });
  }

  /** Sends a request. Calls `done` once, unless the request is withdrawn. */
  call(service: string, body: Uint8Array, done: (answer: Answer) => void): Withdraw {
    const count = this.#counts.get(service) ?? 0;
    if (this.problem !== undefined) done(failed("unreachable", this.problem));
    else if (!this.#hasRoom(count, body))
      done(failed("overloaded", "has too many requests waiting"));
    else {
      const id = ++this.#lastId;
      const request = { kind: "request", id, service, body } as const;
      this.#calls.set(id, { service, done });
      this.#counts.set(service, count + 1);
      this.#enqueue(request);
      return () => {
        const wasWritten = !this.#dequeue(request);
        if (this.#forget(id) && wasWritten) this.channel?.write({ kind: "cancel", id });
        return wasWritten;
      };
    }
    return () => false;
  }

  /** Closes the connection once its requests have ended. */
  retire(): void {
    this.#isRetired = true;
  }

  tick(): void {
    const { channel } = this;
    const isOpen = channel?.isOpen === true;
    const isBusy = this.#calls.size + this.#queue.size > 0;
    if (isOpen && channel.hasHeard) {
      channel.hasHeard = false;
      this.#silentTicks = 0;
    } else if (!isOpen || isBusy || this.#isUnconfirmed) this.#silentTicks++;
    this.#idleTicks = isBusy ? 0 : this.#idleTicks + 1;
    if (this.#silentTicks > (isOpen ? SILENT_TICKS : HANDSHAKE_TICKS))
      this.close("does not answer");
    else if (this.#idleTicks > (this.#isRetired ? 0 : IDLE_TICKS)) this.close("was idle", "end");
  }

  close(why: string, how?: "end"): void {
    if (this.problem !== undefined) return;
    this.problem = why;
    this.#dialling.abort();
    this.channel?.close(why, how);
    this.#markEnded();
    const unwritten = new Set([...this.#queue].map((each) => ("id" in each ? each.id : 0)));
    const calls = [...this.#calls];
    this.#calls.clear();
    this.#queue.clear();
    for (const [id, { done }] of calls)
      done(failed(unwritten.has(id) ? "unreachable" : "connection-lost", why));
  }

  #take(frame: Frame): void {
    this.#isUnconfirmed = false;
    if (frame.kind === "answer") this.#forget(frame.id)?.(frame.answer);
    else if (frame.kind === "identity") {
      if (frame.startId !== (this.target.startId ?? frame.startId)) {
        this.#wire.drop("otherMember");
        return this.close("is gone, and another process has its address");
      }
      this.#flush();
    }
  }

  /** Ends a request. Returns its callback, unless it had ended before. */
  #forget(id: number): ((answer: Answer) => void) | undefined {
    const call = this.#calls.get(id);
    if (call === undefined) return undefined;
    this.#calls.delete(id);
    const count = (this.#counts.get(call.service) ?? 1) - 1;
    if (count > 0) this.#counts.set(call.service, count);
    else this.#counts.delete(call.service);
    return call.done;
  }
  #hasRoom(messages: number, body: Uint8Array): boolean {
    return messages < MESSAGES_MAX && this.#queuedBytes + body.length <= QUEUE_BYTES_MAX;
  }
  #enqueue(message: Message): void {
    this.#idleTicks = 0;
    this.#queue.add(message);
    this.#queuedBytes += message.body.length;
    this.#flush();
  }
  #dequeue(message: Message): boolean {
    if (!this.#queue.delete(message)) return false;
    this.#queuedBytes -= message.body.length;
    return true;
  }
  #flush(): void {
    for (const message of this.#queue) {
      if (this.channel?.isOpen !== true || this.channel.isFull) return;
      this.#dequeue(message);
      this.#isUnconfirmed = true;
      this.channel.write(message);
    }
  }
}
