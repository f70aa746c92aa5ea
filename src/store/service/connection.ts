/**
 * The server side of one native connection, without sockets. Decodes requests, submits them to the
 * driver, and encodes the replies.
 *
 * Invariants:
 * - I1 Reading pauses when `IN_FLIGHT_MAX` requests are in flight, or when too much waits behind a
 *   full send buffer. It can pause in the middle of a received chunk.
 * - I2 If a client stops acknowledging a watch, the server keeps the watch's position instead of
 *   buffering events.
 * - I3 The replies of one event-loop turn are batched into a few writes.
 * - I4 After `drain`, new requests are refused, and requests in flight get their replies.
 * - I5 Connections share the thread (`fair-scheduler.ts`), so a burst does not delay other clients.
 * - I6 A request is not submitted if its client is known to have given up.
 * - I7 Without valid credentials, a client gets short frames, few requests in flight and one login.
 *   It learns nothing about the members.
 * - I8 While `CONGESTED_BYTES` of output are unread, no watch event and no large reply is encoded. A
 *   reply from the leader shares no memory with the store, so it is encoded and counted at once.
 * - I9 While the send buffer is full, reads wait and other requests pass them. Otherwise a burst of
 *   large reads would delay a renewal until its lease has expired.
 */
import { fromArray } from "../../base/bytes.ts";
import { Malformed, type ByteReader } from "../../base/codec.ts";
import { QuorateError, asFailure, failure, type Failure } from "../../base/errors.ts";
import type { Identity } from "../../contract/auth.ts";
import type { ClusterCommand } from "../../contract/cluster.ts";
import {
  type Command,
  readsKeys,
  type Reply,
  type Request,
  type RunResponse,
} from "../../contract/requests.ts";
import { requestBytes, validateRequest } from "../../contract/validate.ts";
import type { Driver } from "../driver/api.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Meter } from "../../base/ports/meter.ts";
import type { ByteStream, Client, StreamHandler } from "../../base/ports/network.ts";
import type { ClusterReply } from "../../wire/native/member-commands.ts";
import { FrameReader, FrameWriter } from "../../wire/native/framing.ts";
import { ClientClock } from "./client-clock.ts";
import { asUser } from "./auth/as-user.ts";
import { standaloneError } from "./cluster/command-checks.ts";
import type { Authenticator } from "./auth/authenticator.ts";
import { catchUp } from "./cluster/catch-up.ts";
import type { Cluster } from "./cluster/cluster.ts";
import { withLeaderUrls, type ClusterView } from "./cluster/cluster-view.ts";
import { OpenWatch, type WatchOwner } from "./open-watch.ts";
import { replyTooLarge } from "./reply-too-large.ts";
import { DEFERRED_COST_MS, watchCostMs, FairScheduler, type Task } from "./fair-scheduler.ts";
import {
  clientCodec,
  MAGIC,
  PROTOCOL,
  PROTOCOL_AT,
  refusalOf,
  REPLY_FRAME_BYTES_MAX,
  REQUEST_FRAME_BYTES_MAX,
  serverCodec,
  type ClientMessage,
  type ServerMessage,
} from "../../wire/native/messages.ts";

const IN_FLIGHT_MAX = 8_192;
const STRANGER_IN_FLIGHT_MAX = 4;
const CONGESTED_BYTES: number = 2 << 20;
/** Reading pauses when this many reads and replies wait. The SDK has fewer reads in flight. */
const DEFERRED_MAX = 1_024;
/** A procedure's result of this size passes deferred replies. It may confirm many renewals. */
const SMALL_RESULT_BYTES = 16 << 10;
/** A connection ends if more than this piles up behind its congested output. */
const PILED_BYTES_MAX: number = 64 << 20;
/** A ping waits behind a login or a long frame, so the server then sends `alive` (REM-12). */
const ALIVE_MS = 300;
/** Maximum open watches per connection. */
const WATCHES_MAX = 65_536;

export interface ServiceContext {
  readonly driver: Driver;
  readonly clock: Clock;
  readonly meter: Meter;
  /** The scheduler shared with other connections. If absent, a private scheduler is created. */
  readonly scheduler?: FairScheduler | undefined;
  /** Authenticates clients. If absent, requests go to `driver` without an identity. */
  readonly authenticator?: Authenticator | undefined;
  /** Absent for a local connection. */
  readonly client?: Client | undefined;
  /**
   * Like `driver`, but forwards requests to the leader when necessary. Absent if there are no other
   * members.
   */
  readonly forwarding?: Driver | undefined;
  /**
   * Provides the member list and runs membership commands. Without it, clients get no list and
   * those commands fail.
   */
  readonly cluster?: (ClusterView & Pick<Cluster, "submitCommand" | "isLeader">) | undefined;
}

