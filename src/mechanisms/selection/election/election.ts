/**
 * The election: one leader at a time; the rest wait in order. The token of a leadership is its epoch.
 * Source: the etcd concurrency recipe. Guarantee and caveat as for the lock: give the token to whatever the leader
 * writes to.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { sleep } from "../../../base/ports/clock.ts";
import {
  requireCallOptions,
  requireKnownOptions,
  requireWork,
} from "../../../contract/call-options.ts";
import { type CallOptions, hasMissedEvents } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { keepingAlive } from "../../kit/follow.ts";
import { type Name, prefixEnd } from "../../kit/name.ts";
import { type Kind, runProcedure } from "../../kit/object.ts";
import { Held, isCausedByAbort } from "../../kit/session-hold.ts";
import type { QueueingOptions } from "../../kit/sessions.ts";
import type { FencingToken } from "../../kit/token.ts";
import { acquire, type Recipe } from "../contention/acquire.ts";
import { explain, type Explanation, type Party } from "../contention/explain.ts";
import {
  type HandedOver,
  type HandOverOptions,
  HeldExclusive,
} from "../contention/held-exclusive.ts";
import { type LockObject, lockObject, requirePriority } from "../contention/lock-object.ts";
import { proclaim } from "../contention/procedures.ts";
import { SingleTicket } from "../contention/ticket.ts";
import { type LockEvent, watch } from "../contention/watch.ts";

export const ELECTION: Kind = {
  name: "election",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

/** Delay before another campaign when the backend is away, ms; doubles up to the second. */
const RETRY_MS = 50;
const RETRY_MS_MAX = 5_000;

export interface ElectionOptions {
  /** Shown to whoever waits. */
  readonly label?: string | undefined;
  /** Uses the name as an etcd prefix, to share an election with etcd programs (`etcdctl elect NAME`). */
  readonly etcdName?: boolean | undefined;
}

export interface CampaignOptions extends Omit<QueueingOptions, "waitMs"> {
  /** What observers see of this leader. */
  readonly value?: string | undefined;
  /** Leads before lower ones, among equals by age; default 0. It never takes from a leader. See `LockClaim`. */
  readonly priority?: number | undefined;
}

export interface Leadership extends AsyncDisposable {
  /** The epoch. */
  readonly token: FencingToken;
  /** The candidate's key, for guards that check who leads. */
  readonly key: string;
  /**
   * Aborts when this process no longer leads, or when it is asked to stop: then it leads until it resigns, and `assertHeld` does
   * not throw. The reason is a `QuorateError`: LOST, EXPIRED, CANCELLED or SHUTDOWN.
   */
  readonly signal: AbortSignal;
  /** Milliseconds in which it certainly still leads. */
  remainingMs(): number;
  /** Throws the reason of the loss (LOST, EXPIRED, SHUTDOWN, CANCELLED; definite) if it no longer leads. */
  assertHeld(): void;
  /** Changes what observers see. Throws LOST (definite) if it no longer leads. */
  proclaim(value: string, options?: CallOptions): Promise<void>;
  resign(): Promise<void>;
  /** Makes a candidate leader in one step, by default the next one; afterwards `signal` is aborted with CANCELLED. */
  handover(options?: HandOverOptions): Promise<HandedOver>;
}

export interface LeadOptions extends Omit<CampaignOptions, "timeoutMs"> {
  /** Ends `lead`: aborts the signal of the work, waits until it has ended, then resigns. */
  readonly signal: AbortSignal;
}

export interface ElectionHandle {
  readonly name: string;
  /** Waits until this process leads. Throws ABORTED if `signal` aborts first: definite, but before the backend has answered. */
  campaign(options?: CampaignOptions): Promise<Leadership>;
  /**
   * Campaigns and runs `work` while this process leads. When leadership is lost, or the backend is away, it campaigns again. It
   * ends when `signal` aborts, when the connection is closed, or when `work` returns while it leads.
   *
   * The next leader begins after `work` has ended: to stop, `lead` aborts the signal of `work`, waits for it, then resigns. Only
   * the end of the session, if this process dies or is cut off, does not wait for it.
   * Throws what `work` throws while it leads, unless that came of its signal, and errors that no later campaign can mend.
   * Cost: one round trip and flush to campaign, one to resign.
   */
  lead(work: (leadership: Leadership) => void | Promise<void>, options: LeadOptions): Promise<void>;
  /** Who leads now. */
  leader(options?: CallOptions): Promise<Party | undefined>;
  /**
   * Who leads, now and at every change; of changes that come faster than they are looked at, the last. Ends when `signal`
   * aborts. History that was compacted away does not end it. Throws what asking for the leader throws. One watch, and a round
   * trip for each look.
   */
  observe(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<Party | undefined, void>;
  /** Follows who joins, proclaims and leaves, candidates included. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<LockEvent, void>;
  /** Who leads, who waits and why. */
  explain(options?: CallOptions): Promise<Explanation>;
}

/** The election called `name`. No I/O. Throws INVALID for a name that cannot be, GUARANTEE for a weak backend. */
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
    claimOptions: { value: true, priority: true },
    parseClaim: ({ value, priority } = {}) => {
      requirePriority(object, priority);
      return { label, value, priority, raw: etcdName ? utf8(value ?? "") : undefined };
    },
    newTicket: (attempt) => new SingleTicket(object, attempt),
    newHold: (acquired) => new HeldExclusive(object, acquired),
  };
  return {
    name: object.name,
    campaign: async (given) => {
      requireCallOptions(object.object, given, recipe.claimOptions);
      return leadership(object, await acquire(recipe, given));
    },
    lead: (work, given) => lead(object, recipe, work, given),
    leader: (given) => leader(object, given),
    observe: (given) => {
      requireKnownOptions(object.object, given ?? {}, { signal: true });
      return keepingAlive(object.layer, observe(object, given?.signal));
    },
    watch: (given) => watch(object, given),
    explain: (given) => explain(object, given),
  };
}

