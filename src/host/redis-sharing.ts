/**
 * Lets the connections of one process share their sockets to Redis.
 *
 * Invariants:
 * - I1 Two connections share a socket only if all their options are equal.
 * - I2 A connection that closes ends only its own commands and subscriptions. The last one closes
 *   the socket.
 * - I3 No connection joins a socket that another has found faulty. Those that have it keep it.
 * - I4 Subscribers share a socket only if their commands do. An address may lead to another server
 *   after a failover, and nobody must hear the old one.
 * - I5 After a server has refused or failed an attempt, no other attempt begins during a pause.
 * - I6 A connection gets what a socket of its own would give. It dials, together with those that
 *   open at the same time, and moves to the open socket only if that answers from the same server.
 */
import { sleep } from "../base/ports/clock.ts";
import { randomId } from "../base/ports/entropy.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import {
  RedisError,
  type RedisArgument,
  type RedisConnection,
  type RedisEvents,
  type RedisReply,
} from "../base/ports/redis.ts";
import { hostClock, idleClock } from "./clock.ts";
import { hostEntropy } from "./entropy.ts";

/** Options of `ioredis` that say where a server is and how to log in. */
export type NodeOptions = Readonly<Record<string, unknown>>;

/** Connects and logs in. Rejects with a `RedisError`, at the latest after `limitMs` or an abort. */
export type OpenNode = (
  options: NodeOptions,
  events: RedisEvents,
  limitMs?: number,
  signal?: AbortSignal,
) => Promise<NodeConnection>;

export interface NodeConnection extends RedisConnection {
  /** Opens a connection for subscriptions. It takes options, because a password may have expired. */
  readonly openBeside: OpenNode;
}

export interface RedisSocket {
  /** Resolves after the login. */
  readonly ready: Promise<void>;
  send(command: string, args: readonly RedisArgument[]): Promise<RedisReply>;
  bytesRead?(): number;
  keepProcessAlive(isOn: boolean): void;
  close(): void;
}

type Dial = (options: NodeOptions, events: RedisEvents) => RedisSocket;

export const CONNECT_MS = 10_000;
/** It allows about 35 attempts in 20 s, and is shorter than the pause of a single client. */
const PAUSE_MS_MAX = 700;
/** After this time without a failure, the pauses start again at 0. */
const FORGET_MS = 2_000;
/** How much later than a new socket an open one may answer. */
const LAG_MS_MAX = 500;
/** These errors concern one slot or prefix, and say nothing against the socket. */
const OF_ONE_STORE = /^(MOVED|ASK|TRYAGAIN|CLUSTERDOWN|NOPERM)$/;
const decoder = new TextDecoder();

interface Sharing {
  readonly isForSubscribers?: boolean;
}

/** Returns a function whose connections share the sockets that `dial` opens. */
export function shareSockets(dial: Dial, sharing: Sharing = {}): OpenNode {
  const { isForSubscribers = false } = sharing;
  const sockets = new Map<string, SharedSocket>();
  const attempts = new Map<string, SharedSocket>();
  const pauses = new Map<string, { error: RedisError; ms: number; from: number }>();
  const retire = (key: string, socket: SharedSocket, error: RedisError | undefined): void => {
    const home = [attempts, sockets].find((each) => each.get(key) === socket);
    if (home === undefined) return;
    home.delete(key);
    if (error === undefined) return;
    const ms = Math.min(PAUSE_MS_MAX, 2 * (pauses.get(key)?.ms ?? -1) + 2);
    const pause = { error, ms, from: hostClock.monotonicMs() };
    pauses.set(key, pause);
    idleClock.after(FORGET_MS, () => pauses.get(key) === pause && pauses.delete(key));
  };
  const attempt = (key: string, options: NodeOptions): SharedSocket => {
    const fresh: SharedSocket = new SharedSocket(dial, options, {
      isForSubscribers,
      current: () => sockets.get(key),
      promote: () => {
        if (attempts.get(key) !== fresh) return;
        attempts.delete(key);
        if (!sockets.has(key)) sockets.set(key, fresh);
      },
      retire: (error) => retire(key, fresh, error),
    });
    attempts.set(key, fresh);
    return fresh;
  };
  return async (options, events, limitMs = CONNECT_MS, signal) => {
    const key = keyOf(options);
    const { error: last, from = 0, ms = 0 } = pauses.get(key) ?? {};
    const leftMs = from + ms - hostClock.monotonicMs();
    if (last?.fate === "unsent" && leftMs > 0) throw last;
    // A refused login ends `connect`, so nobody gets an old refusal.
    if (leftMs > 0) await sleep(hostClock, leftMs, signal);
    if (signal?.aborted === true) throw new RedisError("unsent", "the attempt was ended");
    return await (attempts.get(key) ?? attempt(key, options)).join(events, limitMs, signal);
  };
}

