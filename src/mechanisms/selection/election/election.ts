/**
 * The election: one leader at a time, while the other candidates wait in order. It is a lock whose
 * holder publishes a value.
 *
 * The token is the leader's epoch. Pass it to every resource that the leader writes to, so that
 * late writes of a former leader are rejected.
 *
 * Source: the etcd concurrency recipe.
 */
import { utf8 } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { retry } from "../../../base/ports/backoff.ts";
import {
  requireCallOptions,
  requireKnownOptions,
  requireCallback,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { followRange, keepingAlive } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import { finishBeforeClose, type Kind, runProcedure } from "../../kit/object/object.ts";
import { asIndefinite, isTemporary } from "../../kit/object/retry-waiting.ts";
import { Held, isCausedByAbort } from "../../kit/holds/session-hold.ts";
import type { QueueingOptions } from "../../kit/holds/sessions.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import { acquire, type Recipe } from "../contention/acquire.ts";
import { explain, type LockExplanation, type LockParty } from "../contention/explain.ts";
import {
  type HandedOver,
  type HandoverOptions,
  HeldExclusive,
} from "../contention/held-exclusive.ts";
import { type Leasable, leasable } from "../contention/lease.ts";
import { type LockObject, lockObject, refuseIfShared } from "../contention/lock-object.ts";
import { proclaim } from "../contention/procedures.ts";
import { type LockEvent, watch } from "../contention/watch.ts";

export const ELECTION: Kind = {
  name: "election",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface ElectionOptions {
  /** Identifies this candidate in messages and in `explain`. */
  readonly label?: string | undefined;
  /**
   * Uses the name as an etcd prefix, to share an election with etcd programs
   * (`etcdctl elect NAME`).
   */
  readonly etcdName?: boolean | undefined;
}

export interface CampaignOptions extends Omit<QueueingOptions, "waitMs"> {
  /** The value that observers see while this candidate leads, such as its address. */
  readonly value?: string | undefined;
}

export interface Leadership extends AsyncDisposable {
  /** The leader's epoch. It grows with each new leader. */
  readonly token: FencingToken;
  /** The candidate's key. Fencing checks use it to identify the leader. */
  readonly key: string;
  /**
   * Aborts when leadership ends or the work should stop. After a request to stop, the process still
   * leads until it resigns. The reason is a `QuorateError`: LOST, EXPIRED, CANCELLED or SHUTDOWN.
   */
  readonly signal: AbortSignal;
  /** Returns how much longer leadership is certain to last, in ms. */
  remainingMs(): number;
  /** Throws LOST, EXPIRED, SHUTDOWN or CANCELLED (all definite) if leadership has ended. */
  assertHeld(): void;
  /** Changes the value that observers see. Throws like `assertHeld` if leadership has ended. */
  proclaim(value: string, options?: CallOptions): Promise<void>;
  resign(): Promise<void>;
  /**
   * Resigns once another candidate waits. Returns `nobody` and keeps leading if none joins within
   * `waitMs`. That candidate may leave just before this process resigns.
   */
  handover(options?: HandoverOptions): Promise<HandedOver>;
}

export interface LeadOptions extends Omit<CampaignOptions, "timeoutMs"> {
  /**
   * Stops `lead`. When this signal aborts, `lead` aborts the work's signal, waits for the work to
   * end, and then resigns.
   */
  readonly signal: AbortSignal;
}

/** `lease` leads until a deadline. It cannot be combined with `etcdName`. */
export interface ElectionHandle extends Leasable<Pick<CampaignOptions, "value">> {
  readonly name: string;
  /** Waits until this process leads. Throws ABORTED if `signal` aborts first. */
  campaign(options?: CampaignOptions): Promise<Leadership>;
  /**
   * Campaigns, and runs `work` while this process leads. Campaigns again after losing leadership or
   * after an outage. Returns when `signal` aborts, when the connection closes, or when `work`
   * returns without having lost leadership. `resign` and `handover` are no loss.
   *
   * To stop, `lead` aborts the work's signal, waits for the work, and then resigns. So the next
   * leader's work can overlap only if this session is lost.
   *
   * Rethrows errors of `work`, unless an abort or the loss of leadership caused them. Also throws
   * backend errors that a retry cannot fix. They are indefinite once `work` has run.
   *
   * Cost: one round trip and one flush to campaign, and the same to resign.
   */
  lead(work: (leadership: Leadership) => void | Promise<void>, options: LeadOptions): Promise<void>;
  /** Returns the current leader, or undefined if there is none. */
  leader(options?: CallOptions): Promise<LockParty | undefined>;
  /**
   * Yields the current leader, then each change of leader or value, until `signal` aborts.
   * Short-lived states may be skipped. Continues after an outage or a compaction. Only the first read
   * throws temporary errors. Cost: one watch, and one round trip per change.
   */
  observe(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<LockParty | undefined, void>;
  /** Yields the current candidates, then each join, change and departure. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<LockEvent, void>;
  /** Returns the leader and the waiting candidates. Cost: one round trip. */
  explain(options?: CallOptions): Promise<LockExplanation>;
}

/**
 * Returns a handle for the election `name`, without I/O. Throws INVALID for an invalid name, and
 * GUARANTEE if the backend lacks a required guarantee.
 */
export function election(
  on: OnCommitment,
  name: Name,
  options: ElectionOptions = {},
): ElectionHandle {
  requireKnownOptions("election", options, { label: true, etcdName: true });
  const { label, etcdName = false } = options;
  const object = lockObject(on, ELECTION, name, { kind: "first" }, etcdName);
  const recipe: ElectionRecipe = {
    on: object,
    claimOptions: { value: true },
    parseClaim: ({ value } = {}) => ({
      label,
      value,
      raw: etcdName ? utf8(value ?? "") : undefined,
    }),
    newHold: (acquired) => new HeldExclusive(object, acquired),
  };
  return {
    name: object.name,
    campaign: async (given) => {
      requireCallOptions(object.object, given, recipe.claimOptions);
      return leadership(object, await acquire(recipe, given));
    },
    lead: (work, given) => lead(object, recipe, work, given),
    ...leasable<Pick<CampaignOptions, "value">>(object, { value: true }, ({ value }) => {
      // etcd programs expect the bare value at the leader's key, which leaves no room for a deadline.
      refuseIfShared(object, "lease");
      return { label, value };
    }),
    leader: (given) => leader(object, given),
    observe: (given) => {
      requireKnownOptions(object.object, given ?? {}, { signal: true });
      return keepingAlive(object.layer, observe(object, given?.signal));
    },
    watch: (given) => watch(object, given),
    explain: (given) => explain(object, given),
  };
}

type ElectionRecipe = Recipe<HeldExclusive, Pick<CampaignOptions, "value">>;

function leadership(on: LockObject, held: HeldExclusive): Leadership {
  return {
    token: held.token,
    key: held.key,
    get signal() {
      return held.signal;
    },
    remainingMs: () => held.remainingMs(),
    assertHeld: () => held.assertHeld(),
    proclaim: async (value, options) => {
      held.assertHeld();
      const raw = on.etcdName;
      const args = { key: held.key, created: held.created, value: raw ? utf8(value) : value, raw };
      const { result } = await finishBeforeClose(on, runProcedure(on, proclaim, args, options));
      if (!result.done) throw await HeldExclusive.lose(held);
    },
    resign: () => held.release(),
    handover: (given) => held.handover(given),
    [Symbol.asyncDispose]: () => held.release(),
  };
}

type Work = (leadership: Leadership) => void | Promise<void>;

async function lead(
  on: LockObject,
  recipe: ElectionRecipe,
  work: Work,
  given: LeadOptions,
): Promise<void> {
  requireLead(on.object, work, given);
  const closing = on.layer.stopping;
  if (closing.aborted) throw closing.reason;
  // Aborting and closing the connection both end the loop without an error.
  const { signal: stopping, stop } = on.layer.anySignal([given.signal, closing]);
  const campaign = (): Promise<HeldExclusive> => acquire(recipe, given);
  let hasLed = false;
  try {
    while (!stopping.aborted) {
      let held: HeldExclusive;
      try {
        held = await retry(on.layer, campaign, { canRetry: hasLostPlace, signal: stopping });
      } catch (error) {
        if (stopping.aborted) return;
        throw hasLed ? asIndefinite(error) : error;
      }
      hasLed = true;
      if (await leadOnce(on, held, work, given.signal)) return;
    }
  } finally {
    stop();
  }
}

function requireLead(object: string, work: unknown, given: LeadOptions | undefined): void {
  requireCallback(object, work);
  if (given !== undefined) requireKnownOptions(object, given, { signal: true, value: true });
  if (given?.signal !== undefined) return;
  const remedy = "Give the signal that ends it: lead(work, { signal: shutdown }).";
  throw fail("INVALID", { object, what: "lead was given no signal", remedy });
}

/**
 * Runs `work` for one term, then resigns. Returns true if the work finished before its signal
 * aborted, or has given up leadership by itself.
 */
async function leadOnce(
  on: LockObject,
  held: HeldExclusive,
  work: Work,
  signal: AbortSignal,
): Promise<boolean> {
  const onAbort = (): void => Held.requestStop(held, stopError(on.object, signal.reason));
  signal.addEventListener("abort", onAbort, { once: true });
  // The signal may have aborted before the listener was added.
  if (signal.aborted) onAbort();
  const done = on.layer.trackCallback(on.object);
  try {
    if (held.signal.aborted) return false;
    await work(leadership(on, held));
    return !held.signal.aborted || held.wasGivenUp;
  } catch (error) {
    if (Held.whyStopped(held, error) !== undefined || isCausedByAbort(error, signal))
      return held.wasGivenUp;
    if (held.remainingMs() > 0 || held.wasGivenUp) throw error;
    on.layer.logger?.warn(
      `${on.object}: the work failed after leadership had ended: ${errorText(error)}`,
    );
    return false;
  } finally {
    signal.removeEventListener("abort", onAbort);
    await held.release();
    done();
  }
}

function stopError(object: string, reason: unknown): QuorateError {
  const what = "the work must stop because the signal passed to lead() has aborted";
  const remedy = "Finish and return; this process leads until then.";
  return fail("CANCELLED", { object, what, remedy }, reason);
}

/** Reports whether a waiting candidate lost its place. `acquire` retries all temporary errors. */
function hasLostPlace(error: unknown): boolean {
  return QuorateError.is(error, "LOST") || QuorateError.is(error, "EXPIRED");
}

async function leader(on: LockObject, options?: CallOptions): Promise<LockParty | undefined> {
  return (await explain(on, options)).holders[0];
}

/** Yields the leader whenever its token or value differs from the previous result. */
async function* observe(
  on: LockObject,
  signal: AbortSignal | undefined,
): AsyncGenerator<LockParty | undefined, void> {
  const read = (): Promise<LockParty | undefined> => leader(on, { signal });
  let previous: { readonly leader: LockParty | undefined } | undefined;
  try {
    for await (const _ of followRange(on, "", { signal })) {
      const now = await retry(on.layer, read, { canRetry: isTemporary, signal });
      const last = previous?.leader;
      if (previous !== undefined && now?.token === last?.token && now?.value === last?.value)
        continue;
      previous = { leader: now };
      yield now;
    }
  } catch (error) {
    if (signal?.aborted !== true) throw error;
  }
}