type ElectionRecipe = Recipe<HeldExclusive, Pick<CampaignOptions, "value" | "priority">>;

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
      const { result } = await runProcedure(on, proclaim, args, options);
      if (result.done) return;
      throw fail("LOST", {
        object: on.object,
        what: "this process no longer leads",
        remedy: "Campaign again.",
      });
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
  const { closing, clock } = on.layer;
  if (closing.aborted) throw closing.reason;
  // Who closes the connection, or aborts, wants it to end: that is no error.
  const { signal: stopping, stop } = on.layer.follow([given.signal, closing]);
  let delayMs = RETRY_MS;
  try {
    while (!stopping.aborted) {
      const held = await acquire(recipe, given).catch((error: unknown) => {
        if (stopping.aborted || (QuorateError.is(error) && isPassing(error))) return undefined;
        throw error;
      });
      if (held === undefined) {
        await sleep(clock, delayMs, stopping);
        delayMs = Math.min(2 * delayMs, RETRY_MS_MAX);
        continue;
      }
      delayMs = RETRY_MS;
      if (await leadOnce(on, held, work, given.signal)) return;
    }
  } finally {
    stop();
  }
}

function requireLead(object: string, work: unknown, given: LeadOptions | undefined): void {
  requireWork(object, work);
  if (given !== undefined)
    requireKnownOptions(object, given, { signal: true, value: true, priority: true });
  if (given?.signal !== undefined) return;
  const remedy = "Give the signal that ends it: lead(work, { signal: shutdown }).";
  throw fail("INVALID", { object, what: "lead was given no signal", remedy });
}

/** Whether `work` came to its end while it led. */
async function leadOnce(
  on: LockObject,
  held: HeldExclusive,
  work: Work,
  signal: AbortSignal,
): Promise<boolean> {
  const onAbort = (): void => Held.requestStop(held, stopped(on.object, signal.reason));
  signal.addEventListener("abort", onAbort, { once: true });
  // It may have aborted after it was elected and before anybody listened.
  if (signal.aborted) onAbort();
  const done = on.layer.working();
  try {
    if (held.signal.aborted) return false;
    await work(leadership(on, held));
    return !held.signal.aborted;
  } catch (error) {
    // What fails after a loss comes of the loss; what comes of being asked to stop is no error.
    if (
      held.remainingMs() === 0 ||
      isCausedByAbort(error, held.signal) ||
      isCausedByAbort(error, signal)
    )
      return false;
    throw error;
  } finally {
    signal.removeEventListener("abort", onAbort);
    await held.release();
    done();
  }
}

function stopped(object: string, reason: unknown): QuorateError {
  const what = "its work is asked to stop: the signal given to lead has aborted";
  const remedy = "Finish and return; this process leads until then.";
  return fail("CANCELLED", { object, what, remedy }, reason);
}

/** A lost session is replaced by the next campaign, a backend that is away comes back; all else is the caller's to know. */
function isPassing({ code, retry }: QuorateError): boolean {
  return code === "LOST" || code === "EXPIRED" || retry !== "never";
}

async function leader(on: LockObject, options?: CallOptions): Promise<Party | undefined> {
  return (await explain(on, options)).holders[0];
}

/** The leader at first, and each one that differs from the last; what happens between two looks may be left out. */
async function* observe(
  on: LockObject,
  signal: AbortSignal | undefined,
): AsyncGenerator<Party | undefined, void> {
  let shown: { readonly leader: Party | undefined } | undefined;
  for (;;) {
    try {
      for await (const now of looks(on, signal)) {
        const last = shown?.leader;
        if (shown !== undefined && now?.token === last?.token && now?.value === last?.value)
          continue;
        shown = { leader: now };
        yield now;
      }
      return;
    } catch (error) {
      // An aborted loop simply ends.
      if (signal?.aborted === true) return;
      // What was missed does not matter: who leads now can be seen.
      if (!QuorateError.is(error) || !hasMissedEvents(error.failure)) throw error;
    }
  }
}

/** Who leads, at first and whenever something has happened. */
async function* looks(
  on: LockObject,
  signal: AbortSignal | undefined,
): AsyncGenerator<Party | undefined, void> {
  const { keyspace, prefix } = on.layer;
  const from = (prefix + on.prefix) as Bytes;
  const over = new AbortController();
  const following = on.layer.follow([signal, over.signal]);
  try {
    const range = { key: from, end: prefixEnd(from) };
    const changes = keyspace.watch(range, { signal: following.signal });
    if (!(await begun(changes.ready, following.signal))) return;
    yield await leader(on, { signal });
    for await (const { events } of changes)
      if (events.length > 0) yield await leader(on, { signal });
  } finally {
    // A loop that is left before its first event has not ended the watch.
    over.abort();
    following.stop();
  }
}

/** Whether a watch stands; false if `signal` aborts first. */
function begun(ready: Promise<number>, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve, reject) => {
    if (signal.aborted) return resolve(false);
    signal.addEventListener("abort", () => resolve(false), { once: true });
    ready.then(() => resolve(true), reject);
  });
}
