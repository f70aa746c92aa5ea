/**
 * Forwards requests to the leader over a dedicated connection.
 *
 * Invariants:
 * - I1 A write that may have run is never resent. If its connection is lost, it fails with
 *   LEADER_CHANGED (indefinite). Reads are retried on the next leader. So are writes that
 *   definitely did not run.
 * - I2 Every request completes within the timeout. A request that was not sent by then definitely
 *   did not run.
 * - I3 The number of pending requests is bounded.
 * - I4 A request that cannot be encoded fails alone.
 */
import { failure, type Failure } from "../../../base/errors.ts";
import type { Identity } from "../../../contract/auth.ts";
import type { ClusterCommand } from "../../../contract/cluster.ts";
import type { CallerStamp, Reply, Request } from "../../../contract/requests.ts";
import type { PeerAddress } from "../../driver/peers.ts";
import { changesState } from "../../../contract/await-reply.ts";
import type { Cancel } from "../../../base/ports/clock.ts";
import type { ClusterReply } from "../../../wire/native/member-commands.ts";
import {
  peerReplyCodec,
  peerRequestCodec,
  type PeerReply,
  type PeerRequest,
} from "./peer-requests.ts";
import { encodingError, FrameReader, FrameWriter } from "../../../wire/native/framing.ts";
import { REPLY_FRAME_BYTES_MAX } from "../../../wire/native/messages.ts";
import { withKeepalive } from "./peer-handshake.ts";
import { PEER_FRAME_BYTES_MAX } from "./peer-messages.ts";
import type { Self } from "./handshake.ts";
import { PeerDial, type PeerPorts } from "./peer-dial.ts";

/** Request timeout: five seconds plus two elections, as in etcd. */
const TIMEOUT_MS = 7_000;
/** Delay before retrying a request that reached a member other than the leader. */
const RETRY_MS = 20;
const WAITING_MAX = 16_384;

type Forwarded = Omit<Extract<PeerRequest, { kind: "request" }>, "id"> | ForwardedCommand;
type ForwardedCommand = Omit<Extract<PeerRequest, { kind: "order" }>, "id">;

interface PendingRequest {
  readonly message: Forwarded;
  isSent: boolean;
  readonly cancel: Cancel;
  readonly done: (reply: Reply | ClusterReply) => void;
}

export interface ForwarderOptions extends PeerPorts {
  readonly self: Self;
  /** Returns the leader, if known. */
  readonly leader: () => PeerAddress | undefined;
  /** Runs a request locally, when this member has become the leader. */
  readonly runLocally: (message: Forwarded, done: (reply: Reply | ClusterReply) => void) => void;
}

export class Forwarder {
  readonly #options: ForwarderOptions;
  readonly #waiting = new Map<number, PendingRequest>();
  readonly #writer = new FrameWriter<PeerRequest>(peerRequestCodec, PEER_FRAME_BYTES_MAX);
  #reader = freshReader();
  #ids = 0;
  #target = 0;
  #dial: PeerDial | undefined;
  #flushScheduled = false;
  #cancelRetry: Cancel = () => {};
  #isClosed = false;

  constructor(options: ForwarderOptions) {
    this.#options = options;
  }

  submit(
    message: {
      readonly request: Request;
      readonly caller?: CallerStamp | undefined;
      readonly identity: Identity;
    },
    done: (reply: Reply) => void,
  ): void {
    this.#enqueue({ kind: "request", ...message }, done as PendingRequest["done"]);
  }

  submitCommand(order: ClusterCommand, done: (reply: ClusterReply) => void): void {
    this.#enqueue({ kind: "order", order }, done as PendingRequest["done"]);
  }

