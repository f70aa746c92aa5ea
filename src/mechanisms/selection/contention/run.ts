/** What every primitive offers that is held with a session: acquiring it, and running a callback while it is held. */
import type { OptionNames } from "../../../contract/call-options.ts";
import { requireCallOptions, requireWork } from "../../../contract/call-options.ts";
import type { AcquireOptions, WaitOptions } from "./acquire.ts";
import type { NotHeld } from "./not-held.ts";
import type { FencingToken } from "./held.ts";
import { Held } from "./held.ts";

/** `lost`: it ran, and stopped because the lock was lost or revoked. */
export type RunResult<T> =
  | { readonly ok: true; readonly value: T; readonly token: FencingToken }
  | NotHeld
  | (Omit<NotHeld, "reason"> & { readonly reason: "lost" });

/** `H`: how it is held. `C`: what a claim may say beside the options of waiting. */
export interface Acquirable<H extends Held = Held, C = unknown> {
  /**
   * Acquires, waiting at most `waitMs` (default: not at all). Returns `ok: false` with the holder if it is taken. Cost: one round trip
   * and flush; one more round trip each time it has to wait.
   */
  tryAcquire(options?: AcquireOptions & C): Promise<H | NotHeld>;
  /** Acquires, waiting until it is free. Throws ABORTED (definite) if `signal` aborts first. */
  acquire(options?: WaitOptions & C): Promise<H>;
  /**
   * Acquires as `tryAcquire`, calls `work` with what is held, and releases. Returns `ok: false` if it is taken, or if `work` stopped
   * because of its own signal. Throws what else `work` throws.
   */
  tryRun<T>(work: (held: H) => T | Promise<T>, options?: AcquireOptions & C): Promise<RunResult<T>>;
  /**
   * Acquires as `acquire`, calls `work` with what is held, and releases. Returns and throws what `work` does; if `work` stopped because of
   * its own signal, throws the reason of it.
   */
  run<T>(work: (held: H) => T | Promise<T>, options?: WaitOptions & C): Promise<T>;
}

/** All four methods, from the two that acquire. `object`: for messages. `claim`: the names of what a claim may say. */
export function acquirable<H extends Held, C>(
  object: string,
  claim: OptionNames<C>,
  given: Pick<Acquirable<H, C>, "tryAcquire" | "acquire">,
): Acquirable<H, C> {
  const names = { within: true, ...claim };
  const tryAcquire: typeof given.tryAcquire = async (options) => {
    requireCallOptions<AcquireOptions>(object, options, { waitMs: true, ...names });
    return await given.tryAcquire(options);
  };
  const acquire: typeof given.acquire = async (options) => {
    requireCallOptions<WaitOptions>(object, options, names);
    return await given.acquire(options);
  };
  return {
    tryAcquire,
    acquire,
    tryRun: async (work, options) => {
      requireWork(object, work);
      const held = await tryAcquire(options);
      return held.ok ? await thenRelease(held, () => tryWork(held, work)) : held;
    },
    run: async (work, options) => {
      requireWork(object, work);
      const held = await acquire(options);
      return await thenRelease(held, async () => {
        try {
          held.signal.throwIfAborted();
          return await work(held);
        } catch (error) {
          throw cameOf(error, held.signal) ? held.signal.reason : error;
        }
      });
    },
  };
}

async function tryWork<H extends Held, T>(
  held: H,
  work: (held: H) => T | Promise<T>,
): Promise<RunResult<T>> {
  const { signal, token } = held;
  try {
    signal.throwIfAborted();
    return { ok: true, value: await work(held), token };
  } catch (error) {
    if (!cameOf(error, signal)) throw error;
    return {
      ok: false,
      reason: "lost",
      why: signal.reason instanceof Error ? signal.reason.message : String(signal.reason),
      holder: undefined,
      holderToken: undefined,
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  }
}

/** Runs a callback with what is held, then releases it. Closing the connection waits for both, within its limit. */
export async function thenRelease<T>(held: Held, callback: () => Promise<T>): Promise<T> {
  const released = Held.layerOf(held).working();
  try {
    return await callback();
  } finally {
    await held.release();
    released();
  }
}

/** Whether `error` is what aborting `signal` brings about: its reason, an AbortError, or an error caused by either. */
export function cameOf(error: unknown, signal: AbortSignal): boolean {
  if (!signal.aborted) return false;
  for (let each = error, left = 8; each instanceof Error && left > 0; each = each.cause, left--)
    if (each === signal.reason || each.name === "AbortError") return true;
  return false;
}
