/**
 * Sends Raft messages to another member over one connection.
 *
 * Invariants:
 * - I1 The queue is bounded. Messages are dropped while there is no connection.
 * - I2 The messages of one event-loop turn are batched, and writing stops while the socket is full.
 *   A slow reader ties up at most the queue and one write.
 */
import type { PeerAddress } from "../../driver/peers.ts";
import type { Message } from "../../raft/messages.ts";
import { FrameReader, FrameWriter } from "../../../wire/native/framing.ts";
import { laneCodec, keepaliveCodec, type MessageLane, type Refusal } from "./peer-handshake.ts";
import { PEER_FRAME_BYTES_MAX } from "./peer-messages.ts";
import type { Self } from "./handshake.ts";
import { LaneQueue } from "./lane-queue.ts";
import { PeerDial, type PeerPorts } from "./peer-dial.ts";

/** Target size of one write. */
const WRITE_BYTES: number = 256 << 10;
/**
 * Queue limits. A leader can have 16 MiB in flight to a follower, plus a probe or a snapshot chunk.
 */
export const QUEUE_BYTES_MAX: Readonly<Record<MessageLane, number>> = {
  prompt: 1 << 20,
  bulk: 32 << 20,
};

export interface OutgoingEvents {
  opened(identity: string): void;
  lost(): void;
  refused(refusal: Refusal, by: "us" | "them"): void;
  /** Called when `count` messages are dropped. */
  dropped(count: number): void;
}

export class OutgoingLane {
  readonly #ports: PeerPorts;
  readonly #events: OutgoingEvents;
  readonly #queue: LaneQueue;
  readonly #writer: FrameWriter<Message | undefined>;
  readonly #dial: PeerDial;
  #flushScheduled = false;
  #isBlocked = false;

  constructor(
    ports: PeerPorts,
    self: Self,
    address: PeerAddress,
    lane: MessageLane,
    events: OutgoingEvents,
  ) {
    this.#ports = ports;
    this.#events = events;
    this.#queue = new LaneQueue(QUEUE_BYTES_MAX[lane]);
    this.#writer = new FrameWriter(laneCodec(self.id, address.id), PEER_FRAME_BYTES_MAX);
    const quiet = new FrameReader(keepaliveCodec, 0);
    this.#dial = new PeerDial(ports, self, address, lane, {
      opened: (identity) => {
        this.#isBlocked = false;
        events.opened(identity);
      },
      received: (bytes) => {
        quiet.push(bytes);
        quiet.take(() => true);
      },
      drained: () => {
        this.#isBlocked = false;
        this.#flush();
      },
      lost: () => {
        this.#queue.clear();
        events.lost();
      },
      refused: (refusal, by) => events.refused(refusal, by),
    });
  }

  get isOpen(): boolean {
    return this.#dial.isOpen;
  }
  get queuedBytes(): number {
    return this.#queue.bytes;
  }

  readdress(address: PeerAddress): void {
    this.#dial.readdress(address);
  }

  dialNow(): void {
    this.#dial.dialNow();
  }

  send(message: Message): void {
    if (!this.isOpen) return this.#events.dropped(1);
    const dropped = this.#queue.push(message);
    if (dropped > 0) this.#events.dropped(dropped);
    if (this.#flushScheduled || this.#isBlocked) return;
    this.#flushScheduled = true;
    this.#ports.clock.soon(() => {
      this.#flushScheduled = false;
      this.#flush();
    });
  }

  close(): void {
    this.#dial.close();
    this.#queue.clear();
  }

  #flush(): void {
    while (this.isOpen && !this.#isBlocked && !this.#queue.isEmpty) {
      while (this.#writer.length < WRITE_BYTES) {
        const message = this.#queue.shift();
        if (message === undefined) break;
        if (!this.#writer.add(message)) this.#events.dropped(1);
      }
      if (this.#writer.length === 0) return;
      this.#isBlocked = !this.#dial.write(this.#writer.take());
    }
  }
}
