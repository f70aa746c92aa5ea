/**
 * The member that runs in this process. It drives the SWIM state machine with a clock and a
 * transport, keeps the view, and offers `Peers` to services.
 *
 * Invariants:
 * - I1 The state machine sees only packets that have passed the checks of `net/`.
 * - I2 Listeners run after the output has been carried out, so they may call the member.
 * - I3 After `signal` has aborted, the member has no timer and sends nothing.
 */
import { utf8 } from "../base/bytes.ts";
import { Malformed } from "../base/codec.ts";
import { fail, type QuorateError } from "../base/errors.ts";
import { afterReading, type Cancel, type Clock, sleep } from "../base/ports/clock.ts";
import type { Entropy } from "../base/ports/entropy.ts";
import type { Environment } from "../base/ports/environment.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { errorText } from "../mechanisms/kit/values/error-text.ts";
import { type BroadcastListener, encodeBroadcast, Listeners } from "./listeners.ts";
import type { MeshMember, MeshView } from "./member.ts";
import { Losses } from "./losses.ts";
import { Connections } from "./net/connections.ts";
import { failed } from "./net/frames.ts";
import { Packets } from "./net/packets.ts";
import type { Wire } from "./net/wire.ts";
import { type Peers, REQUEST_BYTES_MAX, type Service } from "./peers.ts";
import { awaitAnswer, Services } from "./requests.ts";
import type { Send } from "./swim/core.ts";
import { decodePacket, encodePacket, type Sender } from "./swim/messages.ts";
import { Swim } from "./swim/swim.ts";
import type { MeshEndpoint } from "./transport.ts";
import { ViewLog } from "./view-log.ts";
import { Views } from "./views.ts";

/** Leaves 150 of a packet's 1,400 bytes for its label and its tag. */
const BODY_BYTES_MAX = 1_250;
/** The largest service name plus body of a broadcast. It has to fit into one packet. */
const BROADCAST_BYTES_MAX = 1_024;
/** The time limit of each of the three steps of a leave. */
const LEAVE_STEP_MS = 2_000;

export interface LocalMemberOptions extends Environment {
  readonly me: Omit<MeshMember, "state">;
  readonly wire: Wire;
  readonly endpoint: MeshEndpoint;
  readonly probeIntervalMs: number | undefined;
  readonly warn: (message: string) => void;
}

