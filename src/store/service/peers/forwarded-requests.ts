/**
 * Serves requests that another member forwards. Submits each with its client's identity, and
 * batches the replies.
 *
 * Invariants:
 * - I1 Reading pauses while `IN_FLIGHT_MAX` requests are in flight or the send buffer is full.
 * - I2 Replies are discarded once the connection has closed.
 */
import type { Identity } from "../../../contract/auth.ts";
import type { ClusterCommand } from "../../../contract/cluster.ts";
import type { CallerStamp, Reply, Request } from "../../../contract/requests.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import type { ByteStream } from "../../../base/ports/network.ts";
import type { ClusterReply } from "../../../wire/native/member-commands.ts";
import {
  peerReplyCodec,
  peerRequestCodec,
  type PeerReply,
  type PeerRequest,
} from "./peer-requests.ts";
import { FrameReader, FrameWriter } from "../../../wire/native/framing.ts";
import { REPLY_FRAME_BYTES_MAX } from "../../../wire/native/messages.ts";
import { replyTooLarge } from "../reply-too-large.ts";
import { withKeepalive } from "./peer-handshake.ts";
import { PEER_FRAME_BYTES_MAX } from "./peer-messages.ts";
import type { LaneHandler } from "./incoming.ts";

const IN_FLIGHT_MAX = 8_192;

/** Runs forwarded requests and commands. */
export interface RequestHandler {
  submit(
    request: Request,
    caller: CallerStamp | undefined,
    done: (reply: Reply) => void,
    identity: Identity,
  ): void;
  submitCommand(command: ClusterCommand, done: (reply: ClusterReply) => void): void;
}

export class ServedRequests implements LaneHandler {
  readonly #stream: ByteStream;
  readonly #clock: Clock;
  readonly #requestHandler: RequestHandler;
  readonly #reader = new FrameReader(withKeepalive(peerRequestCodec), PEER_FRAME_BYTES_MAX);
  readonly #writer = new FrameWriter<PeerReply>(peerReplyCodec, REPLY_FRAME_BYTES_MAX);
  #inFlight = 0;
  #isBlocked = false;
  #isPaused = false;
  #isClosed = false;
  #flushScheduled = false;

  constructor(stream: ByteStream, clock: Clock, requestHandler: RequestHandler) {
    this.#stream = stream;
    this.#clock = clock;
    this.#requestHandler = requestHandler;
  }

  received(bytes: Uint8Array): void {
    this.#reader.push(bytes);
    this.#reader.take((message) => {
      if (message !== undefined) this.#dispatch(message);
      return true;
    });
    this.#updateBackpressure();
  }

  drained(): void {
    this.#isBlocked = false;
    this.#updateBackpressure();
  }

  closed(): void {
    this.#isClosed = true;
  }

  #dispatch(message: PeerRequest): void {
    this.#inFlight++;
    const { id } = message;
    if (message.kind === "order") {
      this.#requestHandler.submitCommand(message.order, (reply) =>
        this.#send({ kind: "ordered", id, reply }),
      );
      return;
    }
    const { request, caller, identity } = message;
    const of = request.kind;
    this.#requestHandler.submit(
      request,
      caller,
      (reply) => this.#send({ kind: "reply", id, of, reply }),
      identity,
    );
  }

  #send(reply: PeerReply): void {
    this.#inFlight--;
    if (this.#isClosed) return;
    if (!this.#writer.add(reply) && reply.kind === "reply") {
      const failure = replyTooLarge("leader", reply.of);
      this.#writer.add({ ...reply, reply: { ok: false, failure } });
    }
    this.#updateBackpressure();
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    this.#clock.soon(() => {
      this.#flushScheduled = false;
      if (this.#isClosed || this.#writer.length === 0) return;
      this.#isBlocked = !this.#stream.write(this.#writer.take());
      this.#updateBackpressure();
    });
  }

  #updateBackpressure(): void {
    const isFull = this.#isBlocked || this.#inFlight >= IN_FLIGHT_MAX;
    if (isFull === this.#isPaused || this.#isClosed) return;
    this.#isPaused = isFull;
    if (isFull) this.#stream.pause();
    else this.#stream.resume();
  }
}
