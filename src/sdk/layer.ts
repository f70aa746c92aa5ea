/**
 * Implements a connection's `CommitmentLayer`, through which primitives reach the backend. It
 * manages the session, and keeps the process alive while work is in progress.
 */
import { fail, QuorateError } from "../base/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import { ConnectionState } from "../contract/connection-state.ts";
import type { Guarantee } from "../contract/guarantee.ts";
import { TIMEOUT_MS, type Keyspace } from "../contract/keyspace.ts";
import type { CommitmentLayer, Frame, Identity, Session } from "../contract/layer.ts";
import { causeSuffix } from "../contract/connection-errors.ts";
import { hostContext } from "../host/async-context.ts";
import { hostClock } from "../host/clock.ts";
import { hostSha256 } from "../host/digest.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Cancel, Clock } from "../base/ports/clock.ts";
import type { Entropy } from "../base/ports/entropy.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { waitBounded } from "../mechanisms/kit/holds/retry-release.ts";
import { openSession, type OwnedSession } from "../mechanisms/membership/session/session.ts";
import { RunningCode } from "./running.ts";
import { endWhenUnused } from "./unused-session.ts";
import { safeLogger } from "./user-code.ts";

export interface LayerOptions {
  readonly identity: Identity;
  readonly sessionTtlMs: number;
  /** `clock` and `entropy` default to those of the host. */
  readonly clock?: Clock | undefined;
  readonly entropy?: Entropy | undefined;
  /**
   * A consistency level that the user has explicitly accepted, even for primitives that require
   * more.
   */
  readonly accept?: Guarantee["consistency"] | undefined;
  readonly logger?: CommitmentLayer["logger"];
  readonly standardError?: CommitmentLayer["logger"];
  readonly channels?: CommitmentLayer["channels"];
  readonly tracer?: CommitmentLayer["tracer"];
  /** Starts the session's heartbeat. See `Platform.detached`. */
  readonly detached?: (<T>(start: () => T) => T) | undefined;
}

/** A commitment layer with the lifecycle methods that its connection needs. */
export interface OwnedLayer extends CommitmentLayer {
  /**
   * Aborts `stopping`, and gives handlers `drainMs` to finish. Then aborts `closing`, waits for
   * callbacks and earlier writes, and ends the session. The reason of both signals is CLOSED, with
   * `because` in its message.
   */
  close(because: string | undefined, drainMs?: number): Promise<void>;
}

/** All connections share it, because each further one would slow down every callback that enters a frame. */
const FRAMES = hostContext<readonly Frame[]>();

/** The longest possible timer delay. The timer exists only to keep the process alive. */
const ALIVE_MS = 0x7fff_ffff;

export function commitmentLayer(keyspace: Keyspace, options: LayerOptions): OwnedLayer {
  const { clock = hostClock, entropy = hostEntropy, detached = (start) => start() } = options;
  const logger = safeLogger(options.logger);
  const stopping = new AbortController();
  const closing = new AbortController();
  let sessionUsedAt = 0;
  let opening: Promise<OwnedSession> | undefined;
  let current: OwnedSession | undefined;
  const running = new RunningCode(clock);
  const alive = createKeepAlive(clock);
  const lostListeners = new Set<(reason: unknown) => void>();
  const adoptSession = (opened: OwnedSession): OwnedSession => {
    const { signal } = opened;
    const onLost = (): void => {
      if (QuorateError.is(signal.reason, "SHUTDOWN")) return;
      for (const listener of lostListeners) listener(signal.reason);
    };
    signal.addEventListener("abort", onLost, { once: true });
    current = opened;
    const lastUsedAt = (): number => (alive.isBusy() ? clock.monotonicMs() : sessionUsedAt);
    void endWhenUnused(opened, keyspace, clock, lastUsedAt);
    return opened;
  };

  const session = async (signal?: AbortSignal, timeoutMs = TIMEOUT_MS): Promise<Session> => {
    if (keyspace.spansRequests === true) throw noSessionError(keyspace.label);
    sessionUsedAt = clock.monotonicMs();
    const until = sessionUsedAt + timeoutMs;
    for (;;) {
      if (closing.signal.aborted) throw closing.signal.reason;
      if (current !== undefined && !current.signal.aborted) return current;
      const leftMs = until - clock.monotonicMs();
      if (leftMs <= 0) throw sessionTimeoutError(keyspace, timeoutMs);
      opening ??= detached(() =>
        openSession(keyspace, clock, { ttlMs: options.sessionTtlMs, entropy }).then(adoptSession),
      ).finally(() => {
        opening = undefined;
      });
      // Avoid an unhandled rejection if all callers have stopped waiting.
      opening.catch(() => {});
      const opened = await waitForShared(opening, clock, signal, leftMs);
      if (opened !== undefined) return opened;
    }
  };
  const layer: OwnedLayer = {
    keyspace,
    state: new ConnectionState(),
    clock,
    entropy,
    sha256: hostSha256,
    identity: options.identity,
    accept: options.accept,
    logger,
    standardError: options.standardError,
    channels: options.channels,
    tracer: options.tracer,
    prefix: "" as Bytes,
    session,
    onLost: (listener) => {
      lostListeners.add(listener);
      return () => lostListeners.delete(listener);
    },
    stopping: stopping.signal,
    closing: closing.signal,
    drained: running.callbacks.drained,
    keepProcessAlive: alive.retain,
    trackCallback: running.callbacks.begin,
    trackHandler: running.handlers.begin,
    frames: FRAMES,
    workers: new Set(),
    anySignal,
    close: async (because, drainMs) => {
      stopping.abort(closedError(keyspace.label, because));
      // Running callbacks keep their locks and permits until they release them or the session ends.
      const warning = await running.drain(drainMs, () => closing.abort(stopping.signal.reason));
      if (warning !== undefined) logger?.warn(`${keyspace.label}: ${warning}`);
      // A session that is still opening holds nothing, so wait for it only briefly.
      if (opening !== undefined) await waitBounded(clock, opening);
      await current?.end();
      alive.release();
    },
  };
  return layer;
}