type RequestMessage = ClientMessage & { readonly kind: "request" };

/** Thrown when the connection closes during a snapshot transfer. */
class ConnectionClosed extends Error {}

/** Serves one connection. The input must start with `MAGIC`. */
export class ServiceConnection implements StreamHandler {
  readonly #context: ServiceContext;
  /** The driver, bound to the client's identity. */
  readonly #driver: Driver;
  /** Like `#driver`, but forwards requests for a client that cannot reach the leader. */
  readonly #forwarding: Driver;
  /** The result of the client's password authentication, if any. */
  #authenticated: Identity | undefined;
  /** True while a password is being checked. Later messages wait for the result. */
  #authenticating = false;
  #isAliveScheduled = false;
  /** When the next `alive` is due. Undefined unless a frame has arrived in part. */
  #uploadAliveAtMs: number | undefined;
  readonly #stream: ByteStream;
  readonly #reader = new FrameReader<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX, (head) =>
    this.#refuseLongFrame(head),
  );
  readonly #writer = new FrameWriter<ServerMessage>(serverCodec, REPLY_FRAME_BYTES_MAX);
  readonly #watches = new Map<number, OpenWatch>();
  readonly #clientClock = new ClientClock();
  readonly #owner: WatchOwner;
  readonly #requests: { add(by?: number): void };
  #magicRead = 0;
  #inFlight = 0;
  #blocked = false;
  /** The bytes written since the send buffer was last empty. */
  #unsentBytes = 0;
  /** The bytes of `#deferred`, and those that were written while the connection was congested. */
  #piledBytes = 0;
  /** Continues the reads and replies that wait for the send buffer, oldest first. */
  readonly #deferred: (() => void)[] = [];
  #paused = false;
  #reading = false;
  /** Set when a stranger has sent input. Reading it takes a turn, even if it is discarded. */
  #owesTurn = false;
  readonly #task: Task;
  #flushScheduled = false;
  #closed = false;
  #draining: Failure | undefined;
  #snapshots = 0;
  /** Called when the send buffer drains or the connection closes. */
  #onWritable: (() => void) | undefined;
  #onDrained: () => void = () => {};
  #stopObserving: () => void = () => {};
  #sendMembers: () => void = () => {};
  /** The member list last sent to the client, as JSON. */
  #lastMembers = "";

  constructor(context: ServiceContext, stream: ByteStream) {
    this.#context = context;
    const { driver, forwarding = driver, authenticator } = context;
    const bindIdentity = (by: Driver): Driver =>
      authenticator === undefined ? by : asUser(by, () => this.#identity(authenticator));
    this.#driver = bindIdentity(driver);
    this.#forwarding = bindIdentity(forwarding);
    this.#stream = stream;
    this.#owner = this.#ownerOfWatches();
    this.#task = (context.scheduler ?? new FairScheduler(context.clock)).task(
      () => this.#resume(),
      context.client,
    );
    this.#requests = context.meter.counter(
      "quorate_requests_total",
      "Requests received over the native protocol.",
    );
  }

  get heldBytes(): number {
    return this.#reader.bufferedBytes + this.#unsentBytes;
  }

  get #isStranger(): boolean {
    return this.#context.client?.isStranger === true;
  }

  #ownerOfWatches(): WatchOwner {
    const blocked = (): boolean => this.#blocked;
    const isCongested = (): boolean => this.#unsentBytes > CONGESTED_BYTES;
    return {
      get blocked() {
        return blocked();
      },
      get isCongested() {
        return isCongested();
      },
      send: (message) => this.#send(message),
      forget: (id) => void this.#watches.delete(id),
    };
  }

  received(bytes: Uint8Array): void {
    if (this.#closed) return;
    this.#catchMalformed(() => {
      const rest = this.#readMagic(bytes);
      if (rest === undefined) return;
      this.#reader.push(rest);
      this.#owesTurn = this.#isStranger;
      this.#processInput();
      this.#showAlive();
      this.#acknowledgeUpload();
    });
  }

  /** Runs `read`, and ends the connection if the input is malformed. */
  #catchMalformed(read: () => void): void {
    try {
      read();
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      this.#refuse(error.message);
    }
  }

  /** Processes buffered messages until a limit is reached or this connection's time slice ends. */
  #processInput(): void {
    if (this.#reading || this.#full() || !(this.#reader.ready || this.#owesTurn)) return;
    if (!this.#task.begin()) return this.#updateBackpressure();
    if (this.#owesTurn) this.#task.charge(DEFERRED_COST_MS.read);
    this.#owesTurn = false;
    this.#reading = true;
    try {
      this.#reader.take((message) => this.#handleMessage(message));
    } finally {
      this.#reading = false;
      this.#task.end();
    }
  }

  /** Called by the scheduler at the start of this connection's next time slice. */
  #resume(): void {
    this.#catchMalformed(() => this.#processInput());
    this.#updateBackpressure();
  }

  #full(): boolean {
    const waiting = this.#deferred.length;
    const hasRoom =
      !this.#isStranger && waiting < DEFERRED_MAX && this.#piledBytes < CONGESTED_BYTES;
    const busy = (this.#blocked && !hasRoom) || this.#authenticating || this.#task.waits;
    const inFlightMax = this.#isStranger ? STRANGER_IN_FLIGHT_MAX : IN_FLIGHT_MAX;
    return busy || this.#closed || this.#inFlight >= inFlightMax;
  }

  /** Refuses a long frame unless the client's credentials are valid. Returns true if it did. */
  #refuseLongFrame(head: ByteReader): boolean {
    const refused = this.#driver.authorize({ kind: "attend" });
    if (refused !== undefined) this.#send(refusalOf(head, refused));
    return refused !== undefined;
  }

  drained(): void {
    this.#blocked = false;
    this.#unsentBytes = this.#piledBytes = 0;
    for (const send of this.#deferred.splice(0)) send();
    for (const watch of this.#watches.values()) watch.resume();
    this.#onWritable?.();
    this.#updateBackpressure();
  }

  closed(): void {
    this.#closed = true;
    this.#task.leave();
    this.#stopObserving();
    for (const watch of this.#watches.values()) watch.handle?.cancel();
    this.#watches.clear();
    this.#onWritable?.();
    this.#onDrained();
  }

  /** Announces the shutdown. Resolves when no request is in flight or the connection has closed. */
  drain(reason: Failure): Promise<void> {
    this.#draining = reason;
    this.#send({ kind: "goAway", failure: reason });
    return new Promise((resolve) => {
      this.#onDrained = (): void => {
        if (this.#inFlight === 0 || this.#closed) resolve();
      };
      this.#onDrained();
    });
  }

  /** Flushes buffered output and ends the connection. */
  end(): void {
    this.#flush();
    this.#stream.end();
  }

  #readMagic(bytes: Uint8Array): Uint8Array | undefined {
    if (this.#magicRead === MAGIC.length) return bytes;
    const part = fromArray(bytes, 0, Math.min(bytes.length, MAGIC.length - this.#magicRead));
    const expected = MAGIC.slice(this.#magicRead, this.#magicRead + part.length);
    if (part !== expected) {
      const at = PROTOCOL_AT - this.#magicRead;
      const version = Number.parseInt(part.charAt(at), 36);
      if (!(version > 0) || part.slice(0, at) !== expected.slice(0, at))
        throw new Malformed("another protocol");
      this.#disconnect(this.#versionMismatch(version));
      return undefined;
    }
    this.#magicRead += part.length;
    if (this.#magicRead < MAGIC.length) return undefined;
    const { version: program, clusterId, procedures } = this.#context.driver.status();
    this.#send({ kind: "hello", version: program, cluster: clusterId.toString(), procedures });
    return bytes.subarray(part.length);
  }

  /** Handles one message. Returns false if reading must pause. */
  #handleMessage(message: ClientMessage): boolean {
    this.#dispatch(message);
    // Pause when this connection's time slice is used up, so that a burst does not delay other
    // connections.
    if (this.#task.isOver()) this.#updateBackpressure();
    return !this.#full();
  }

  #dispatch(message: ClientMessage): void {
    switch (message.kind) {
      case "request":
        return this.#request(message);
      case "watchOpen":
        return this.#openWatch(message);
      case "watchTaken":
        return this.#watches.get(message.id)?.acknowledge(message.batches);
      case "watchProgress":
        this.#watches.get(message.id)?.handle?.progress();
        return;
      case "watchCancel":
        return this.#watches.get(message.id)?.cancel();
      case "ping":
        return this.#send({ kind: "pong" });
      case "snapshotOpen":
        return void this.#snapshot(message.id, message.allowsStale);
      case "authenticate":
        return this.#authenticate(message.user, message.password);
      case "order":
        return this.#handleCommand(message.id, message.order);
      case "hello":
        return this.#handleHello(message.version);
    }
  }

  /**
   * Sends the member list now and after every change, if the client uses protocol version 2 or
   * later.
   */
  #handleHello(version: string): void {
    const { cluster } = this.#context;
    if (cluster === undefined || !(Number(version) >= 2)) return;
    this.#sendMembers = (): void => {
      if (this.#isStranger) return;
      const payload = { urls: cluster.urls(), leaderUrls: cluster.leaderUrls() };
      const text = JSON.stringify(payload);
      if (text === this.#lastMembers) return;
      this.#lastMembers = text;
      this.#send({ kind: "members", ...payload });
    };
    this.#stopObserving();
    this.#stopObserving = cluster.observe(this.#sendMembers);
    this.#sendMembers();
  }

  /**
   * Returns the client's current identity. A password change invalidates an earlier authentication.
   */
  #identity(authenticator: Authenticator): Identity {
    const known = this.#authenticated;
    if (known === undefined)
      return authenticator.identify({ peerName: this.#context.client?.peerName });
    return known.kind === "user" ? authenticator.revalidate(known) : known;
  }

  /** Sends `alive` while a login waits for its check, or may be in input that waits for its turn. */
  #showAlive(): void {
    const isWaiting = (): boolean =>
      !this.#closed && (this.#authenticating || (this.#isStranger && this.#task.waits));
    if (this.#isAliveScheduled || !isWaiting()) return;
    this.#isAliveScheduled = true;
    const sendAlive = (): void => {
      this.#isAliveScheduled = false;
      if (isWaiting()) this.#send({ kind: "alive" });
      this.#showAlive();
    };
    this.#context.clock.after(ALIVE_MS, sendAlive, { idle: true });
  }

  /** Sends `alive` while a frame keeps arriving. A stalled upload gets none. */
  #acknowledgeUpload(): void {
    if (this.#reader.bufferedBytes === 0 || this.#isStranger || this.#full()) {
      this.#uploadAliveAtMs = undefined;
      return;
    }
    const nowMs = this.#context.clock.monotonicMs();
    this.#uploadAliveAtMs ??= nowMs + ALIVE_MS;
    if (nowMs < this.#uploadAliveAtMs) return;
    this.#uploadAliveAtMs = nowMs + ALIVE_MS;
    this.#send({ kind: "alive" });
  }

  #authenticate(user: string, password: string): void {
    const { authenticator, client } = this.#context;
    if (authenticator === undefined) return;
    if (this.#authenticated !== undefined) throw new Malformed("a second login");
    this.#authenticating = true;
    this.#updateBackpressure();
    this.#showAlive();
    const done = (identity: Identity): void => {
      this.#authenticated = identity;
      this.#authenticating = false;
      this.#sendMembers();
      this.#updateBackpressure();
    };
    authenticator.authenticate(user, password, client).then(done, (error: unknown) => {
      const reason = asFailure(error, `connection from ${this.#stream.peer}`);
      if (reason.code === "UNAUTHENTICATED")
        return done({ kind: "refused", reason: "badPassword" });
      // The password could not be checked. Disconnect, so that the client retries.
      this.#disconnect(reason);
    });
  }

  #request(message: RequestMessage): void {
    const { id, request, caller, forward, timing } = message;
    // An invalid request may be huge, and its refusal is small.
    if (this.#blocked && readsKeys(request) && validateRequest(request as Command) === undefined)
      return this.#deferRead(message);
    this.#requests.add();
    const isLate =
      timing !== undefined && this.#clientClock.isLate(timing, this.#context.clock.monotonicMs());
    const refused = this.#draining ?? (isLate ? lateRequest(request.kind) : undefined);
    if (refused !== undefined)
      return this.#send({
        kind: "reply",
        id,
        of: request.kind,
        reply: { ok: false, failure: refused },
      });
    this.#inFlight++;
    // A redirect would name the leader. A follower that forwards refuses a stranger itself.
    const driver = forward === true || this.#isStranger ? this.#forwarding : this.#driver;
    const isForwarded = forward === true && this.#context.cluster?.isLeader === false;
    const respond = (reply: Reply): void => {
      if (this.#closed) return;
      if (isForwarded && this.#piledBytes > PILED_BYTES_MAX) return this.#stream.destroy();
      if (!isForwarded && this.#owner.isCongested && !isSmall(request, reply)) {
        this.#deferred.push(() => respond(reply));
        this.#piledBytes += resultBytes(request, reply);
        return this.#updateBackpressure();
      }
      this.#inFlight--;
      const cluster = this.#isStranger ? undefined : this.#context.cluster;
      const payload: Reply = reply.ok
        ? reply
        : { ok: false, failure: withLeaderUrls(reply.failure, cluster) };
      this.#send({ kind: "reply", id, of: request.kind, reply: payload });
      this.#updateBackpressure();
      if (this.#draining !== undefined) this.#onDrained();
    };
    driver.submit(request, caller, respond);
    this.#updateBackpressure();
  }

  #deferRead(message: RequestMessage): void {
    this.#inFlight++;
    this.#piledBytes += requestBytes(message.request as Command);
    this.#deferred.push(() => {
      this.#inFlight--;
      this.#request(message);
      if (this.#draining !== undefined) this.#onDrained();
    });
    this.#updateBackpressure();
  }

  #handleCommand(id: number, command: ClusterCommand): void {
    const { cluster } = this.#context;
    const operation = { kind: command.kind === "list" ? "attend" : "maintain" } as const;
    const refused = this.#draining ?? this.#driver.authorize(operation);
    const respond = (reply: ClusterReply): void => this.#send({ kind: "ordered", id, reply });
    if (refused !== undefined) return respond({ ok: false, failure: refused });
    if (cluster === undefined) return respond({ ok: false, failure: standaloneError() });
    this.#inFlight++;
    cluster.submitCommand(command, (reply) => {
      this.#inFlight--;
      respond(reply);
      this.#updateBackpressure();
      if (this.#draining !== undefined) this.#onDrained();
    });
  }

  #openWatch({ id, request }: ClientMessage & { readonly kind: "watchOpen" }): void {
    if (this.#watches.has(id)) throw new Malformed("a watch id that is in use");
    if (this.#watches.size >= WATCHES_MAX)
      return this.#send({ kind: "watchEnded", id, failure: this.#tooManyWatches() });
    const watch = new OpenWatch(this.#owner, id);
    this.#watches.set(id, watch);
    this.#task.charge(watchCostMs(this.#watches.size));
    watch.handle = this.#driver.watch(request, watch);
  }

  /** Streams a snapshot as fast as the client reads it. Other work runs between parts. */
  async #snapshot(id: number, allowsStale = false): Promise<void> {
    const refused =
      this.#draining ?? (this.#snapshots > 0 ? this.#snapshotInProgress() : undefined);
    if (refused !== undefined) return this.#send({ kind: "snapshotEnded", id, failure: refused });
    this.#snapshots++;
    this.#inFlight++;
    try {
      if (!allowsStale) await catchUp(this.#forwarding, this.#context.clock);
      await this.#driver.snapshot(async (frame) => {
        this.#send({ kind: "snapshotPart", id, bytes: fromArray(frame) });
        await new Promise<void>((resolve) => this.#context.clock.soon(resolve));
        if (this.#blocked && !this.#closed) await this.#waitUntilWritable();
        if (this.#closed) throw new ConnectionClosed();
      });
      this.#send({ kind: "snapshotEnded", id });
    } catch (error) {
      if (error instanceof ConnectionClosed) return;
      if (!QuorateError.is(error)) throw error;
      this.#send({ kind: "snapshotEnded", id, failure: asFailure(error, this.#stream.peer) });
    } finally {
      this.#snapshots--;
      this.#inFlight--;
      this.#updateBackpressure();
      if (this.#draining !== undefined) this.#onDrained();
    }
  }

  /** Resolves when the outgoing buffer has emptied or the connection is gone. */
  #waitUntilWritable(): Promise<void> {
    return new Promise((resolve) => {
      this.#onWritable = (): void => {
        this.#onWritable = undefined;
        resolve();
      };
    });
  }

  #snapshotInProgress(): Failure {
    return failure("OVERLOADED", {
      object: `connection from ${this.#stream.peer}`,
      what: "is already receiving a snapshot",
      remedy: "Wait for that snapshot to finish, or open another connection.",
    });
  }

  #send(message: ServerMessage): void {
    if (this.#closed) return;
    if (!this.#writer.add(message)) return this.#tooLong(message);
    // Flush replies early, so that the client can start processing them. Watch messages use larger
    // batches, because one change may go to many watches.
    const { kind } = message;
    const isForMany = kind === "watchBatch" || kind === "watchStarted" || kind === "watchHint";
    if (isForMany ? this.#writer.large : this.#writer.full) return this.#flush();
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    this.#context.clock.soon(() => {
      this.#flushScheduled = false;
      this.#flush();
    });
  }

  /**
   * Replaces an oversized reply with TOO_LARGE. If a batch of watch events is too large, the watch
   * is ended, because a watch must not skip events.
   */
  #tooLong(message: ServerMessage): void {
    const of = message.kind === "reply" ? message.of : "watch";
    const reason = replyTooLarge(`connection from ${this.#stream.peer}`, of);
    if (message.kind === "reply")
      return this.#send({ ...message, reply: { ok: false, failure: reason } });
    if (message.kind !== "watchBatch") return;
    this.#watches.get(message.id)?.cancel();
    this.#send({ kind: "watchEnded", id: message.id, failure: reason });
  }

  #flush(): void {
    if (this.#closed || this.#writer.length === 0) return;
    const bytes = this.#writer.take();
    if (this.#owner.isCongested) this.#piledBytes += bytes.length;
    this.#unsentBytes += bytes.length;
    this.#blocked = !this.#stream.write(bytes);
    if (!this.#blocked) this.#unsentBytes = this.#piledBytes = 0;
    this.#updateBackpressure();
  }

  /** Pauses reading while the connection cannot accept messages, and resumes it otherwise. */
  #updateBackpressure(): void {
    const pause = this.#full();
    if (pause === this.#paused || this.#closed) return;
    this.#paused = pause;
    if (pause) return this.#stream.pause();
    this.#stream.resume();
    // Process the input that was buffered before the pause. Otherwise it would wait for new input,
    // which might never arrive.
    this.#context.clock.soon(() => this.#catchMalformed(() => this.#processInput()));
  }

  #tooManyWatches(): Failure {
    return failure("OVERLOADED", {
      object: `connection from ${this.#stream.peer}`,
      what: `has reached the limit of ${WATCHES_MAX} open watches`,
      remedy:
        "Close some watches, watch a range instead of single keys, or open another connection.",
    });
  }

  #refuse(what: string): void {
    const reason = failure("PROTOCOL", {
      object: `connection from ${this.#stream.peer}`,
      what: `sent ${what}`,
      remedy: "Use a client with the same protocol version.",
    });
    this.#disconnect(reason);
  }

  /** Returns the error for a client with a different protocol version. */
  #versionMismatch(version: number): Failure {
    return failure("PROTOCOL", {
      object: `connection from ${this.#stream.peer}`,
      what: `speaks protocol ${version}, but this server speaks protocol ${PROTOCOL}`,
      remedy: "Install the same version of Quorate on both sides.",
      outcome: "definite",
      details: { protocol: PROTOCOL },
    });
  }

  #disconnect(reason: Failure): void {
    this.#send({ kind: "goAway", failure: reason });
    this.end();
    this.closed();
  }
}

/** Reports whether `reply` may be that of a renewal. */
function isSmall(request: Request, reply: Reply): boolean {
  if (request.kind !== "run") return request.kind === "leaseKeepAlive";
  return resultBytes(request, reply) <= SMALL_RESULT_BYTES;
}

/** The result of a procedure shares no memory with the store, unlike the keys that a read returns. */
function resultBytes({ kind }: Request, reply: Reply): number {
  return kind === "run" && reply.ok ? (reply.response as RunResponse).result.length : 0;
}

function lateRequest(kind: string): Failure {
  return failure("TIMEOUT", {
    object: kind,
    what: "reached the server after its timeout, and did not run",
    remedy: "Try again, or raise timeoutMs.",
    outcome: "definite",
    details: { late: true },
  });
}