  /** Reroutes pending requests. Call when the leader may have changed. */
  leaderChanged(): void {
    if (this.#waiting.size > 0 || this.#dial !== undefined) this.#route();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRetry();
    this.#dial?.close();
    for (const [id, { isSent, message }] of this.#waiting) {
      const outcome = isSent && isWrite(message) ? "indefinite" : "definite";
      this.#complete(id, { ok: false, failure: { ...shutdownError(), outcome } });
    }
  }

  #enqueue(message: Forwarded, done: PendingRequest["done"]): void {
    if (this.#isClosed) return done({ ok: false, failure: shutdownError() });
    if (this.#waiting.size >= WAITING_MAX) return done({ ok: false, failure: overloaded() });
    const id = ++this.#ids;
    const cancel = this.#options.clock.after(TIMEOUT_MS, () => this.#timeOut(id), { idle: true });
    this.#waiting.set(id, { message, isSent: false, cancel, done });
    this.#route();
  }

  /** Connects to the current leader if necessary, and sends the pending requests. */
  #route(): void {
    if (this.#isClosed) return;
    const { self, leader: leaderOf } = this.#options;
    const leader = leaderOf();
    if (leader?.id !== this.#target) this.#disconnect();
    if (leader === undefined) return;
    if (leader.id === self.id) return this.#runLocally();
    if (this.#dial === undefined) return this.#dialTo(leader);
    this.#dial.readdress(leader);
    this.#send();
  }

  #disconnect(): void {
    // Without a connection, the requests in flight run locally and get their own replies.
    if (this.#dial === undefined) return;
    this.#dial.close();
    this.#dial = undefined;
    this.#target = 0;
    this.#lost();
  }

  #dialTo(leader: PeerAddress): void {
    this.#target = leader.id;
    this.#dial = new PeerDial(this.#options, this.#options.self, leader, "requests", {
      opened: () => {
        this.#reader = freshReader();
        this.#send();
      },
      received: (bytes) => {
        this.#reader.push(bytes);
        this.#reader.take((reply) => {
          if (reply !== undefined) this.#replied(reply);
          return true;
        });
      },
      drained: () => {},
      lost: () => {
        this.#lost();
        this.#route();
      },
      refused: () => {},
    });
  }

  /** Runs the unsent requests locally, because this member is the leader. */
  #runLocally(): void {
    for (const [id, waiting] of this.#waiting) {
      if (waiting.isSent) continue;
      waiting.isSent = true;
      this.#options.runLocally(waiting.message, (reply) => this.#settle(id, reply));
    }
  }

  #send(): void {
    if (this.#dial?.isOpen !== true) return;
    for (const [id, waiting] of this.#waiting) {
      if (waiting.isSent) continue;
      waiting.isSent = true;
      const refused = this.#encode({ id, ...waiting.message } as PeerRequest);
      if (refused !== undefined) this.#complete(id, { ok: false, failure: refused });
    }
    if (this.#flushScheduled || this.#writer.length === 0) return;
    this.#flushScheduled = true;
    this.#options.clock.soon(() => {
      this.#flushScheduled = false;
      if (this.#writer.length > 0) this.#dial?.write(this.#writer.take());
    });
  }

  /** Adds `request` to the next write, or returns the reason why it cannot be sent. */
  #encode(request: PeerRequest): Failure | undefined {
    try {
      return this.#writer.add(request) ? undefined : tooLarge();
    } catch (error) {
      return encodingError(OBJECT, error);
    }
  }

  #replied({ id, reply }: PeerReply): void {
    this.#settle(id, reply);
  }

  #settle(id: number, reply: Reply | ClusterReply): void {
    const waiting = this.#waiting.get(id);
    if (waiting === undefined) return;
    if (reply.ok || !this.#canRetry(waiting, reply.failure)) return this.#complete(id, reply);
    waiting.isSent = false;
    this.#cancelRetry();
    this.#cancelRetry = this.#options.clock.after(RETRY_MS, () => this.#route(), { idle: true });
  }

  #canRetry({ message }: PendingRequest, { code, outcome }: Failure): boolean {
    if (code === "NOT_LEADER") return outcome === "definite";
    return code === "LEADER_CHANGED" && !isWrite(message);
  }

  /** Handles a lost connection. Fails the writes that were sent, and marks the reads for retry. */
  #lost(): void {
    this.#writer.take();
    for (const [id, waiting] of this.#waiting) {
      if (!waiting.isSent) continue;
      if (isWrite(waiting.message)) this.#complete(id, { ok: false, failure: leaderChanged() });
      else waiting.isSent = false;
    }
  }

  #timeOut(id: number): void {
    const waiting = this.#waiting.get(id);
    if (waiting === undefined) return;
    const mayHaveRun = waiting.isSent && isWrite(waiting.message);
    this.#complete(id, { ok: false, failure: mayHaveRun ? timeoutError() : noLeaderError() });
  }

  #complete(id: number, reply: Reply | ClusterReply): void {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    waiting?.cancel();
    waiting?.done(reply);
  }
}

function freshReader(): FrameReader<PeerReply | undefined> {
  return new FrameReader(withKeepalive(peerReplyCodec), REPLY_FRAME_BYTES_MAX);
}

function isWrite(message: Forwarded): boolean {
  return message.kind === "order" ? message.order.kind !== "list" : changesState(message.request);
}

const OBJECT = "forwarded request";

function leaderChanged(): Failure {
  return failure("LEADER_CHANGED", {
    object: OBJECT,
    what: "was sent to the leader, but the connection was lost",
    remedy: "Check whether the request took effect before you retry it.",
  });
}

function timeoutError(): Failure {
  return failure("TIMEOUT", {
    object: OBJECT,
    what: `got no reply from the leader within ${TIMEOUT_MS} ms`,
    remedy: "Check whether the request took effect before you retry it.",
  });
}

function noLeaderError(): Failure {
  return failure("NOT_LEADER", {
    object: OBJECT,
    what: `found no leader within ${TIMEOUT_MS} ms`,
    remedy: "See quorate cluster status: more than half of the voters must reach each other.",
  });
}

function overloaded(): Failure {
  return failure("OVERLOADED", {
    object: OBJECT,
    what: `exceeds the limit of ${WAITING_MAX} requests waiting for the leader`,
    remedy: "Send fewer concurrent requests, or connect to the leader.",
  });
}

function tooLarge(): Failure {
  return failure("TOO_LARGE", {
    object: OBJECT,
    what: "exceeds the maximum message size between members",
    remedy: "Send a smaller request.",
  });
}

function shutdownError(): Failure {
  return failure("SHUTDOWN", {
    object: OBJECT,
    what: "reached a server that is shutting down",
    remedy: "Connect to another server, or wait for this server to restart.",
  });
}