function textOf(reply: RedisReply): string {
  return reply instanceof Uint8Array ? decoder.decode(reply) : "";
}

const identities = new WeakMap<object, number>();
let lastIdentity = 0;

/** Plain data counts by its value. A function or a TLS context hides its state, so it equals only itself. */
function keyOf(options: NodeOptions): string {
  return JSON.stringify(options, (_, value: object) => {
    if (Object(value) !== value || Array.isArray(value)) return value;
    if (Object.getPrototypeOf(value) === Object.prototype) return value;
    if (!identities.has(value)) identities.set(value, ++lastIdentity);
    return { identity: identities.get(value) };
  });
}

/** What one connection has on a socket. */
interface Share {
  /** Set once the connection has opened. */
  events?: RedisEvents;
  /** Rejects each command in flight. */
  readonly inFlight: Set<(error: RedisError) => void>;
}

/** The place of a socket among those with equal options. */
interface Place {
  readonly isForSubscribers: boolean;
  /** Returns the open socket that new connections may move to. */
  current(): SharedSocket | undefined;
  /** Ends the attempt. Its socket becomes the current one, if there is none. */
  promote(): void;
  /** Keeps new connections away. With an error, it also starts a pause. */
  retire(error?: RedisError): void;
}

class SharedSocket {
  readonly dialedAt: number = hostClock.monotonicMs();
  readonly #socket: RedisSocket;
  readonly #openBeside: OpenNode;
  readonly #place: Place;
  /** Undefined if the server hides it. It is read first, because a subscriber cannot ask. */
  readonly #runId: Promise<string | undefined>;
  /** A script that only this socket loads. */
  readonly #mark = `return 1 -- ${randomId(hostEntropy)}`;
  /** Resolves when the connections that have dialed this socket can open. */
  readonly #checked: Promise<void>;
  readonly #shares = new Set<Share>();
  readonly #channels = new Map<string, Set<Share>>();
  readonly #recent = new Map<string, { sentAt: number; reply: Promise<RedisReply> }>();
  #inFlight = 0;

