/**
 * A second client for renewals. A renewal cannot pass a large value that is in a socket's buffer.
 * But a slow link gives each of its connections a share, so the renewal goes on another one.
 *
 * Invariants:
 * - I1 The second client is opened only while a transfer blocks the main one. It is closed when it
 *   is unused or disconnected.
 * - I2 A request fails as definite if the second client does not open in half of its timeout.
 * - I3 A reply counts only if both clients know the same lineage. Otherwise a session could outlive
 *   a failover that has lost its keys.
 * - I4 While the second client opens, further attempts begin beside the first, at `REDIAL_AT_MS`.
 *   A handshake that dies silently would otherwise outlast a claim.
 */
import { utf8 } from "../base/bytes.ts";
import { fail, type Outcome, QuorateError } from "../base/errors.ts";
import { type Clock, idle, sleep } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { type CallOptions, type Keyspace, TIMEOUT_MS } from "./keyspace.ts";

/** A full batch of small calls stays below this size. */
export const LARGE_BYTES: number = 64 << 10;
/** A large transfer blocks its connection after this long. */
export const BLOCKED_MS = 1_000;
/** How often a waiting renewal checks whether its connection is blocked. */
const CHECK_MS = 250;
/** The second client counts as stalled if it has a request and gets no reply for this long. */
const STALLED_MS = 1_500;
/** A transfer that is cut off is followed by a new connection, and often by its next attempt. */
const LINGER_MS = 5_000;
const REOPEN_MS = 3_000;
const REDIAL_AT_MS = [3_000, 5_000];
const UNUSED_MS = 15_000;
const PASSING = new WeakMap<Keyspace, Set<Promise<unknown>>>();

/**
 * Returns the bytes of JSON data whose `bulkOf` is `bulk`, unless it is clearly small or large.
 * `bulkOf` counts characters, so text that is not ASCII could fill the second client.
 */
export function exactBulk(data: unknown, bulk: number): number {
  return bulk === 0 || bulk >= LARGE_BYTES ? bulk : utf8(JSON.stringify(data)).length;
}

export class Spare {
  /** Sends `call` and `run` through the second client. */
  readonly #keyspace: Keyspace;
  readonly #main: Keyspace;
  readonly #clock: Clock;
  readonly #open: (signal: AbortSignal) => Promise<Keyspace>;
  readonly #closing = new AbortController();
  #client: Keyspace | undefined;
  /** Set while the second client opens. It aborts when that attempt ends. */
  #opening: AbortSignal | undefined;
  #failedAt = -Infinity;
  #blockedAt = -Infinity;
  #requests = 0;
  /** When the requests last made progress. */
  #movedAt = 0;
  #delayedUntil = 0;
  #cancelClose = (): void => {};

