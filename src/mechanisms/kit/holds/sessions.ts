/**
 * Lets a waiting call outlast its session. A waiter holds nothing yet, so a lost session costs only
 * its place in the queue. The call opens a new session and joins again.
 */
import type { Session } from "../../../contract/layer.ts";
import type { CallTime } from "../object/call-time.ts";
import { type PrimitiveObject, withObjectName } from "../object/object.ts";
import { retryWhileWaiting } from "../object/retry-waiting.ts";

/** Options of a call that waits in a queue. */
export interface QueueingOptions {
  /**
   * How long to wait in the queue, in ms. `Infinity` waits until `signal` aborts. Default: 0 for
   * locks, and no limit for barriers.
   */
  readonly waitMs?: number | undefined;
  /**
   * When this signal aborts, the call leaves the queue and rejects with ABORTED. The error is
   * definite if the backend has already replied to the call, and indefinite otherwise.
   */
  readonly signal?: AbortSignal | undefined;
  /**
   * The timeout of the whole call, in ms. It does not cover the callback of `run`. Default: 10 s if
   * the call does not wait, otherwise no limit.
   *
   * On timeout, the call throws TIMEOUT and leaves the queue in the background. If the backend has
   * already replied to the call, the error is definite and names the holder. Otherwise it is
   * indefinite.
   */
  readonly timeoutMs?: number | undefined;
}

/**
 * Calls `attempt` with the connection's session. While the call has wait time left, repeats it after
 * a lost session or a temporary error. A failed attempt must leave the queue by itself.
 */
export function retryAcrossSessions<T>(
  on: Pick<PrimitiveObject, "layer" | "object">,
  time: CallTime,
  signal: AbortSignal | undefined,
  attempt: (session: Session, time: CallTime) => Promise<T>,
): Promise<T> {
  const { layer } = on;
  return retryWhileWaiting(on, time, signal, async () => {
    for (;;) {
      const session = await withObjectName(on, layer.session(signal, time.requestTimeoutMs));
      try {
        return await attempt(session, time);
      } catch (error) {
        const mayWait = time.waitMs > 0 && signal?.aborted !== true && !layer.closing.aborted;
        if (!mayWait || !session.signal.aborted) throw error;
      }
    }
  });
}
