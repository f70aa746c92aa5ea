/**
 * The double barrier: parties begin together and end together. `enter` waits until all have come, the membership's
 * `leave` until all have left.
 *
 * Guarantee: as the backend's consistency. A party whose session ends counts as gone, before and after. Generations may
 * overlap: who comes while others are inside gathers for the next one.
 * Source: the double barrier recipe of ZooKeeper.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions, ProcedureResult } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { until, whyStopped } from "../../kit/follow.ts";
import type { Name } from "../../kit/name.ts";
import { about, type Kind } from "../../kit/object.ts";
import type {
  BarrierOptions,
  Meeting,
  MeetingChange,
  MeetingExplanation,
  Met,
  BarrierRefused,
} from "../barrier/arrival.ts";
import { explainMeeting, meet, meeting, meetingChanges } from "../barrier/arrival.ts";
import type { Inside } from "../barrier/procedures.ts";
import { leaveMeeting } from "../barrier/procedures.ts";
import type { QueueingOptions } from "../../kit/sessions.ts";
import { retryRelease } from "../../kit/retry-release.ts";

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
      /** How many are still inside; this one is not. */
      readonly inside: number;
    };

/** Being inside, together with the others of a generation. Disposal leaves without waiting for them. */
export interface BarrierEntry extends AsyncDisposable {
  readonly ok: true;
  readonly generation: number;
  /** Aborts when the session is lost: the others may take this party for gone. */
  readonly signal: AbortSignal;
  /** Leaves and waits for the others, at most `waitMs` (default: for ever). Aborting rejects with ABORTED (definite). */
  leave(options?: Omit<QueueingOptions, "timeoutMs">): Promise<AllLeft>;
}

export interface DoubleBarrierHandle {
  readonly name: string;
  /** Comes and waits for the others, at most `waitMs` (default: for ever). Aborting rejects with ABORTED (definite). */
  enter(options?: QueueingOptions): Promise<BarrierEntry | BarrierRefused>;
  /** The present state, then who comes and goes, and each completed generation. */
  watch(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<MeetingChange, void>;
  explain(options?: CallOptions): Promise<MeetingExplanation>;
}

/** The double barrier called `name`. No I/O. Throws INVALID for an empty name or parties out of range. */
export function doubleBarrier(
  on: OnCommitment,
  name: Name,
  options: BarrierOptions,
): DoubleBarrierHandle {
  const it = meeting(on, DOUBLE_BARRIER, name, options);
  return {
    name: it.name,
    enter: async (given) => {
      const met = await meet(it, given);
      return met.ok ? membership(it, met) : met;
    },
    watch: (given) => meetingChanges(it, given),
    explain: (given) => explainMeeting(it, given),
  };
}

function membership(on: Meeting, met: Met): BarrierEntry {
  const { session, generation } = met;
  let done: (() => void) | undefined = on.layer.busy();
  const left = (): void => {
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
      return await leave(on, met, given).finally(left);
    },
    [Symbol.asyncDispose]: () => depart(on, met).finally(left),
  };
}

/** One step out; told until the backend knows. */
async function depart(on: Meeting, met: Met): Promise<void> {
  await retryRelease(on.layer, met.session, () => goneFrom(on, met));
}

function goneFrom(
  { layer, prefix }: Meeting,
  { generation, id, session }: Met,
): Promise<ProcedureResult<Inside>> {
  const args = { prefix, id, generation };
  const how = { prefix: layer.prefix, timeoutMs: session.ttlMs };
  return layer.keyspace.run(leaveMeeting, args, how);
}

async function leave(
  on: Meeting,
  met: Met,
  { waitMs = Infinity, signal }: Omit<QueueingOptions, "timeoutMs">,
): Promise<AllLeft> {
  const { layer } = on;
  const endsAt = layer.clock.monotonicMs() + waitMs;
  try {
    for (;;) {
      const { result, revision } = await goneFrom(on, met);
      const { inside, oldest } = result;
      if (oldest === undefined) return { ok: true };
      if (signal?.aborted === true || layer.closing.aborted) throw whyStopped(on, signal);
      const leftMs = endsAt - layer.clock.monotonicMs();
      if (leftMs <= 0)
        return { ok: false, reason: "timeout", why: `${inside} still inside`, inside };
      const waiting = { waitMs: leftMs, signal };
      await until(on, oldest as Bytes, waiting, (kv) => kv === undefined || undefined, revision);
    }
  } catch (error) {
    void depart(on, met);
    throw about(on, error);
  }
}
