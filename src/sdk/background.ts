/**
 * Runs the background work of a backend that does not run Quorate's code, and pauses it while the
 * connection is idle. An idle connection sends nothing until a deadline that it knows of is due.
 *
 * Invariants:
 * - I1 A connection is idle if it has no open watch and has had no call for `IDLE_MS`. A session's
 *   heartbeat counts as a call.
 * - I2 The first calls after a pause wait until overdue work is done, so that they do not see a
 *   lock that has expired. They wait for at most `CATCH_UP_MS`, and at most half of their timeout.
 * - I3 No work inherits the async context of a caller. The loops that send calls are shared, and
 *   under load they never end.
 */
import { pollDeadlines } from "../backends/deadline-poller.ts";
import type { ForeignKeyspace } from "../backends/foreign.ts";
import { must } from "../base/assert.ts";
import { sleep } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { findInvalidCallOption } from "../contract/call-options.ts";
import { TIMEOUT_MS, type CallOptions, type Keyspace, type Watch } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import type { SqlSupport } from "../contract/sql.ts";
import { hostClock, idleClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { platform } from "./platform.ts";

const IDLE_MS = 5_000;
const CATCH_UP_MS = 1_000;

/** Starts the background work. Resolves when overdue work is done, or after `CATCH_UP_MS`. */
export async function withBackgroundWork(
  keyspace: ForeignKeyspace,
  logger: CommitmentLayer["logger"],
): Promise<Keyspace> {
  const deadlines = pollDeadlines(keyspace, { clock: hostClock, entropy: hostEntropy, logger });
  const activity = new Activity((isOn) =>
    Promise.all([keyspace.setPolling?.(isOn), deadlines.setPolling(isOn)]),
  );
  await activity.call(undefined, () => Promise.resolve());
  const sql = async (): Promise<SqlSupport | undefined> => {
    const support = await keyspace.sql?.();
    return (
      support && {
        ...support,
        join: (tx, options) => {
          // Overdue work needs a connection, so a call inside a transaction must not wait for it.
          activity.begin()();
          return must(support.join, "a way to join")(tx, options);
        },
        peek: (of, keys, options) => activity.call(options, (left) => support.peek(of, keys, left)),
        awaitStaged: (options, of) =>
          activity.call(options, (left) =>
            support.awaitStaged(options?.timeoutMs === undefined ? options : left, of),
          ),
      }
    );
  };
  return {
    get guarantee() {
      return keyspace.guarantee;
    },
    label: keyspace.label,
    call: (request, options) => activity.call(options, (left) => keyspace.call(request, left)),
    run: (procedure, args, options) =>
      activity.call(
        options,
        (left) => keyspace.run(procedure, args, left),
        keyspace.runsApart?.(procedure),
      ),
    watch: (request, options) =>
      untilEnded(
        platform.detached(() => keyspace.watch(request, options)),
        options?.signal,
        activity.begin(),
      ),
    ...(keyspace.sql !== undefined && { sql }),
    observe: (listener) => keyspace.observe(listener),
    status: () => keyspace.status(),
    checkHealth: async () => (await keyspace.checkHealth?.()) ?? false,
    close: () => keyspace.close(),
  };
}

/** Counts the open calls and watches, and switches polling on and off. */
class Activity {
  readonly #setPolling: (isOn: boolean) => Promise<unknown>;
  #open = 0;
  #lastEndedAt = 0;
  #isIdle = true;
  /** Aborts when the overdue work is done. */
  #caughtUp = new AbortController();

  constructor(setPolling: (isOn: boolean) => Promise<unknown>) {
    this.#setPolling = setPolling;
  }

  /** Registers a call or watch. Call the returned function when it ends. */
  begin(): () => void {
    // A process that was frozen can make a call before its timer notices the pause.
    const wasPaused = this.#open === 0 && hostClock.monotonicMs() - this.#lastEndedAt >= IDLE_MS;
    this.#open++;
    if (this.#isIdle) void platform.detached(() => this.#runUntilIdle());
    else if (wasPaused) void platform.detached(() => this.#doOverdueWork());
    let hasEnded = false;
    return () => {
      if (!hasEnded) this.#open--;
      hasEnded = true;
      this.#lastEndedAt = hostClock.monotonicMs();
    };
  }

  /** Calls `send` with the time that is left of `options`. With `isApart`, it waits for nothing. */
  async call<O extends CallOptions, R>(
    options: O | undefined,
    send: (left: O | undefined) => Promise<R>,
    isApart = false,
  ): Promise<R> {
    const end = this.begin();
    try {
      const canSend =
        isApart || this.#caughtUp.signal.aborted || findInvalidCallOption(options) !== undefined;
      const left = canSend ? options : await this.#catchUp(options);
      return await platform.detached(() => send(left));
    } finally {
      end();
    }
  }

  async #catchUp<O extends CallOptions>(options: O | undefined): Promise<O> {
    const { signal, timeoutMs = TIMEOUT_MS } = options ?? {};
    const [beganAt, over] = [hostClock.monotonicMs(), new AbortController()];
    const stops = [signal, this.#caughtUp.signal].map((each) => onAbort(each, () => over.abort()));
    if (signal?.aborted !== true)
      await sleep(hostClock, Math.min(CATCH_UP_MS, timeoutMs / 2), over.signal);
    for (const stop of stops) stop();
    const leftMs = Math.ceil(timeoutMs - (hostClock.monotonicMs() - beganAt));
    return { ...options, timeoutMs: Math.max(1, leftMs) } as O;
  }

  async #doOverdueWork(): Promise<void> {
    const caughtUp = (this.#caughtUp = new AbortController());
    void this.#setPolling(true).then(() => caughtUp.abort());
    await sleep(idleClock, CATCH_UP_MS, caughtUp.signal);
    caughtUp.abort();
  }

  async #runUntilIdle(): Promise<void> {
    this.#isIdle = false;
    await this.#doOverdueWork();
    for (let leftMs = IDLE_MS; leftMs > 0;) {
      await sleep(idleClock, leftMs);
      leftMs = this.#open > 0 ? IDLE_MS : this.#lastEndedAt + IDLE_MS - hostClock.monotonicMs();
    }
    this.#isIdle = true;
    void this.#setPolling(false);
  }
}

/** Returns a watch that calls `ended` when it is aborted, fails or is left. */
function untilEnded(watch: Watch, signal: AbortSignal | undefined, ended: () => void): Watch {
  const stop = onAbort(signal, ended);
  const end = (): void => {
    stop();
    ended();
  };
  if (signal?.aborted === true) end();
  watch.ready.catch(end);
  return {
    ready: watch.ready,
    [Symbol.asyncIterator]: () => {
      const batches = watch[Symbol.asyncIterator]();
      return {
        next: () => {
          const next = batches.next();
          next.catch(end);
          return next;
        },
        return: async () => {
          end();
          return (await batches.return?.()) ?? { done: true, value: undefined };
        },
      };
    },
  };
}