export class LocalMember implements Peers {
  readonly mesh: string;
  /** Names the mesh in messages. */
  readonly object: string;
  readonly clock: Clock;
  readonly random: Entropy;
  readonly wire: Wire;
  readonly endpoint: MeshEndpoint;
  readonly swim: Swim;
  readonly connections: Connections;
  readonly warn: (message: string) => void;
  readonly services: Services;
  readonly losses: Losses = new Losses((message) => this.warn(message));
  readonly #packets: Packets;
  readonly #views: Views;
  readonly #viewLog = new ViewLog();
  readonly #listeners = new Listeners((error) => {
    if (error instanceof Malformed) this.wire.drop("malformed");
    else this.warn(`a service has thrown ${errorText(error)}`);
  });
  readonly #closing = new AbortController();
  #timer = { atMs: Infinity, cancel: () => {} };
  #onLeft = (): void => {};
  #leaving: Promise<void> | undefined;

  constructor({ me, wire, endpoint, clock, random, probeIntervalMs, warn }: LocalMemberOptions) {
    this.mesh = wire.mesh;
    this.object = `mesh ${wire.mesh}`;
    this.clock = clock;
    this.random = random;
    this.wire = wire;
    this.endpoint = endpoint;
    this.warn = (message) => warn(`${this.object}: ${message}`);
    const below = (bound: number): number => Math.floor((random.u32() / 2 ** 32) * bound);
    const limits = { probeIntervalMs, packetBytesMax: BODY_BYTES_MAX };
    const options = { ...me, ...limits, startedAtMs: clock.wallMs(), random: below };
    this.swim = new Swim(options, clock.monotonicMs());
    this.#views = new Views(this.swim.me);
    this.#packets = new Packets(wire, me.startId);
    this.services = new Services(this.object, this.warn);
    this.connections = new Connections({
      wire,
      me,
      clock,
      dial: (to, attach, signal) => endpoint.dial(to, attach, signal),
      gossip: (body) => this.#receive(body, true),
      run: (from, service, body, done) => this.services.run(from, service, body, done),
    });
    this.#act();
  }

  get me(): MeshMember {
    return this.#views.me;
  }
  get signal(): AbortSignal {
    return this.#closing.signal;
  }
  view(): MeshView {
    return this.#views.current();
  }
  member(name: string): MeshMember | undefined {
    return this.#views.member(name);
  }
  onView(call: (view: MeshView) => void): Cancel {
    return this.#listeners.onView(call);
  }
  onBroadcast(service: string, call: BroadcastListener): Cancel {
    return this.#listeners.onBroadcast(service, call);
  }
  beforeLeave(call: () => Promise<void>): Cancel {
    return this.#listeners.onLeave("first", call);
  }
  beforeClose(call: () => Promise<void>): Cancel {
    return this.#listeners.onLeave("last", call);
  }
  serve(service: string, answer: Service): Cancel {
    return this.services.serve(service, answer);
  }

  async call(
    ...[to, service, body, { timeoutMs, signal }]: Parameters<Peers["call"]>
  ): Promise<Uint8Array> {
    const object = `${this.object}, ${service} of ${to}`;
    requireSize(object, body.length, REQUEST_BYTES_MAX);
    const call = { object, clock: this.clock, timeoutMs, signal, closing: this.signal };
    return await awaitAnswer(call, (done) => {
      if (to === this.me.name) return this.services.run(to, service, body, done);
      const target = this.member(to);
      if (target !== undefined)
        return this.connections.to(target, "requests").call(service, body, done);
      done(failed("not-a-member", "is not in the view"));
      return () => false;
    });
  }

  /** Gossips `body` to the other members. Each gets it at most once, in any order, or never. */
  broadcast(service: string, body: Uint8Array): void {
    const payload = encodeBroadcast(service, body);
    requireSize(
      `${this.object}, ${service}`,
      utf8(service).length + body.length,
      BROADCAST_BYTES_MAX,
    );
    // A handler may still run after the others have heard of the leave.
    if (this.swim.status === "left") return this.losses.add("unsent", 1);
    this.command((nowMs) => this.swim.broadcast(nowMs, payload));
  }

  receivePacket(packet: Uint8Array): void {
    this.wire.traffic.receivedBytes += packet.length;
    const body = this.#packets.unwrap(packet);
    if (typeof body === "string") this.wire.drop(body);
    else this.#receive(body, false);
  }

  /** Gives the state machine one input, and carries out what it asks for. */
  command(input: (nowMs: number) => void, sender?: Sender): void {
    if (this.signal.aborted) return;
    input(this.clock.monotonicMs());
    this.#act(sender);
  }

  leave(): Promise<void> {
    return (this.#leaving ??= this.#leave());
  }

  async #leave(): Promise<void> {
    await this.atMost(LEAVE_STEP_MS, this.#listeners.leaving("first"));
    const announced = new Promise<void>((resolve) => (this.#onLeft = resolve));
    this.command((nowMs) => this.swim.leave(nowMs));
    await this.atMost(LEAVE_STEP_MS, [announced, this.services.drain()]);
    await this.atMost(LEAVE_STEP_MS, this.#listeners.leaving("last"));
    this.losses.add("unsent", this.swim.unsentBroadcasts());
    const remedy = "Call mesh() to join again.";
    await this.#close(
      fail("CLOSED", { object: this.object, what: "this member has left", remedy }),
    );
  }

  /** Waits for all of `work`, but at most `limitMs`, and only until the member has ended. */
  async atMost(limitMs: number, work: readonly Promise<unknown>[]): Promise<void> {
    const done = new AbortController();
    const stop = (): void => done.abort();
    const stopWatching = this.signal.aborted ? stop() : onAbort(this.signal, stop);
    Promise.all(work).then(stop, stop);
    await sleep(this.clock, limitMs, done.signal);
    stopWatching?.();
  }

  async #close(reason: QuorateError): Promise<void> {
    if (this.signal.aborted) return;
    this.#timer.cancel();
    this.#closing.abort(reason);
    this.services.abortAll(reason);
    this.connections.close("lost its connection, because this member has left");
    try {
      await this.endpoint.close();
    } catch (error) {
      this.warn(`cannot close its transport: ${errorText(error)}`);
    }
  }

  #receive(body: Uint8Array, isReliable: boolean): void {
    const packet = decodePacket(body);
    if (packet === undefined) this.wire.drop("malformed");
    else this.command((nowMs) => this.swim.receive(nowMs, packet, isReliable), packet.from);
  }

  #act(sender?: Sender): void {
    const { sends, changes, broadcasts, conflicts } = this.swim.ready();
    const lines = this.#viewLog.linesFor(changes, this.#views);
    const hasChanged = this.#views.apply(changes);
    for (const send of sends) this.#send(send, sender);
    this.#setTimer();
    for (const line of lines) this.warn(line);
    this.losses.set("queue", this.swim.stats().dropped);
    for (const { name, address } of conflicts)
      this.warn(`the process at ${address} has the name ${name} too. The later start keeps it.`);
    if (this.swim.status === "left") this.#onLeft();
    if (this.swim.status === "displaced") {
      const what = `a process that started later has taken the name ${this.me.name}`;
      const remedy = "Give each member its own name.";
      const closed = this.#close(fail("LOST", { object: this.object, what, remedy }));
      this.#leaving ??= closed;
    }
    if (hasChanged) this.#listeners.viewChanged(() => this.view());
    for (const broadcast of broadcasts) this.#listeners.deliver(broadcast);
  }

  #send({ to, packet, isReliable }: Send, sender: Sender | undefined): void {
    const body = encodePacket(packet);
    // An address may have had several members, of which the view still has more than one.
    const answered = sender?.address === to ? sender.startId : this.#views.startAt(to);
    const startId = packet.message.kind === "ping" ? packet.message.startId : answered;
    if (isReliable || startId === undefined || this.endpoint.send === undefined)
      return this.connections.to({ address: to }, "gossip").send(body);
    const wrapped = this.#packets.wrap(startId, body);
    this.wire.traffic.sentBytes += wrapped.length;
    this.endpoint.send(to, wrapped);
  }

  #setTimer(): void {
    const atMs = this.swim.nextTickMs;
    if (atMs === this.#timer.atMs) return;
    this.#timer.cancel();
    const fire = (): void => {
      this.#timer = { atMs: NaN, cancel: () => {} };
      this.command((nowMs) => this.swim.tick(nowMs));
    };
    const delayMs = Math.max(1, Math.ceil(atMs - this.clock.monotonicMs()));
    this.#timer = {
      atMs,
      cancel: atMs === Infinity ? () => {} : afterReading(this.clock, delayMs, fire),
    };
  }
}

function requireSize(object: string, bytes: number, bytesMax: number): void {
  if (bytes <= bytesMax) return;
  const what = `has ${bytes} bytes, and the limit is ${bytesMax}`;
  throw fail("TOO_LARGE", {
    object,
    what,
    remedy: "Send a key, and let the receiver fetch the data.",
  });
}