function closedError(object: string, because: string | undefined): Error {
  const what = `this connection has been closed${because === undefined ? "" : `, ${because}`}`;
  return fail("CLOSED", { object, what, remedy: "Connect again, or close it later." });
}

/**
 * Keeps the process alive with a timer while any work is in progress. `release` disables the timer
 * permanently.
 */
function createKeepAlive(clock: Clock): {
  readonly retain: () => () => void;
  readonly isBusy: () => boolean;
  readonly release: () => void;
} {
  let busyCount = 0;
  let cancel: Cancel | undefined;
  let isReleased = false;
  const arm = (): void => {
    cancel = clock.after(ALIVE_MS, arm);
  };
  const disarm = (): void => {
    cancel?.();
    cancel = undefined;
  };
  return {
    retain: () => {
      if (++busyCount === 1 && !isReleased) arm();
      let counted = true;
      return () => {
        if (!counted) return;
        counted = false;
        if (--busyCount === 0) disarm();
      };
    },
    isBusy: () => busyCount > 0,
    release: () => {
      isReleased = true;
      disarm();
    },
  };
}

/**
 * Waits for an operation that several calls share. An abort or timeout ends only this caller's
 * wait, and the operation continues. Resolves with undefined when `timeoutMs` elapses, or earlier
 * if the operation itself times out.
 */
function waitForShared<T>(
  attempt: Promise<T>,
  clock: Clock,
  signal: AbortSignal | undefined,
  timeoutMs: number,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      const what = "was aborted while its session was being opened";
      const description = { object: "session", what, remedy: "Nothing is held; try again." };
      reject(fail("ABORTED", { ...description, outcome: "definite" }, signal?.reason));
    };
    if (signal?.aborted === true) return abort();
    const onTimeout = (): void => resolve(undefined);
    const cancel = timeoutMs === Infinity ? undefined : clock.after(timeoutMs, onTimeout);
    const stopWaiting = onAbort(signal, abort);
    const onError = (error: unknown): void =>
      QuorateError.is(error, "TIMEOUT") ? onTimeout() : reject(error);
    attempt.then(resolve, onError).finally(() => {
      cancel?.();
      stopWaiting();
    });
  });
}

function noSessionError(object: string): QuorateError {
  const what = "cannot hold a session, because its heartbeat would end with one request";
  const remedy = "Use lease() without waitMs, or await connect() inside the request.";
  return fail("GUARANTEE", { object, what, remedy });
}

function sessionTimeoutError(keyspace: Keyspace, timeoutMs: number): QuorateError {
  const cause = keyspace.status().error;
  const what = `no session was opened within ${timeoutMs} ms${causeSuffix(cause)}`;
  const remedy = "Nothing is held; try again.";
  return fail("TIMEOUT", { object: "session", what, remedy, outcome: "definite" }, cause);
}

function anySignal(signals: readonly (AbortSignal | undefined)[]): {
  readonly signal: AbortSignal;
  readonly stop: () => void;
} {
  const controller = new AbortController();
  const stops: (() => void)[] = [];
  const stop = (): void => {
    for (const each of stops.splice(0)) each();
  };
  for (const signal of signals) {
    if (signal === undefined) continue;
    const onAbort = (): void => {
      controller.abort(signal.reason);
      stop();
    };
    if (signal.aborted) {
      onAbort();
      break;
    }
    signal.addEventListener("abort", onAbort, { once: true });
    stops.push(() => signal.removeEventListener("abort", onAbort));
  }
  return { signal: controller.signal, stop };
}
