/**
 * The double barrier: parties begin together and end together. `enter` waits until all parties have
 * arrived, and `leave` waits until all have left. Each such round is called a generation.
 *
 * Guarantee: the backend's consistency level applies. A waiting or entered party is removed when
 * its session ends. Generations can overlap: a party that arrives while others are inside joins the
 * next generation.
 *
 * Source: the ZooKeeper double barrier recipe.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions, ProcedureResult } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { waitForKey } from "../../kit/object/follow.ts";
import { interruptionError, retryWhileWaiting } from "../../kit/object/retry-waiting.ts";
import type { Name } from "../../kit/values/name.ts";
import { attachObjectName, type Kind } from "../../kit/object/object.ts";
import {
  explainBarrier,
  arriveAndWait,
  barrierObject,
  watchBarrier,
  type BarrierOptions,
  type BarrierObject,
  type BarrierChange,
  type BarrierExplanation,
  type Arrival,
  type BarrierRefused,
} from "../barrier/arrival.ts";
import { leaveGeneration, type LeaveReply } from "../barrier/procedures.ts";
import type { QueueingOptions } from "../../kit/holds/sessions.ts";
import { retryRelease } from "../../kit/holds/retry-release.ts";

export const DOUBLE_BARRIER: Kind = {
  name: "double-barrier",
  requires: { consistency: "linearizable" },
};

export type AllLeft =
  | { readonly ok: true }
  | {
      readonly ok: false;
      readonly reason: "timeout";
      readonly why: string;
      /** The number of parties still inside. The caller has left. */
      readonly inside: number;
    };

/**
 * A party's place inside the barrier. Disposing of this object leaves the barrier without waiting
 * for the other parties.
 */
export interface BarrierEntry extends AsyncDisposable {
  readonly ok: true;
  readonly generation: number;
  /** Aborts when the session is lost. The other parties may then continue without this party. */
  readonly signal: AbortSignal;
  /**
   * Leaves and waits at most `waitMs` (default: no limit) for the other parties to leave. Throws
   * ABORTED (definite) if `signal` aborts first.
   */
  leave(options?: Omit<QueueingOptions, "timeoutMs">): Promise<AllLeft>;
}

export interface DoubleBarrierHandle {
  readonly name: string;
  /**
   * Arrives and waits at most `waitMs` (default: no limit) for the other parties. Throws ABORTED
   * if `signal` aborts first. An error is indefinite if the party may have been counted.
   */
  enter(options?: QueueingOptions): Promise<BarrierEntry | BarrierRefused>;
  /** Yields the current state, then each arrival, departure and completed round. */
  watch(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<BarrierChange, void>;
  /** Returns the parties that have arrived or are inside. Cost: one round trip. */
  explain(options?: CallOptions): Promise<BarrierExplanation>;
}

/**
 * Returns a handle for the double barrier `name`, without I/O. Throws INVALID if the name is empty
 * or `parties` is out of range.
 */
export function doubleBarrier(
  on: OnCommitment,
  name: Name,
  options: BarrierOptions,
): DoubleBarrierHandle {
  const object = barrierObject(on, DOUBLE_BARRIER, name, options);
  return {
    name: object.name,
    enter: async (given) => {
      const arrival = await arriveAndWait(object, given);
      return arrival.ok ? createEntry(object, arrival) : arrival;
    },
    watch: (given) => watchBarrier(object, given),
    explain: (given) => explainBarrier(object, given),
  };
}

function createEntry(on: BarrierObject, arrival: Arrival): BarrierEntry {
  const { session, generation } = arrival;
  let done: (() => void) | undefined = on.layer.keepProcessAlive();
  const endWork = session.retain();
  const left = (): void => {
    endWork();
    done?.();
    done = undefined;
  };
  return {
    ok: true,
    generation,
    get signal() {
      return session.signal;
    },
    leave: async (given = {}) => {
      requireKnownOptions(on.object, given, { waitMs: true, signal: true });
      return await leave(on, arrival, given).finally(left);
    },
    [Symbol.asyncDispose]: () => leaveWithoutWaiting(on, arrival).finally(left),
  };
}

/** Leaves the barrier. The request is retried until the backend confirms it or the session ends. */
async function leaveWithoutWaiting(on: BarrierObject, arrival: Arrival): Promise<void> {
  await retryRelease(on.layer, arrival.session, () => sendLeave(on, arrival));
}

function sendLeave(
  { layer, prefix }: BarrierObject,
  { generation, id, session }: Arrival,
): Promise<ProcedureResult<LeaveReply>> {
  const args = { prefix, id, generation };
  const options = { prefix: layer.prefix, timeoutMs: session.ttlMs };
  return layer.keyspace.run(leaveGeneration, args, options);
}

async function leave(
  on: BarrierObject,
  arrival: Arrival,
  { waitMs = Infinity, signal }: Omit<QueueingOptions, "timeoutMs">,
): Promise<AllLeft> {
  const { layer } = on;
  const time = new CallTime(layer.clock, { waitMs }, Infinity);
  try {
    for (;;) {
      const { result, revision } = await retryWhileWaiting(on, time, signal, () =>
        sendLeave(on, arrival),
      );
      const { inside, oldest } = result;
      if (oldest === undefined) return { ok: true };
      if (signal?.aborted === true || layer.closing.aborted) throw interruptionError(on, signal);
      const leftMs = time.waitMs;
      if (leftMs <= 0)
        return { ok: false, reason: "timeout", why: `${inside} still inside`, inside };
      const waiting = { waitMs: leftMs, signal };
      await waitForKey(
        on,
        oldest as Bytes,
        waiting,
        (kv) => kv === undefined || undefined,
        revision,
      );
    }
  } catch (error) {
    void leaveWithoutWaiting(on, arrival);
    throw attachObjectName(on, error);
  }
}
