/** The commitment layer of one connection: its keyspace, its session, and what keeps the process alive. */
import { setMaxListeners } from "node:events";
import { fail, QuorateError } from "../base/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import type { Guarantee } from "../contract/guarantee.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { TIMEOUT_MS } from "../contract/keyspace.ts";
import type { CommitmentLayer, Identity, Session } from "../contract/layer.ts";
import { because } from "../contract/pending.ts";
import { hostClock } from "../host/clock.ts";
import { hostSha256 } from "../host/digest.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Cancel, Clock } from "../base/ports/clock.ts";
import { sleep } from "../base/ports/clock.ts";
import type { Entropy } from "../base/ports/entropy.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { waitBounded } from "../mechanisms/kit/retry-release.ts";
import type { OwnedSession } from "../mechanisms/membership/session/session.ts";
import { openSession } from "../mechanisms/membership/session/session.ts";

export interface LayerOptions {
  readonly identity: Identity;
  readonly sessionTtlMs: number;
  /** The time and the randomness of this process; default the host's. */
  readonly clock?: Clock | undefined;
  readonly entropy?: Entropy | undefined;
  /** A consistency that is accepted for primitives that need more. */
  readonly accept?: Guarantee["consistency"] | undefined;
  readonly logger?: CommitmentLayer["logger"];
}

/** A layer that its connection can close. */
export interface OwnedLayer extends CommitmentLayer {
  /** Calls `listener` when a session is lost, not when it is closed. Returns how to stop. */
  onLost(listener: (reason: unknown) => void): () => void;
  /**
   * Refuses new calls, waits for running callbacks, ends the session. `because`: why or where, for the error of later calls.
   */
  close(because: string | undefined): Promise<void>;
}

/**
 * How long closing waits for running callbacks, ms. Kubernetes and ECS kill a process 30 s after they told it to end: 5 s
 * are left to release what is held.
 */
const CALLBACKS_END_MS = 25_000;

/** A timer that fires so rarely that its only effect is to keep the process alive. */
const ALIVE_MS = 0x7fff_ffff;

export function commitmentLayer(keyspace: Keyspace, options: LayerOptions): OwnedLayer {
  const { clock = hostClock, entropy = hostEntropy } = options;
  const closing = new AbortController();
  let opening: Promise<OwnedSession> | undefined;
  let current: OwnedSession | undefined;
  const callbacks = countCallbacks(clock);
  const alive = keeper(clock);
  const lostListeners = new Set<(reason: unknown) => void>();
  const attend = (opened: OwnedSession): OwnedSession => {
    const { signal } = opened;
    const onLost = (): void => {
      if (QuorateError.is(signal.reason, "SHUTDOWN")) return;
      for (const listener of lostListeners) listener(signal.reason);
    };
    signal.addEventListener("abort", onLost, { once: true });
    current = opened;
    return opened;
  };

  const session = async (signal?: AbortSignal, timeoutMs = TIMEOUT_MS): Promise<Session> => {
    const until = clock.monotonicMs() + timeoutMs;
    for (;;) {
      if (closing.signal.aborted) throw closing.signal.reason;
      if (current !== undefined && !current.signal.aborted) return current;
      const leftMs = until - clock.monotonicMs();
      if (leftMs <= 0) throw noSession(keyspace, timeoutMs);
      opening ??= openSession(keyspace, clock, { ttlMs: options.sessionTtlMs })
        .then(attend)
        .finally(() => {
          opening = undefined;
        });
      // Whoever waited may have given up by the time it fails.
      opening.catch(() => {});
      const opened = await within(opening, clock, signal, leftMs);
      if (opened !== undefined) return opened;
    }
  };
  const layer: OwnedLayer = {
    keyspace,
    clock,
    entropy,
    sha256: hostSha256,
    identity: options.identity,
    accept: options.accept,
    logger: options.logger,
    prefix: "" as Bytes,
    session,
    onLost: (listener) => {
      lostListeners.add(listener);
      return () => lostListeners.delete(listener);
    },
    closing: closing.signal,
    busy: alive.busy,
    working: callbacks.begin,
    follow,
    close: async (because) => {
      closing.abort(closed(keyspace.label, because));
      // What they hold is theirs until they have released it, or the session ends.
      await callbacks.ended();
      // One that is still being opened holds nothing.
      if (opening !== undefined) await waitBounded(clock, opening);
      const session = current;
      await session?.end();
      alive.release();
    },
  };
  return layer;
}

interface Callbacks {
  /** Counts one more; call the returned function once, when it has ended. */
  readonly begin: () => () => void;
  /** Resolves when none runs any more, or after the limit. */
  readonly ended: () => Promise<void>;
}

function countCallbacks(clock: Clock): Callbacks {
  let running = 0;
  let onNone = (): void => {};
  return {
    begin: () => {
      running++;
      return () => {
        if (--running === 0) onNone();
      };
    },
    ended: async () => {
      if (running === 0) return;
      const none = new AbortController();
      onNone = () => none.abort();
      await sleep(clock, CALLBACKS_END_MS, none.signal);
    },
  };
}

function closed(object: string, because: string | undefined): Error {
  const what = `this connection has been closed${because === undefined ? "" : `, ${because}`}`;
  return fail("CLOSED", { object, what, remedy: "Connect again, or close it later." });
}

/** Keeps the process alive, by a timer, while anything is busy. After `letGo` it never does again. */
function keeper(clock: Clock): { readonly busy: () => () => void; readonly release: () => void } {
  let busyCount = 0;
  let cancel: Cancel | undefined;
  let isOver = false;
  const arm = (): void => {
    cancel = clock.after(ALIVE_MS, arm);
  };
  const disarm = (): void => {
    cancel?.();
    cancel = undefined;
  };
  return {
    busy: () => {
      if (++busyCount === 1 && !isOver) arm();
      let counted = true;
      return () => {
        if (!counted) return;
        counted = false;
        if (--busyCount === 0) disarm();
      };
    },
    release: () => {
      isOver = true;
      disarm();
    },
  };
}

/**
 * Waits for an attempt that several calls share. Aborting `signal`, or the end of `timeoutMs`, ends this wait and not the
 * attempt. Resolves with undefined when either time is over: the attempt's limit can be shorter than that of this call.
 */
function within<T>(
  attempt: Promise<T>,
  clock: Clock,
  signal: AbortSignal | undefined,
  timeoutMs: number,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      const what = "was aborted while its session was being opened";
      const said = { object: "session", what, remedy: "Nothing is held; try again." };
      reject(fail("ABORTED", { ...said, outcome: "definite" }, signal?.reason));
    };
    if (signal?.aborted === true) return abort();
    const late = (): void => resolve(undefined);
    const cancel = timeoutMs === Infinity ? undefined : clock.after(timeoutMs, late);
    const stopWaiting = onAbort(signal, abort);
    const failed = (error: unknown): void =>
      QuorateError.is(error, "TIMEOUT") ? late() : reject(error);
    attempt.then(resolve, failed).finally(() => {
      cancel?.();
      stopWaiting();
    });
  });
}

function noSession(keyspace: Keyspace, timeoutMs: number): QuorateError {
  const cause = keyspace.trouble?.();
  const what = `no session was opened within ${timeoutMs} ms${because(cause)}`;
  const remedy = "Nothing is held; try again.";
  return fail("TIMEOUT", { object: "session", what, remedy, outcome: "definite" }, cause);
}

function follow(signals: readonly (AbortSignal | undefined)[]): {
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
    // One session's signal is followed by everything that it holds: many listeners are no leak here.
    setMaxListeners(0, signal as unknown as EventTarget);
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
