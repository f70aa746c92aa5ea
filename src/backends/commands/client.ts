/**
 * Implements the Keyspace contract on a server that executes commands (`commands.ts`): PostgreSQL or
 * Redis. A subclass adds the connections. Procedures run in this process, or in the executor.
 *
 * Invariants:
 * - I1 A command is executed at most once, even if it is resent after a lost connection.
 * - I2 While polling is on, the client reads the revision every second. Watches advance and leases
 *   expire even if no notification arrives.
 * - I3 The client is suspended until both reads and commits work.
 *
 * Cost: one round trip per call. Concurrent calls share a round trip. For procedures, see
 * `executor/runner.ts`.
 */
import { asFailure, failure, QuorateError, type Failure } from "../../base/errors.ts";
import { type Cancel, idle, sleep, toBeat, type Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { changesState } from "../../contract/requests.ts";
import { closedError } from "../../contract/connection-errors.ts";
import { lostEventsFailure } from "../../contract/epoch.ts";
import { isStoreGone } from "../../contract/gone.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type * as keyspace from "../../contract/keyspace.ts";
import { TIMEOUT_MS } from "../../contract/keyspace.ts";
import type { MoveRequest, MoveResponse } from "../../contract/move.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type * as contract from "../../contract/requests.ts";
import { requestBytes, validateRequest } from "../../contract/validate.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import { PollDelay } from "../executor/poll-delay.ts";
import type { Runner } from "../executor/runner.ts";
import type { ForeignKeyspace } from "../foreign.ts";
import type { Outgoing, Send } from "../send-queue/call.ts";
import { SendQueue } from "../send-queue/send-queue.ts";
import { addPage, Command, type Executed, type Reader, type Result } from "./commands.ts";
import type { Dialect, Faults } from "./dialect.ts";
import type { Dialer } from "./dialer.ts";
import { Epoch } from "./epoch.ts";
import { Lane, type Entry, type LaneOptions } from "./lane.ts";
import { type MoveLink, performMove } from "./moves.ts";
import { parseNotice, type Notice } from "./notices.ts";
import { isPaged, readPaged } from "./paged-range.ts";
import { addRequest, NO_CLUSTER } from "./requests.ts";
import { StoreTime } from "./store-time.ts";
import { Watches } from "./watches.ts";

/** The maximum size of the keys and values in one commit. A Quorate server has the same limit. */
const COMMIT_BYTES_MAX = 4 << 20;
export const POLL_MS = 1_000;
/** The shortest poll interval while watches are open and notifications do not arrive. */
const FAST_POLL_MS = 20;
/** How long `close` waits for calls in flight. */
const CLOSE_MS = 1_000;

/** What every reply of the server has. */
export interface Reply {
  readonly revision: number;
  readonly time: number;
  /** The earliest expiry time of any lease. */
  readonly nextExpiry: number | null;
  readonly notice?: Notice | null | undefined;
}

export interface ClientOptions {
  readonly label: string;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly dialect: Dialect;
  readonly faults: Faults;
  readonly dialer: Dialer;
}

/** Receives the notifications of the server. */
export interface Subscriber {
  readonly works: boolean;
  /** True while the notices of commits arrive. */
  readonly isSubscribed: boolean;
  /** Asks for the notices of commits. */
  subscribe(): void;
  /** Keeps the notifications working until `signal` aborts. */
  run(signal: AbortSignal): Promise<void>;
}

export abstract class CommandClient implements ForeignKeyspace {
  abstract readonly guarantee: Guarantee;
  readonly label: string;
  protected abstract readonly reads: Lane;
  protected abstract readonly commits: Lane;
  protected abstract readonly listener: Subscriber;
  protected abstract readonly runner: Runner;
  protected abstract readonly moves: MoveLink;
  protected readonly watches: Watches;
  protected readonly time: StoreTime;
  protected readonly losses: Epoch = new Epoch(() => {
    this.watches.restart(lostEventsFailure(this.label));
    for (const observer of this.#observers) observer(this.#state);
  });
  protected readonly closing: AbortController = new AbortController();
  readonly #options: ClientOptions;
  readonly #queue: SendQueue;
  readonly #lanes: Lane[] = [];
  readonly #observers = new Set<(state: keyspace.WireState) => void>();
  /** The lanes that are retrying an empty command, to detect when their fault ends. */
  readonly #probed = new Set<Lane>();
  /** Set while polling is on. */
  #polling: AbortController | undefined;
  #state: keyspace.WireState = "connected";
  #connectionError: QuorateError | undefined;
  #nextExpiry = Infinity;
  /** Aborting this controller wakes the poll loop. */
  #pause = new AbortController();

  constructor(options: ClientOptions) {
    const { label, clock, dialect } = options;
    this.label = label;
    this.time = new StoreTime(clock);
    this.#options = options;
    this.#queue = new SendQueue({
      clock,
      label,
      merges: false,
      connectionError: () => this.#connectionError,
    });
    this.watches = new Watches(dialect, clock, (read) =>
      this.#submitInBackground(this.reads, read),
    );
  }

  /** Reports whether notifications arrive without delay. */
  protected abstract isNotified(): boolean;
  /** Closes the connections for good. */
  protected abstract disconnect(): void;

  status(): keyspace.Status {
    const { number: epoch } = this.losses;
    const isReadOnly = this.isReadOnly();
    return { error: this.#connectionError, epoch, isReadOnly, endsUnusedSessions: true };
  }

  protected isReadOnly(): boolean {
    return false;
  }

  /** Throws a definite error if this client may only read. */
  protected requireWritable(): void {}

  /** Runs the subclass's own polling until `polling` aborts. It calls `onDone` after the first pass. */
  protected pollMore(_polling: AbortSignal, onDone: () => void): void {
    onDone();
  }

  async setPolling(isOn: boolean): Promise<void> {
    this.#polling?.abort();
    this.#polling = undefined;
    this.#pause.abort();
    if (!isOn || this.#state === "closed") return;
    const { signal } = (this.#polling = new AbortController());
    void this.listener.run(signal);
    await Promise.all([
      new Promise<void>((polled) => void this.#poll(signal, polled)),
      new Promise<void>((done) => this.pollMore(signal, done)),
    ]);
  }

  async call<R extends contract.Request>(
    request: R,
    options?: keyspace.CallOptions,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    const refused = validateRequest(request as contract.Command);
    if (refused !== undefined) throw new QuorateError(refused);
    if (request.kind === "range" && isPaged(request))
      return (await this.readRange(request, options)) as contract.ResponseOf[R["kind"]];
    if (request.kind === "move")
      return (await this.#move(request, options)) as contract.ResponseOf[R["kind"]];
    const command = new Command(this.#options.dialect);
    const read = addRequest(command, request, this.#options.entropy);
    try {
      return await this.submit(request, command, read, options);
    } catch (error) {
      if (request.kind !== "status" || !QuorateError.is(error, "MOVED")) throw error;
      // A store that is not serving refuses all commands, but still has a status.
      const { revision, status } = await this.moves
        .show({ status: true })
        .catch(() => Promise.reject(error));
      return { revision, ...NO_CLUSTER, ...status } as contract.ResponseOf[R["kind"]];
    }
  }

  #move(request: MoveRequest, options: keyspace.CallOptions | undefined): Promise<MoveResponse> {
    if (this.#state === "closed") throw closedError(this.label);
    if (changesState(request)) this.requireWritable();
    const parts = { ...this.#options, link: this.moves, closing: this.closing.signal };
    return performMove(parts, request, options);
  }

  /** Reads a range in pages. It must be in key order. */
  protected readRange(
    range: contract.RangeRequest,
    options: keyspace.CallOptions | undefined,
  ): Promise<contract.RangeResponse> {
    const { clock } = this.#options;
    const deadline = clock.monotonicMs() + (options?.timeoutMs ?? TIMEOUT_MS);
    return readPaged(range, (page) => {
      const command = new Command(this.#options.dialect);
      const timeoutMs = Math.max(1, Math.ceil(deadline - clock.monotonicMs()));
      const left = page === range ? options : { ...options, timeoutMs };
      return this.submit(page, command, addPage(command, page), left);
    });
  }

  run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options?: keyspace.RunOptions,
  ): Promise<keyspace.ProcedureResult<R>> {
    // The executor's answer may come in a notification, so no reply has recorded its revision.
    return this.#queue.run(procedure, args, options, this.#sendRun).then((done) => {
      this.losses.saw(done.revision);
      return done;
    });
  }

  readonly #sendRun: Send = (outgoing) => this.sendRun(outgoing);

  /** Takes a call of a procedure from the send queue. */
  protected sendRun(outgoing: Outgoing): Cancel {
    return this.runner.send(outgoing);
  }

  watch(request: keyspace.WatchRequest, options?: keyspace.CallOptions): keyspace.Watch {
    return watchStream((sink) => {
      if (this.#state === "closed")
        this.#options.clock.soon(() => this.watches.end(closedError(this.label).failure));
      if (!this.listener.works && this.watches.size === 0) this.#pause.abort();
      this.listener.subscribe();
      return this.watches.open(request, sink);
    }, options?.signal);
  }

  observe(listener: (state: keyspace.WireState) => void): () => void {
    this.#observers.add(listener);
    listener(this.#state);
    return () => this.#observers.delete(listener);
  }

  async close(): Promise<void> {
    if (this.#state === "closed") return;
    this.#setState("closed");
    this.closing.abort();
    void this.setPolling(false);
    this.watches.end(closedError(this.label).failure);
    this.#queue.close();
    const drained = new AbortController();
    const lanes = this.#lanes;
    void this.runner
      .drain()
      .then(() => Promise.all(lanes.map((lane) => lane.drained())))
      .then(() => drained.abort());
    await sleep(this.#options.clock, CLOSE_MS, drained.signal);
    for (const each of [this.runner, ...lanes]) each.end(closedError(this.label).failure);
    this.disconnect();
  }

  protected submit<R extends contract.Request>(
    request: R,
    command: Command,
    read: Reader<contract.Response>,
    options: keyspace.CallOptions | undefined,
    lane: Lane = command.changes ? this.commits : this.reads,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    if (this.#state === "closed") return Promise.reject(closedError(this.label));
    if (command.changes) this.requireWritable();
    const bytes = requestBytes(request as contract.Command);
    if (bytes > COMMIT_BYTES_MAX) return Promise.reject(new QuorateError(tooLarge(bytes)));
    const send: Send = (outgoing) => this.sendCommand(outgoing, lane, { command, bytes }, read);
    return this.#queue.call(request, options, send);
  }

  /** Takes a request from the send queue, and sends it as a command. */
  protected sendCommand(
    outgoing: Outgoing,
    lane: Lane,
    { command, bytes }: Pick<Entry, "command" | "bytes">,
    read: Reader<contract.Response>,
  ): Cancel {
    const { done, deadline } = outgoing;
    const onError = (reason: Failure): void => done({ ok: false, failure: reason });
    const onResult = (result: Result): void => {
      try {
        done({ ok: true, response: read(command.unwrap(result)) });
      } catch (error) {
        onError(asFailure(error, this.label));
      }
    };
    const entry: Entry = {
      command,
      bytes,
      state: outgoing,
      isWanted: true,
      isRenewal: outgoing.priority === "renew",
      deadline,
      onResult,
      onError,
    };
    lane.add(entry);
    return () => {
      entry.isWanted = false;
    };
  }

  /**
   * Sends a command and retries without a timeout. Does not keep the process alive between
   * attempts.
   */
  async #submitInBackground(lane: Lane, command: Command): Promise<Executed> {
    if (this.#state === "closed") throw closedError(this.label);
    const result = await new Promise<Result>((onResult, reject) => {
      const onError = (reason: Failure): void => reject(new QuorateError(reason));
      const entry = { command, bytes: 0, state: { sent: false }, isWanted: true };
      lane.add({ ...entry, deadline: Infinity, onResult, onError });
    });
    return command.unwrap(result);
  }

  async #poll(polling: AbortSignal, onPolled: () => void): Promise<void> {
    const clock = idle(this.#options.clock);
    const delay = new PollDelay();
    while (!polling.aborted) {
      const beganAt = clock.monotonicMs();
      const { signal } = (this.#pause = new AbortController());
      try {
        this.watches.advanceTo(
          (await this.#submitInBackground(this.reads, new Command(this.#options.dialect))).revision,
        );
        delay.notePoll(clock.monotonicMs() - beganAt);
        // An empty commit is enough, because every commit first corrects the time and revokes
        // expired leases.
        const isDue = this.time.isBehind || this.#nextExpiry <= this.time.now();
        if (isDue && !this.isReadOnly())
          await this.#submitInBackground(this.commits, new Command(this.#options.dialect));
      } catch (error) {
        // The application's own calls report any other error.
        if (isStoreGone(error)) this.watches.end(error.failure);
        this.#nextExpiry = Infinity;
      }
      onPolled();
      const needsFastPoll = !this.isNotified() && this.watches.size > 0;
      const dueInMs = Math.max(1, this.#nextExpiry - this.time.now());
      const pauseMs = needsFastPoll ? Math.max(FAST_POLL_MS, delay.ms) : toBeat(clock, POLL_MS);
      await sleep(clock, Math.min(dueInMs, pauseMs), signal);
    }
  }

  protected addLane(
    options: Pick<LaneOptions, "connection" | "limitMs" | "message"> & Partial<LaneOptions>,
  ): Lane {
    const { clock, entropy, label, faults } = this.#options;
    const onHealth = (lane: Lane): void => this.#onHealth(lane);
    const lane = new Lane({ clock: idle(clock), entropy, label, faults, onHealth, ...options });
    this.#lanes.push(lane);
    return lane;
  }

  protected needsNotices(): boolean {
    return this.watches.size > 0;
  }

  /** Handles the notice of a commit. Without `payload`, the client polls. */
  protected onNotice(payload: string | undefined): void {
    if (payload === undefined) return this.#pause.abort();
    const notice = parseNotice(payload);
    if (notice === undefined) return;
    this.losses.saw(notice[1]);
    this.watches.handleNotice(notice);
  }

  /**
   * Handles a notification on this client's private channel. Without `payload`, the client asks the
   * server for its answer and for new posts.
   */
  protected onOwn(payload: string | undefined): void {
    const { runner } = this;
    if (payload === undefined) {
      runner.onMissedNotifications();
      return runner.onPosted(undefined);
    }
    const [, sequence, answer] = /^answer (\d+)(?: (.*))?$/s.exec(payload) ?? [];
    if (sequence !== undefined) return runner.onAnswered(Number(sequence), answer);
    const [, caller, number, until, calls = ""] =
      /^post (\d+) (\d+) (\d+) (.*)$/s.exec(payload) ?? [];
    runner.onPosted(
      caller === undefined
        ? undefined
        : { caller, sequence: Number(number), until: Number(until), calls },
    );
  }

  /** Call it when notifications start or stop. Some may have been missed. */
  protected onListenerChange(): void {
    this.#pause.abort();
    if (!this.listener.works) this.runner.onMissedNotifications();
  }

  protected onReply({ revision, nextExpiry, notice }: Reply): void {
    this.#nextExpiry = this.isReadOnly() ? Infinity : (nextExpiry ?? Infinity);
    if (notice !== undefined && notice !== null) this.watches.handleNotice(notice);
    else if (!this.listener.isSubscribed) this.watches.advanceTo(revision);
  }

  #onHealth(lane: Lane): void {
    if (lane.fault !== undefined && !this.#probed.has(lane)) {
      this.#probed.add(lane);
      const probed = (): void => void this.#probed.delete(lane);
      this.#submitInBackground(lane, new Command(this.#options.dialect)).then(probed, probed);
    }
    const fault =
      lane.fault ??
      [...this.#probed, this.reads, this.commits].find((each) => each.fault !== undefined)?.fault;
    if (fault === undefined) this.#options.dialer.reset();
    this.#connectionError =
      fault === undefined
        ? undefined
        : new QuorateError(this.#options.faults.failureOf(fault, this.label, "definite"), fault);
    this.#setState(fault === undefined ? "connected" : "suspended");
  }

  #setState(state: keyspace.WireState): void {
    if (this.#state === state || this.#state === "closed") return;
    this.#state = state;
    for (const observer of this.#observers) observer(state);
  }
}

function tooLarge(bytes: number): Failure {
  return failure("TOO_LARGE", {
    object: "transaction",
    what: `holds ${bytes} bytes of keys and values, at most ${COMMIT_BYTES_MAX} are allowed`,
    remedy: "Store large values elsewhere and keep a reference here.",
  });
}
