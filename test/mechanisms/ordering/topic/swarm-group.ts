/** The workers of one group in the topic's swarm, and the promises that their handlers can check. */
import * as z from "zod";
import {
  define,
  JobError,
  QuorateError,
  type RunningEvent,
  Snooze,
} from "../../../../src/sdk/index.ts";
import type { Process, World } from "../../swarm/world.ts";
import { type Payload, RELEASES, type TopicProgram, type WorkerOptions } from "./swarm-program.ts";

type Event = RunningEvent<Payload>;

/** What has happened to one event in one group. */
export interface History {
  runs: number;
  /** The number of calls with only this event that have thrown or were aborted. */
  failures: number;
  /** True if a handler has done its part. With `transact`, only the stored effect counts. */
  hasRun: boolean;
  /**
   * True if an operator has skipped or discarded it, or has reset the group past it. Also true if
   * its handler has ignored the timeout of its transaction.
   */
  isDropped: boolean;
  wasRedriven: boolean;
  /** The start of the last call that has succeeded, and of the last whose error was final. */
  finishedIn?: number | undefined;
  failedIn?: number | undefined;
  pause?: { readonly since: number; readonly until: number } | undefined;
}

export interface Worker {
  readonly process: Process;
  readonly options: WorkerOptions;
  readonly stop: AbortController;
}

interface Call {
  readonly worker: Worker;
  readonly first: Event;
  readonly beganAt: number;
}

/** A session lasts 10 s, and its process may need as long to learn that it has expired. */
const TAKEOVER_MS = 20_000;

export function definitionOf(options: TopicProgram["options"], isOld = false, release?: number) {
  const { partitions = 1, attempts, pauseMs = 100, ...others } = options;
  return define.topic("t", {
    ...others,
    partitions,
    retention: RELEASES[release ?? -1],
    key: ({ key }: Payload) => key,
    retry: { attempts, minMs: pauseMs + 1, maxMs: pauseMs + 1 },
    payload: z.custom<Payload>((value) => !(isOld && (value as Payload).isNew)),
  });
}

export class Group {
  readonly name: string;
  readonly workers: Worker[] = [];
  resets = 0;
  redrives = 0;
  /** The number of calls of handlers. */
  starts = 0;
  /** True while `redrive` runs without a filter. It can include an event that fails meanwhile. */
  isRedriving = false;
  /** Until then, a crash, a pause or a reset may repeat events. */
  disturbedUntil = -Infinity;
  /** When an operator has last asked for more attempts, by partition. */
  readonly retriedAt = new Map<number, number>();
  readonly #createdAt: number;
  readonly #world: World;
  readonly #options: TopicProgram["options"];
  readonly #published: readonly Payload[];
  readonly #healed: AbortSignal;
  readonly #histories = new Map<number, History>();
  readonly #calls = new Set<Call>();
  readonly #beganAt = new WeakMap<Event, number>();

