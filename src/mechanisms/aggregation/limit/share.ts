/**
 * Admits calls from a share: capacity of one key that this process has taken in advance.
 *
 * Invariants:
 * - I1 A share expires at most 1/20 of a period after it was requested, so no period exceeds the
 *   rate by more than 5 %.
 * - I2 One request at a time renews the share, and refunds its unused part. If no call follows, a
 *   timer or the closing connection refunds it.
 * - I3 A renewal can take capacity that concurrent calls need. If such a call is refused, it retries once.
 */
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { lru } from "../../kit/object/lru.ts";
import type { Reply } from "./admission.ts";
import type { Decision } from "./decision.ts";
import type { TakeStep } from "./procedures.ts";

const PERIOD_SHARE = 1 / 20;
const SHARE_MS_MAX = 5_000;

interface Backend {
  take(step: TakeStep): Promise<Decision>;
  refund(back: Reply): void;
}

class Share {
  readonly #layer: CommitmentLayer;
  #reply: Reply | undefined;
  #available = 0;
  /** The cost of all calls since the last renewal. */
  #demand = 0;
  #expiresAt = -Infinity;
  /** What the renewal in flight asks for in advance. */
  #ahead: number | undefined;
  #cancelRefund: (() => void) | undefined;

  constructor(layer: CommitmentLayer) {
    this.#layer = layer;
  }

  async decide(step: TakeStep, backend: Backend, isRetry = false): Promise<Decision> {
    const { clock } = this.#layer;
    const now = clock.monotonicMs();
    this.#demand += step.cost;
    if (this.#reply !== undefined && this.#available >= step.cost && now < this.#expiresAt) {
      this.#available -= step.cost;
      const left = this.#reply.left.map((each) => ({ ...each, free: each.free + this.#available }));
      return [{ ...this.#reply, left }, false];
    }
    if (this.#ahead === undefined)
      return await this.#renew(step, backend, now, !isRetry && now < this.#expiresAt);
    const mayRetry = this.#ahead > 0 && !isRetry;
    const [reply, isOutage] = await backend.take(step);
    if (reply.ok || isOutage || !mayRetry) return [reply, isOutage];
    // Yield before the retry, so that a renewal's reply in the same batch is processed first.
    await new Promise<void>((resolve) => clock.soon(resolve));
    return await this.decide(step, backend, true);
  }

  /** The busier the process, the more it requests in advance. */
  async #renew(step: TakeStep, backend: Backend, now: number, isBusy: boolean): Promise<Decision> {
    const { policies, cost } = step;
    const most = Math.floor(Math.min(...policies.map(({ count }) => count)) * PERIOD_SHARE);
    const ahead = isBusy ? Math.min(most, 2 * this.#demand - cost) : 0;
    this.#ahead = ahead;
    this.#demand = 0;
    this.#expiresAt = -Infinity;
    const rest = this.#takeRest();
    try {
      const [reply, isOutage] = await backend.take({
        ...step,
        ahead,
        mayRefund: true,
        back: rest && [rest],
      });
      if (reply.ok && !isOutage) {
        const lastsMs = Math.min(
          SHARE_MS_MAX,
          ...policies.map(({ periodMs }) => periodMs * PERIOD_SHARE),
        );
        this.#reply = reply;
        this.#available = reply.taken - cost;
        this.#expiresAt = now + lastsMs;
        // Delay the refund, so that a busy process can send it with its next renewal.
        if (this.#available > 0) this.#refundAfter(2 * lastsMs, backend);
      }
      return [reply, isOutage];
    } finally {
      this.#ahead = undefined;
    }
  }

  #refundAfter(delayMs: number, backend: Backend): void {
    const { clock, closing } = this.#layer;
    const refund = (): void => {
      const back = this.#takeRest();
      if (back !== undefined) backend.refund(back);
    };
    if (closing.aborted) return refund();
    const stops = [clock.after(delayMs, refund, { idle: true }), onAbort(closing, refund)];
    this.#cancelRefund = () => stops.forEach((stop) => stop());
  }

  /** Empties the share, and returns what to refund. */
  #takeRest(): Reply | undefined {
    const taken = this.#available;
    this.#cancelRefund?.();
    this.#cancelRefund = undefined;
    this.#available = 0;
    return taken > 0 && this.#reply ? { ...this.#reply, taken } : undefined;
  }
}

/** Calls of any cost use the same share. */
export function shareOf(layer: CommitmentLayer, { keys, policies }: TakeStep): Share {
  const name = `limit share ${layer.prefix}${JSON.stringify([keys, policies])}`;
  return lru(layer, name, new Share(layer));
}