  constructor(main: Keyspace, clock: Clock, open: (signal: AbortSignal) => Promise<Keyspace>) {
    this.#main = main;
    this.#clock = clock;
    this.#open = open;
    this.#keyspace = {
      get guarantee() {
        return main.guarantee;
      },
      label: main.label,
      batchesCalls: main.batchesCalls,
      call: (request, options) => this.#use(options, (each, left) => each.call(request, left)),
      run: (procedure, args, options) =>
        this.#use(options, (each, left) => each.run(procedure, args, left)),
      watch: (request, options) => main.watch(request, options),
      observe: (listener) => main.observe(listener),
      connectionError: () => (this.#client === undefined ? this.#notOpen() : undefined),
      awaitOpen: async (signal) => this.#client ?? (await this.#awaitOpen(TIMEOUT_MS, signal)),
      expectDelay: (ms) => void (this.#delayedUntil = clock.monotonicMs() + ms),
      close: () => this.close(),
    };
  }

  /** False if renewals cannot pass a transfer at present. */
  get works(): boolean {
    const now = this.#clock.monotonicMs();
    const waitedMs = now - Math.max(this.#movedAt, this.#delayedUntil);
    const isStalled = this.#requests > 0 && waitedMs >= STALLED_MS;
    return !isStalled && this.#mayOpen;
  }

  get #mayOpen(): boolean {
    return this.#clock.monotonicMs() >= this.#failedAt + REOPEN_MS && !this.#closing.signal.aborted;
  }

  /** Implements `Keyspace.spare`. It begins to connect, because that takes several round trips. */
  get(isBlocked: boolean): Keyspace | undefined {
    const now = this.#clock.monotonicMs();
    if (isBlocked) this.#blockedAt = now;
    if (now - this.#blockedAt >= LINGER_MS || !this.#mayOpen) return undefined;
    if (this.#client === undefined) this.#opening ??= this.#dial();
    return this.#keyspace;
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#drop(this.#client);
  }

  async #use<O extends CallOptions, R>(
    options: O | undefined,
    send: (keyspace: Keyspace, left: O) => Promise<R>,
  ): Promise<R> {
    const { signal, timeoutMs = TIMEOUT_MS } = options ?? {};
    const beganAt = this.#clock.monotonicMs();
    if (this.#requests++ === 0) this.#movedAt = beganAt;
    try {
      const client = this.#client ?? (await this.#awaitOpen(timeoutMs / 2, signal));
      if (client === undefined) throw this.#notOpen();
      const leftMs = Math.max(1, Math.ceil(beganAt + timeoutMs - this.#clock.monotonicMs()));
      const reply = await send(client, { ...options, timeoutMs: leftMs } as O);
      this.#requireSameLineage(client);
      this.#movedAt = this.#clock.monotonicMs();
      return reply;
    } catch (error) {
      // The caller's own connection is still open, so it must not get CLOSED.
      if (!QuorateError.is(error, "CLOSED") || this.#closing.signal.aborted) throw error;
      throw this.#unavailable("has lost its connection for renewals", error.outcome);
    } finally {
      this.#requests--;
      this.#closeIfUnused();
    }
  }

  async #awaitOpen(limitMs: number, signal?: AbortSignal): Promise<Keyspace | undefined> {
    if (!this.#mayOpen) return undefined;
    const over = new AbortController();
    const opening = (this.#opening ??= this.#dial());
    const stops = [signal, opening].map((each) => onAbort(each, () => over.abort()));
    if (signal?.aborted !== true) await sleep(this.#clock, limitMs, over.signal);
    for (const stop of stops) stop();
    return this.#client;
  }

  #dial(): AbortSignal {
    const [ended, { signal }] = [new AbortController(), this.#closing];
    let attempts = 0;
    const end = (): void => {
      for (const cancel of redials) cancel();
      this.#opening = undefined;
      ended.abort();
    };
    const adopt = (client: Keyspace): void => {
      if (ended.signal.aborted) return void client.close();
      this.#client = client;
      // A client that opens late is still needed: the main one may be waiting for a new connection.
      this.#movedAt = this.#blockedAt = this.#clock.monotonicMs();
      this.#closeIfUnused();
      client.observe((state) => {
        if (state !== "connected" || signal.aborted)
          this.#clock.soon(() => void this.#drop(client));
      });
      end();
    };
    const noteFailure = (): void => {
      if (--attempts > 0 || ended.signal.aborted) return;
      this.#failedAt = this.#clock.monotonicMs();
      end();
    };
    const attempt = (): void => {
      attempts++;
      void this.#open(signal).then(adopt, noteFailure);
    };
    const redials = REDIAL_AT_MS.map((ms) =>
      idle(this.#clock).after(ms, () => signal.aborted || attempt()),
    );
    attempt();
    return ended.signal;
  }

  #requireSameLineage(client: Keyspace): void {
    if (JSON.stringify(client.lineage?.()) === JSON.stringify(this.#main.lineage?.())) return;
    this.#failedAt = this.#clock.monotonicMs();
    void this.#drop(client);
    throw this.#unavailable("has changed in a failover or a restore", "indefinite");
  }

  #notOpen(): QuorateError {
    return this.#unavailable("has no connection for renewals", "definite");
  }

  #unavailable(what: string, outcome: Outcome): QuorateError {
    return fail("UNAVAILABLE", { object: this.#main.label, what, remedy: "Try again.", outcome });
  }

  #closeIfUnused(): void {
    this.#cancelClose();
    if (this.#client === undefined) return;
    this.#cancelClose = idle(this.#clock).after(UNUSED_MS, () => {
      if (this.#requests === 0) void this.#drop(this.#client);
    });
  }

  async #drop(client: Keyspace | undefined): Promise<void> {
    if (client === undefined || client !== this.#client) return;
    [this.#client, this.#delayedUntil] = [undefined, 0];
    this.#cancelClose();
    await client.close();
  }
}

/** Returns the calls of `whileBlocked` that are in flight. Most of them are renewals. */
export function passingCalls(keyspace: Keyspace): Set<Promise<unknown>> {
  const calls = PASSING.get(keyspace) ?? new Set();
  PASSING.set(keyspace, calls);
  return calls;
}

/**
 * Settles like `waiting`. Until then, it calls `send` whenever a transfer blocks `keyspace`, one
 * call at a time. A result of `send` other than undefined ends the wait, and its errors are ignored.
 * The signal of `send` aborts once `waiting` has succeeded.
 */
export function whileBlocked<R>(
  { keyspace, clock }: { readonly keyspace: Keyspace; readonly clock: Clock },
  waiting: Promise<R>,
  send: (spare: Keyspace, signal: AbortSignal) => Promise<R | undefined>,
): Promise<R> {
  if (keyspace.spare === undefined) return waiting;
  return new Promise((resolve, reject) => {
    let isOver = false;
    let needless: AbortController | undefined;
    const pass = async (spare: Keyspace): Promise<R | undefined> => {
      const call = send(spare, (needless ??= new AbortController()).signal).catch(() => undefined);
      const calls = passingCalls(keyspace).add(call);
      return await call.finally(() => calls.delete(call));
    };
    const check = async (): Promise<void> => {
      const spare = keyspace.spare?.();
      const result = spare && (await pass(spare));
      if (result !== undefined) resolve(result);
      else if (!isOver) cancel = checkLater();
    };
    const checkLater = () => clock.after(CHECK_MS, () => void check(), { idle: true });
    let cancel = checkLater();
    const end = (): void => {
      isOver = true;
      cancel();
    };
    waiting.then(() => {
      end();
      needless?.abort();
    }, end);
    waiting.then(resolve, reject);
  });
}