  constructor(
    name: string,
    world: World,
    shared: Pick<TopicProgram, "options"> & { published: readonly Payload[]; healed: AbortSignal },
  ) {
    [this.name, this.#world, this.#options] = [name, world, shared.options];
    [this.#published, this.#healed] = [shared.published, shared.healed];
    this.#createdAt = world.now();
  }

  get isIdle(): boolean {
    return [...this.#calls].every(({ worker }) => worker.process.isKilled);
  }

  /** True if an event that has stopped its partition is still retried. */
  get isRetried(): boolean {
    return this.#options.attempts === undefined && this.#options.onFailure !== "dead-letter";
  }

  /** Notes that each event that may be a dead letter may have been redriven. */
  markRedriven(): void {
    for (const each of this.#published)
      this.historyOf(each).wasRedriven ||= this.mayHaveFailed(each);
  }

  historyOf({ id }: Payload): History {
    const fresh = { runs: 0, failures: 0, hasRun: false, isDropped: false, wasRedriven: false };
    const history = this.#histories.get(id) ?? fresh;
    this.#histories.set(id, history);
    return history;
  }

  /**
   * "A crash repeats the events of its last 50 ms plus one round trip." After a reset, workers
   * "finish their current event, and continue at the new position". The test cannot see when they learn of it.
   */
  disturb(forMs: number, isFault: boolean): void {
    const until = this.#world.now() + forMs + (isFault ? TAKEOVER_MS : this.#world.slackMs);
    this.disturbedUntil = Math.max(this.disturbedUntil, until);
  }

  async work(options: WorkerOptions): Promise<void> {
    const worker = { process: await this.#world.start(), options, stop: new AbortController() };
    this.workers.push(worker);
    const { size, waitMs, concurrency, drainMs, isOld, release } = options;
    const topic = worker.process.q.topic(definitionOf(this.#options, isOld, release));
    type Failed = RunningEvent<Payload | undefined>;
    const onError = (_: unknown, given: Failed | readonly Failed[], { isFinal = false }): void => {
      for (const event of isFinal ? [given].flat() : [])
        if (event.payload !== undefined)
          this.historyOf(event.payload).failedIn = this.#beganAt.get(event as Event);
    };
    const common = { group: this.name, concurrency, drainMs, signal: worker.stop.signal, onError };
    const { done } =
      size === undefined
        ? topic.work((event) => this.#handle(worker, [event]), common)
        : topic.workBatches((all) => this.#handle(worker, all), { ...common, size, waitMs });
    // The world keeps a broken promise.
    done
      .catch((error: unknown) =>
        this.#world.check("workers-go-on", worker.process.isKilled, () => String(error)),
      )
      .catch(() => {});
  }

  async #handle(worker: Worker, given: readonly Event[]): Promise<unknown> {
    const events = worker.options.emptiesArray ? (given as Event[]).splice(0) : given;
    const call = { worker, first: events[0] as Event, beganAt: this.#world.now() };
    const { signal } = call.first;
    const ids = events.map(({ payload }) => payload.id).join();
    const note = (what: string): void =>
      this.#world.note(`${worker.process.name} of ${this.name} ${what} ${ids}`);
    note("begins");
    this.starts++;
    if (this.isRedriving) this.markRedriven();
    this.#checkStart(call, events);
    this.#calls.add(call);
    const countFailure = (): void => {
      if (this.#calls.delete(call) && events.length === 1)
        this.historyOf(call.first.payload).failures++;
    };
    signal.addEventListener("abort", countFailure);
    const results: unknown[] = [];
    try {
      for (const event of events) results.push(await this.#run(call, event, events));
      this.#calls.delete(call);
      note("finishes");
      // "Await it": the guide promises nothing about repeats if a transaction is not awaited.
      if (!signal.aborted && events.every(({ payload }) => payload.transact !== "unawaited"))
        for (const { payload } of events) this.historyOf(payload).finishedIn = call.beganAt;
      return results;
    } catch (error) {
      if (error instanceof Snooze) this.#calls.delete(call);
      countFailure();
      note(`throws ${String(error).slice(0, 80)} in`);
      if (worker.options.returnsResults && worker.options.size)
        return events.map((_, at) => (at < results.length ? results[at] : error));
      throw error;
    }
  }

  async #run(call: Call, event: Event, batch: readonly Event[]): Promise<void> {
    const [world, { payload, signal }] = [this.#world, event];
    const { id, failures = 0, sleepMs, delayMs, transact, includeEarlier } = payload;
    const history = this.historyOf(payload);
    world.check("trace-stays", event.traceparent === payload.traceparent, () => `event ${id}`);
    if (sleepMs !== undefined && !this.#healed.aborted)
      await call.worker.process.sleep(sleepMs, payload.ignoresSignal ? undefined : signal);
    if (++history.runs <= failures && !this.#healed.aborted) {
      if (payload.isFinal) throw new JobError("final", { retry: false });
      if (delayMs === undefined) throw new Error("failed");
      // "Once it has committed, the event is done", and the test cannot see when an unawaited one does.
      // "A handler whose signal has aborted cannot rely on the pause that it chooses."
      const isCertain = batch.every((each) => each.payload.transact !== "unawaited");
      if (!signal.aborted && isCertain)
        history.pause = { since: call.beganAt, until: world.now() + delayMs };
      if (payload.snoozes) throw new Snooze({ delayMs: Math.max(delayMs, 20) });
      throw new JobError("later", { retry: { delayMs } });
    }
    history.hasRun = true;
    if (transact === undefined) return;
    const key = ["effect", this.name, String(id)];
    const committing = event.transact(
      async (tx) => tx.put(key, String(Number((await tx.get(key))?.value ?? 0) + 1)),
      { includeEarlier },
    );
    if (transact === "unawaited")
      // "If the handler catches its error and returns, the event is done without it."
      return void committing.catch((error: unknown) => {
        if (QuorateError.is(error, "TIMEOUT")) history.isDropped = true;
      });
    world.note(`transaction of ${id}`, await committing);
    if (payload.throwsAfter && !this.#healed.aborted) throw new Error("after its transaction");
  }

  #checkStart({ worker, first, beganAt }: Call, events: readonly Event[]): void {
    const world = this.#world;
    const { size = 1, concurrency = 1 } = worker.options;
    const isCalmSince = (at: number): boolean => at > this.disturbedUntil;
    // An operator's retry gives "all attempts again".
    const isLeftAlone = (at: number): boolean =>
      isCalmSince(at) && at > (this.retriedAt.get(first.partition) ?? -Infinity) + world.slackMs;
    const calls = [...this.#calls];
    const own = calls.filter((each) => each.worker === worker).length;
    world.check("concurrency", own < concurrency, () => `${own} handlers run already`);
    // "A paused worker can also finish an event late, after the next owner has passed it."
    const isBusy = calls.some(
      (c) => c.first.partition === first.partition && isCalmSince(c.beganAt),
    );
    world.check("one-at-a-time", !isBusy, () => `partition ${first.partition} has two handlers`);
    const isConsecutive = events.every(
      (each, at) => each.partition === first.partition && each.position === first.position + at,
    );
    world.check("batch", isConsecutive && events.length <= size, () => "a wrong batch");
    for (const event of events) {
      this.#beganAt.set(event, beganAt);
      const { id } = event.payload;
      const { finishedIn, failedIn, pause, wasRedriven } = this.historyOf(event.payload);
      // "A stop or a move of a partition repeats nothing."
      // "Dead letters stay until they succeed", so after a reset an event can also run as a letter.
      const isTwice = wasRedriven && this.resets > 0;
      const isRepeated = finishedIn !== undefined && isCalmSince(finishedIn) && !isTwice;
      world.check("no-repeat", !isRepeated, () => `event ${id} was done, and runs again`);
      // A redrive gives "one more attempt for each". A handler cannot tell a letter from its event.
      // "The event is still retried about once a minute, unless you have set `retry.attempts` or given up".
      const isRetried = this.isRetried && event.payload.isFinal !== true;
      const wasFinal =
        failedIn !== undefined && isLeftAlone(failedIn) && !wasRedriven && !isRetried;
      world.check("final-is-final", !wasFinal, () => `event ${id} runs after isFinal`);
      // "A handler can throw a JobError to choose the pause."
      const isEarly = pause && isLeftAlone(pause.since) && beganAt < pause.until - world.slackMs;
      // "A redrive does not wait for the pause of a JobError."
      world.check("pause", !isEarly || wasRedriven, () => `event ${id} runs before its pause ends`);
      const isAllowed =
        event.attempt <= (this.#options.attempts ?? 5) + (wasRedriven ? this.redrives : 0);
      world.check(
        "attempts",
        isAllowed || this.isRetried,
        () => `event ${id} has attempt ${event.attempt}`,
      );
    }
    this.#checkOrder(first.payload);
  }

  /** "The orders of one customer must stay in order." */
  #checkOrder({ id, key }: Payload): void {
    const earlier = this.#published.findLast((each) => each.id < id && each.key === key);
    if (earlier === undefined) return;
    const { hasRun, isDropped } = this.historyOf(earlier);
    // "A redriven event runs after newer events of its key."
    const isLetter = this.#options.onFailure === "dead-letter" && this.mayHaveFailed(earlier);
    const what = (): string => `event ${id} runs before event ${earlier.id}`;
    this.#world.check("order", hasRun || isDropped || isLetter, what);
  }

  /** Reports whether the guide gives a cause for a final failure of this event. */
  mayHaveFailed(payload: Payload): boolean {
    const { failures } = this.historyOf(payload);
    const attempts = payload.isFinal ? 1 : (this.#options.attempts ?? 5);
    // "A harmless event still fails if each of those runs is cut short by something else."
    const faults = this.workers.filter(
      ({ process }) => process.isKilled || process.pausedUntil > 0,
    );
    // A refused payload "holds its partition for up to schemaWaitMs". "Then it fails".
    const hasWaited =
      this.#world.now() - this.#createdAt >= (this.#options.schemaWaitMs ?? 3_600_000);
    const isRefused = payload.isNew === true && this.workers.some((each) => each.options.isOld);
    return failures >= attempts || faults.length >= 3 || (isRefused && hasWaited);
  }
}
