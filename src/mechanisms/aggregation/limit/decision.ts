/** Decides a call to a limit: by the backend if it replies, and otherwise in this process. */
import type { CallOptions, Keyspace } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { warn } from "../../kit/warn.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { decideLocally } from "./local.ts";
import { type LastReply, OutageDetector } from "./outage.ts";
import type { LimitOptions } from "./policy.ts";
import type { Reply } from "./admission.ts";
import type { TakeStep } from "./procedures.ts";
import { Refusals } from "./refusals.ts";

/**
 * A healthy backend replies in milliseconds. One second outlasts most pauses, and still leaves time
 * to serve the user's request.
 */
const TIMEOUT_MS = 1_000;
/** A program may have a limit for each customer. The log names at most this many per outage. */
const LOGGED_MAX = 100;

/** How often `wait` retries the backend in an outage. It keeps its local slot meanwhile. */
export const ASK_AGAIN_MS = 1_000;

export type Decision = readonly [reply: Reply, isOutage: boolean];

/** A `wait` call, which retries the backend during an outage. */
interface Waiter {
  /** True if the caller already has a local slot. The `onOutage` policy then gives it no second one. */
  readonly hasSlot: boolean;
  /** Refunds a request whose reply came after the timeout. The caller sends a new request. */
  refund(late: Reply): void;
}

/** Handles may be created per request, so this state belongs to the connection. */
interface Shared {
  readonly detector: OutageDetector;
  readonly lastReply: LastReply;
  readonly refusals: Refusals;
  /** The limits for which the current outage or overload has been logged. */
  readonly logged: Map<string, PrimitiveObject>;
}

const SHARED = new WeakMap<Keyspace, Shared>();

function sharedBy({ keyspace, clock }: CommitmentLayer): Shared {
  let shared = SHARED.get(keyspace);
  if (shared === undefined) {
    const lastReply = { at: -Infinity };
    shared = {
      detector: new OutageDetector(keyspace, clock, lastReply),
      lastReply,
      refusals: new Refusals(),
      logged: new Map(),
    };
    SHARED.set(keyspace, shared);
  }
  return shared;
}

/** Admits or refuses `step`. Throws only errors that are not an outage. */
export async function decideCall(
  on: PrimitiveObject,
  onOutage: LimitOptions["onOutage"],
  step: TakeStep,
  { signal, timeoutMs = TIMEOUT_MS }: CallOptions = {},
  waiter?: Waiter,
): Promise<Decision> {
  const { keyspace, clock } = on.layer;
  const { detector: shared, lastReply, refusals, logged } = sharedBy(on.layer);
  // Edge runtimes stop a request's timers when it ends, so calls there cannot share a detector.
  const detector =
    keyspace.spansRequests === true ? new OutageDetector(keyspace, clock, lastReply) : shared;
  let isFinal = false;
  const onLate = waiter && ((late: Reply): void => (isFinal ? undefined : waiter.refund(late)));
  const outcome = await detector.send(on, step, timeoutMs, signal, onLate);
  if (outcome.is === "reply") {
    refusals.record(on.layer, step, outcome.reply);
    // A full store still replies with refusals, so only an admission shows that it has recovered.
    if (outcome.reply.ok && logged.size > 0) {
      for (const [event, each] of logged)
        if (event.startsWith("outage")) warn(each, "the backend is back", "calls count again");
      logged.clear();
    }
    return [outcome.reply, false];
  }
  const event = `${outcome.is} ${on.name}`;
  if (!logged.has(event) && logged.size < LOGGED_MAX) {
    logged.set(event, on);
    if (outcome.is === "overload")
      warn(on, "a call was refused", "this process or another one delayed it for too long");
    else warn(on, `the backend is unavailable, so onOutage "${onOutage}" applies`, outcome.cause);
  }
  const refusal = refusals.find(on.layer, step);
  if (refusal !== undefined && (refusal.blockedMs > 0 || refusal.delayMs > step.waitMs))
    return [refusal, false];
  // A refund in the step belongs to the backend's count, and not to the local one.
  const local = { ...step, back: undefined, afterMs: refusal?.delayMs };
  const mayAdmit = outcome.is === "outage" && waiter?.hasSlot !== true;
  const own = decideLocally(on.layer, mayAdmit ? onOutage : "closed", local);
  isFinal = own.ok && own.delayMs <= ASK_AGAIN_MS;
  return [own, true];
}

/** Forgets that `keys` were refused. Call this after freeing their capacity. */
export function forgetRefusals(
  { layer }: PrimitiveObject,
  keys: readonly string[],
  after: "refund" | "reset",
): void {
  sharedBy(layer).refusals.forget(layer, keys, after);
}
