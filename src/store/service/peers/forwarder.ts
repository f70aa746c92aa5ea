/**
 * Forwards requests to the leader over a dedicated connection.
 *
 * Invariants:
 * - I1 A write that may have run is never resent. If its connection is lost, it fails with
 *   LEADER_CHANGED (indefinite). Reads are retried on the next leader. So are writes that
 *   definitely did not run.
 * - I2 Every request completes within the timeout. A request that was not sent by then definitely
 *   did not run.
 * - I3 The pending requests are bounded in number and bytes. Each user has a share.
 * - I4 A request that cannot be encoded fails alone.
 */
import { failure, type Failure } from "../../../base/errors.ts";
import { Shares } from "../../../base/shares.ts";
import type { Identity } from "../../../contract/auth.ts";
import type { ClusterCommand } from "../../../contract/cluster.ts";
import {
  type CallerStamp,
  type Command,
  type Reply,
  type Request,
  changesState,
} from "../../../contract/requests.ts";
import { requestBytes } from "../../../contract/validate.ts";
import { ownerOf } from "../../keyspace/auth/authority.ts";
import type { PeerAddress } from "../../driver/peers.ts";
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
/** The pending requests of all users. One user can have half as many. */
export const FORWARDED_MAX = 32_768;
const BYTES_MAX: number = 128 << 20;

type Forwarded = Omit<Extract<PeerRequest, { kind: "request" }>, "id"> | ForwardedCommand;
type ForwardedCommand = Omit<Extract<PeerRequest, { kind: "order" }>, "id">;

interface PendingRequest {
  readonly message: Forwarded;
  readonly cancel: Cancel;
  readonly done: (reply: Reply | ClusterReply) => void;
}

export interface ForwarderOptions extends PeerPorts {
  readonly self: Self;
  /** The memory for pending requests. Default 128 MiB. */
  readonly bytesMax?: number | undefined;
  /** Returns the leader, if known. */
  readonly leader: () => PeerAddress | undefined;
  /** Runs a request locally, when this member has become the leader. */
  readonly runLocally: (message: Forwarded, done: (reply: Reply | ClusterReply) => void) => void;
}

export class Forwarder {
  readonly #options: ForwarderOptions;
  readonly #waiting = new Map<number, PendingRequest>();
  /** The pending requests that have yet to be sent, or to be sent again. */
  readonly #unsent = new Map<number, PendingRequest>();
  readonly #shares = new Shares(FORWARDED_MAX);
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
    for (const [id, { message }] of this.#waiting) {
      const outcome = !this.#unsent.has(id) && isWrite(message) ? "indefinite" : "definite";
      this.#complete(id, { ok: false, failure: { ...shutdownError(), outcome } });
    }
  }

  #enqueue(message: Forwarded, done: PendingRequest["done"]): void {
    if (this.#isClosed) return done({ ok: false, failure: shutdownError() });
    const owner = message.kind === "order" ? "" : ownerOf(message.identity);
    // A large request counts as several small ones.
    const units =
      1 + Math.floor((FORWARDED_MAX * bytesOf(message)) / (this.#options.bytesMax ?? BYTES_MAX));
    if (!this.#shares.take(owner, units)) return done({ ok: false, failure: overloaded() });
    const id = ++this.#ids;
    const stop = this.#options.clock.after(TIMEOUT_MS, () => this.#timeOut(id), { idle: true });
    const cancel = (): void => (stop(), this.#shares.release(owner, units));
    const waiting = { message, cancel, done };
    this.#waiting.set(id, waiting);
    this.#unsent.set(id, waiting);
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
    for (const [id, waiting] of [...this.#unsent]) {
      if (!this.#unsent.delete(id)) continue;
      this.#options.runLocally(waiting.message, (reply) => this.#settle(id, reply));
    }
  }

  #send(): void {
    if (this.#dial?.isOpen !== true) return;
    for (const [id, waiting] of this.#unsent) {
      this.#unsent.delete(id);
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
    this.#unsent.set(id, waiting);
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
      if (this.#unsent.has(id)) continue;
      if (isWrite(waiting.message)) this.#complete(id, { ok: false, failure: leaderChanged() });
      else this.#unsent.set(id, waiting);
    }
  }

  #timeOut(id: number): void {
    const waiting = this.#waiting.get(id);
    if (waiting === undefined) return;
    const mayHaveRun = !this.#unsent.has(id) && isWrite(waiting.message);
    this.#complete(id, { ok: false, failure: mayHaveRun ? timeoutError() : noLeaderError() });
  }

  #complete(id: number, reply: Reply | ClusterReply): void {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    this.#unsent.delete(id);
    waiting?.cancel();
    waiting?.done(reply);
  }
}

function freshReader(): FrameReader<PeerReply | undefined> {
  return new FrameReader(withKeepalive(peerReplyCodec), REPLY_FRAME_BYTES_MAX);
}

function bytesOf(message: Forwarded): number {
  if (message.kind === "order") return 0;
  const { request } = message;
  return request.kind === "run" ? request.args.length : requestBytes(request as Command);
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
    what: "exceeds this user's share of the requests that wait for the leader",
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