  constructor(dial: Dial, options: NodeOptions, place: Place) {
    this.#place = place;
    this.#openBeside = shareSockets(dial, { isForSubscribers: true });
    this.#socket = dial(options, {
      message: (channel, payload) => {
        for (const { events } of this.#channels.get(decoder.decode(channel)) ?? [])
          events?.message(channel, payload);
      },
      broken: () => {
        place.retire();
        for (const { events } of this.#shares) events?.broken();
      },
    });
    this.#runId = this.#socket.ready
      .then(() => this.#socket.send("INFO", ["server"]))
      .then(
        (info) => /^run_id:(0*[1-9a-f]\S*)/m.exec(textOf(info))?.[1],
        () => undefined,
      );
    this.#checked = this.#check(place.current());
    this.#checked.catch((error: RedisError) => place.retire(error));
  }

  /** Waits for the login. Retires `old`, unless it is as good as this socket. */
  async #check(old: SharedSocket | undefined): Promise<void> {
    if (old === undefined) return await this.#socket.ready;
    const isSame = this.#hasServerOf(old).catch(() => false);
    await Promise.all([this.#socket.ready, this.#runId]);
    // After a stall of this process, the answer may be waiting to be read.
    const late = sleep(idleClock, LAG_MS_MAX).then(
      () => new Promise<void>((end) => hostClock.soon(end)),
    );
    const answer = await Promise.race([isSame, late]);
    // A socket that all have left is closed, so its failure says nothing against `old`.
    if (answer === undefined || (!answer && this.#shares.size > 0)) old.#place.retire();
  }

  /** Resolves only after `old` has answered. */
  async #hasServerOf(old: SharedSocket): Promise<boolean> {
    const runId = await old.#runId;
    // A subscriber cannot run a script. Without INFO, it relies on the check of its commands (I4).
    if (runId !== undefined || this.#place.isForSubscribers) {
      await old.#socket.send("PING", []);
      return runId === (await this.#runId);
    }
    // Redis neither saves nor replicates its scripts, so no other server knows this one.
    // ElastiCache Serverless would refuse EVAL without a key.
    const hash = await old.#socket.send("SCRIPT", ["LOAD", old.#mark]);
    await this.#socket.ready;
    return String(await this.#socket.send("SCRIPT", ["EXISTS", textOf(hash)])) === "1";
  }

  async join(events: RedisEvents, limitMs: number, signal?: AbortSignal): Promise<NodeConnection> {
    const share: Share = { inFlight: new Set() };
    const stops: (() => void)[] = [];
    this.#shares.add(share);
    try {
      await new Promise((resolve, reject) => {
        const end = (why: string) => () => reject(new RedisError("unsent", why));
        stops.push(onAbort(signal, end("the attempt was ended")));
        stops.push(hostClock.after(limitMs, end(`no answer in ${limitMs} ms`)));
        this.#checked.then(resolve, reject);
      });
    } catch (error) {
      this.#leave(share, signal?.aborted === true ? undefined : error);
      throw error;
    } finally {
      for (const stop of stops) stop();
    }
    this.#place.promote();
    const chosen = this.#place.current() ?? this;
    if (chosen !== this) this.#leave(share, undefined);
    return chosen.#admit(share, events);
  }

  #admit(share: Share, events: RedisEvents): NodeConnection {
    this.#shares.add(share);
    share.events = events;
    return {
      send: (...command) => this.#send(share, ...command),
      bytesRead: () => this.#socket.bytesRead?.() ?? 0,
      close: (cause) => this.#leave(share, cause),
      openBeside: this.#openBeside,
    };
  }

  #send(share: Share, ...command: Parameters<RedisConnection["send"]>): Promise<RedisReply> {
    return new Promise((resolve, reject) => {
      if (!this.#shares.has(share)) throw new RedisError("unsent", "the connection is closed");
      const end = (): void => {
        if (share.inFlight.delete(fail) && --this.#inFlight === 0)
          this.#socket.keepProcessAlive(false);
      };
      const fail = (error: RedisError): void => {
        end();
        reject(error);
      };
      share.inFlight.add(fail);
      if (this.#inFlight++ === 0) this.#socket.keepProcessAlive(true);
      this.#write(share, ...command).then((reply) => {
        end();
        resolve(reply);
      }, fail);
    });
  }

  #write(
    share: Share,
    command: string,
    args: readonly RedisArgument[],
    reuseMs = 0,
  ): Promise<RedisReply> {
    if (command.endsWith("SUBSCRIBE")) {
      const channel = String(args[0]);
      if (command === "SUNSUBSCRIBE") return this.#unsubscribe(share, channel);
      // The command is sent in any case, because Redis ends a subscription when its slot moves.
      this.#channels.set(channel, (this.#channels.get(channel) ?? new Set<Share>()).add(share));
    }
    if (reuseMs === 0) return this.#socket.send(command, args);
    const [name, now] = [[command, ...args].join(), hostClock.monotonicMs()];
    let recent = this.#recent.get(name);
    if (recent === undefined || now - recent.sentAt >= reuseMs)
      this.#recent.set(name, (recent = { sentAt: now, reply: this.#socket.send(command, args) }));
    return recent.reply;
  }

  async #unsubscribe(share: Share, channel: string): Promise<RedisReply> {
    const subscribers = this.#channels.get(channel);
    if (subscribers?.delete(share) !== true || subscribers.size > 0) return null;
    this.#channels.delete(channel);
    return await this.#socket.send("SUNSUBSCRIBE", [channel]);
  }

  #leave(share: Share, cause: unknown): void {
    if (!this.#shares.delete(share)) return;
    for (const fail of share.inFlight) fail(new RedisError("lost", "the connection was closed"));
    const refusal = cause instanceof RedisError && cause.fate === "refused" ? cause : undefined;
    if (cause !== undefined && !OF_ONE_STORE.test(refusal?.code ?? "")) this.#place.retire(refusal);
    if (this.#shares.size === 0) {
      this.#place.retire();
      return this.#socket.close();
    }
    for (const channel of this.#channels.keys()) this.#unsubscribe(share, channel).catch(() => {});
  }
}
