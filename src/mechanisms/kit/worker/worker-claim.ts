/**
 * The one claim that covers all tasks of a worker. Each turn renews it. Between turns a timer does, so
 * a turn that is slow or refused costs no claim.
 *
 * Invariant: `held` is undefined before the backend can give the tasks to another worker.
 */
import type { QuorateError } from "../../../base/errors.ts";
import { Claim, SAFE_SHARE } from "../holds/claim.ts";
import type { PrimitiveObject } from "../object/object.ts";
import { keepRenewing, type Renewals } from "../holds/renewals.ts";

interface Source {
  readonly claimMs: number;
  renew(timeoutMs: number): Promise<boolean>;
}

interface Listener {
  /** The handlers that have begun must stop. */
  onLost(reason: QuorateError): void;
  /** The timer has renewed a claim that counted as lost, so further handlers may begin. */
  onRegained(): void;
}

export class WorkerClaim {
  readonly #on: PrimitiveObject;
  readonly #source: Source;
  readonly #listener: Listener;
  #claim: Claim | undefined;
  /** The monotonic time until which the worker may rely on `#claim`. */
  #safeUntil = 0;
  #renewals: Renewals | undefined;

  constructor(on: PrimitiveObject, source: Source, listener: Listener) {
    this.#on = on;
    this.#source = source;
    this.#listener = listener;
  }

  /** The claim under which a handler may begin now, if there is one. */
  get held(): Claim | undefined {
    return this.#claim?.isHeld() === true ? this.#claim : undefined;
  }

  /** Records a successful turn that was sent at the monotonic time `sentAt`, and has left tasks here. */
  renewedByTurn(sentAt: number): void {
    this.#confirm(sentAt, this.#source.claimMs);
    this.#renewals?.renewedBy(sentAt);
    this.#renewals ??= this.#startRenewals(sentAt);
  }

  /** Call it when no handler relies on the claim any more. A later turn begins a new one. */
  end(): void {
    this.#claim?.end();
    this.#renewals?.stop();
    this.#renewals = undefined;
  }

  lose(what: string): void {
    this.#claim?.lose(what);
    this.end();
  }

  #startRenewals(claimedAt: number): Renewals {
    const source = this.#source;
    // A turn can bring another `claimMs` while a renewal is in flight.
    let sentClaimMs = source.claimMs;
    return keepRenewing(this.#on.layer, claimedAt, {
      get claimMs() {
        return source.claimMs;
      },
      renew: (timeoutMs) => {
        sentClaimMs = source.claimMs;
        return source.renew(timeoutMs);
      },
      onRenewed: (sentAt) => {
        const wasLost = this.held === undefined;
        this.#confirm(sentAt, sentClaimMs);
        if (wasLost) this.#listener.onRegained();
      },
      onEnded: () => this.lose("its claim has expired"),
    });
  }

  #confirm(sentAt: number, claimMs: number): void {
    const claim = this.held;
    const safeUntil = sentAt + claimMs * SAFE_SHARE;
    // The backend does not shorten a claim that continues, even for a smaller `claimMs`.
    if (claim !== undefined && safeUntil <= this.#safeUntil) return;
    this.#safeUntil = safeUntil;
    if (claim !== undefined) claim.renewed(sentAt, claimMs);
    else this.#claim = new Claim(this.#on, claimMs, sentAt, (why) => this.#listener.onLost(why));
  }
}
