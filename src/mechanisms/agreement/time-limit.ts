/**
 * Applies `timeoutMs` and `signal` to a call that consists of several requests and runs user code.
 *
 * The errors of a `TimeLimit` are definite. So do not `race` a request that commits: give it `call`
 * instead, and the backend says whether it may have happened.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { TIMEOUT_MS, type CallOptions } from "../../contract/keyspace.ts";
import type { PrimitiveObject } from "../kit/object/object.ts";

type Named = Pick<PrimitiveObject, "layer" | "object">;

export class TimeLimit {
  readonly #on: Named;
  readonly #given: AbortSignal | undefined;
  readonly #endsAt: number;
  readonly #controller = new AbortController();
  /** Says what the call is waiting for, in the message of TIMEOUT. */
  waitingFor = "the backend";

  private constructor(on: Named, signal: AbortSignal | undefined, timeoutMs: number) {
    this.#on = on;
    this.#given = signal;
    this.#endsAt = on.layer.clock.monotonicMs() + timeoutMs;
  }

  /** Calls `work` with a limit that starts now. The limit's signal aborts when `work` ends. */
  static async run<T>(
    on: Named,
    { signal, timeoutMs = TIMEOUT_MS }: CallOptions,
    work: (limit: TimeLimit) => Promise<T>,
  ): Promise<T> {
    const limit = new TimeLimit(on, signal, timeoutMs);
    const abort = (): void => limit.#stop("ABORTED", "was aborted", signal?.reason);
    const timeOut = (): void =>
      limit.#stop("TIMEOUT", `was still waiting for ${limit.waitingFor} after ${timeoutMs} ms`);
    if (signal?.aborted === true) abort();
    const stopListening = onAbort(limit.signal.aborted ? undefined : signal, abort);
    const cancel = timeoutMs === Infinity ? undefined : on.layer.clock.after(timeoutMs, timeOut);
    try {
      return await work(limit);
    } finally {
      cancel?.();
      stopListening();
      limit.#controller.abort();
    }
  }

  /** Aborts when the time is up, the caller's signal aborts, or the call ends. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** The options for the next request: the caller's signal and the time that is left. */
  get call(): { readonly signal: AbortSignal | undefined; readonly timeoutMs: number } {
    const leftMs = this.#endsAt - this.#on.layer.clock.monotonicMs();
    return { signal: this.#given, timeoutMs: Math.max(1, Math.ceil(leftMs)) };
  }

  /** Calls `work`, and waits for it until `signal` aborts. Then throws TIMEOUT or ABORTED. */
  async race<T>(work: () => T | Promise<T>): Promise<T> {
    const { signal } = this;
    if (signal.aborted) throw signal.reason;
    let stopListening = (): void => {};
    try {
      return await new Promise<T>((resolve, reject) => {
        stopListening = onAbort(signal, () => reject(signal.reason));
        Promise.resolve(work()).then(resolve, reject);
      });
    } finally {
      stopListening();
    }
  }

  #stop(code: "ABORTED" | "TIMEOUT", what: string, cause?: unknown): void {
    const remedy = code === "TIMEOUT" ? "Try again, or raise timeoutMs." : "Nothing was committed.";
    const { object } = this.#on;
    this.#controller.abort(fail(code, { object, what, remedy, outcome: "definite" }, cause));
  }
}

/** Marks the error of a request before the commit. Whatever that request did, nothing commits. */
export function asDefinite(error: unknown): unknown {
  if (!QuorateError.is(error) || error.outcome === "definite") return error;
  const remedy = "Nothing was committed; try again.";
  return new QuorateError({ ...error.failure, remedy, outcome: "definite" }, error.cause);
}
