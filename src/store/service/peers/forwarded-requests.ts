/**
 * Serves requests that another member forwards. Submits each with its client's identity, and
 * batches the replies.
 *
 * Invariants:
 * - I1 Reading pauses while `FORWARDED_MAX` requests are in flight or the send buffer is full.
 * - I2 Replies are discarded once the connection has closed.
 * - I3 The requests of each user run in order, as one task of the fair scheduler.
 * - I4 Replies are encoded only as fast as the member reads them, and users take turns. A user whose
 *   replies have piled up runs no further request.
 */
import { RoundRobin } from "../../../base/round-robin.ts";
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
import { FORWARDED_MAX } from "./forwarder.ts";
import { ownerOf } from "../../keyspace/auth/authority.ts";
import type { FairScheduler, Task } from "../fair-scheduler.ts";

/** One turn stops encoding replies at this size. */
const FLUSH_BYTES: number = 1 << 20;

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

/** The requests of one user that wait for their turn. */
interface Backlog {
  readonly task: Task;
  readonly owner: string;
  readonly requests: PeerRequest[];
  unsentReplies: number;
}

export class ServedRequests implements LaneHandler {
  readonly #stream: ByteStream;
  readonly #clock: Clock;
  readonly #requestHandler: RequestHandler;
  readonly #reader = new FrameReader(withKeepalive(peerRequestCodec), PEER_FRAME_BYTES_MAX);
  readonly #writer = new FrameWriter<PeerReply>(peerReplyCodec, REPLY_FRAME_BYTES_MAX);
  readonly #scheduler: FairScheduler;
  readonly #backlogs = new Map<string, Backlog>();
  readonly #unsent = new RoundRobin<readonly [Backlog, PeerReply]>();
  /** True if the last flush left replies unsent. */
  #isBehind = false;
  #inFlight = 0;
  #isBlocked = false;
  #isPaused = false;
  #isClosed = false;
  #flushScheduled = false;

  constructor(
    stream: ByteStream,
    clock: Clock,
    scheduler: FairScheduler,
    requestHandler: RequestHandler,
  ) {
    this.#scheduler = scheduler;
    this.#stream = stream;
    this.#clock = clock;
    this.#requestHandler = requestHandler;
  }

  received(bytes: Uint8Array): void {
    this.#reader.push(bytes);
    const touched = new Set<Backlog>();
    this.#reader.take((message) => {
      if (message !== undefined) touched.add(this.#enqueue(message));
      return true;
    });
    for (const backlog of touched) this.#run(backlog);
    this.#updateBackpressure();
  }

  #enqueue(message: PeerRequest): Backlog {
    this.#inFlight++;
    const owner = message.kind === "order" ? "" : ownerOf(message.identity);
    const backlog: Backlog = this.#backlogs.get(owner) ?? {
      task: this.#scheduler.task(() => this.#run(backlog), { owner, isStranger: false }),
      owner,
      requests: [],
      unsentReplies: 0,
    };
    this.#backlogs.set(owner, backlog);
    backlog.requests.push(message);
    return backlog;
  }

  #run(backlog: Backlog): void {
    const { task, requests, unsentReplies } = backlog;
    if (this.#isClosed || (this.#isBehind && unsentReplies > 0) || !task.begin()) return;
    for (let next; (next = requests.shift()) !== undefined;) {
      this.#dispatch(backlog, next);
      if (requests.length > 0 && task.isOver("large")) break;
    }
    task.end();
  }

  drained(): void {
    this.#isBlocked = false;
    this.#scheduleFlush();
    this.#updateBackpressure();
  }

  closed(): void {
    this.#isClosed = true;
  }

  #dispatch(backlog: Backlog, message: PeerRequest): void {
    const { id } = message;
    if (message.kind === "order") {
      this.#requestHandler.submitCommand(message.order, (reply) =>
        this.#send(backlog, { kind: "ordered", id, reply }),
      );
      return;
    }
    const { request, caller, identity } = message;
    const of = request.kind;
    this.#requestHandler.submit(
      request,
      caller,
      (reply) => this.#send(backlog, { kind: "reply", id, of, reply }),
      identity,
    );
  }

  #send(backlog: Backlog, reply: PeerReply): void {
    if (this.#isClosed) return;
    backlog.unsentReplies++;
    this.#unsent.add(backlog.owner, [backlog, reply]);
    this.#scheduleFlush();
  }

  #scheduleFlush(): void {
    if (this.#flushScheduled || this.#isBlocked || this.#unsent.isEmpty) return;
    this.#flushScheduled = true;
    this.#clock.soon(() => this.#flush());
  }

  #flush(): void {
    this.#flushScheduled = false;
    if (this.#isClosed) return;
    for (let next; this.#writer.length < FLUSH_BYTES && (next = this.#unsent.take());) {
      const [backlog, reply] = next;
      this.#inFlight--;
      if (--backlog.unsentReplies === 0 && backlog.requests.length > 0) backlog.task.wait();
      if (!this.#writer.add(reply) && reply.kind === "reply") {
        const failure = replyTooLarge("leader", reply.of);
        this.#writer.add({ ...reply, reply: { ok: false, failure } });
      }
    }
    this.#isBehind = !this.#unsent.isEmpty;
    this.#isBlocked = !this.#stream.write(this.#writer.take());
    this.#updateBackpressure();
    this.#scheduleFlush();
  }

  #updateBackpressure(): void {
    const isFull = this.#isBlocked || this.#inFlight >= FORWARDED_MAX;
    if (isFull === this.#isPaused || this.#isClosed) return;
    this.#isPaused = isFull;
    if (isFull) this.#stream.pause();
    else this.#stream.resume();
  }
}
