/**
 * The semaphore: owners together hold at most a fixed number of permits, in order of arrival: a strict prefix of the
 * queue owns, so a heavy claim is never overtaken for ever by light ones.
 *
 * Cost beside that of a lock: a release wakes every waiter, because any owner may free what the first one lacks.
 */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Name } from "../../kit/name.ts";
import type { Kind } from "../../kit/object.ts";
import { Held } from "../../kit/session-hold.ts";
import { acquirable } from "../contention/acquire.ts";
import type { Acquirable } from "../contention/api.ts";
import { explain, type Explanation } from "../contention/explain.ts";
import { lockObject } from "../contention/lock-object.ts";
import { SingleTicket } from "../contention/ticket.ts";
import { type LockEvent, watch } from "../contention/watch.ts";

export const SEMAPHORE: Kind = {
  name: "semaphore",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface SemaphoreOptions {
  /**
   * How many permits there are. The number of the latest call applies, to everybody: a new release simply brings its own. A lower one
   * takes from nobody; a higher one serves who waits. Cost of a call that changes it while others contend: two more round trips.
   */
  readonly permits: number;
  /** Shown to whoever waits. */
  readonly label?: string | undefined;
}

/** How many permits are taken; default 1. */
export interface Weighted {
  readonly weight?: number | undefined;
}

/** A claim of more permits than there are is INVALID. */
export interface SemaphoreHandle extends Acquirable<Held, Weighted> {
  readonly name: string;
  /** Follows who joins and leaves. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<LockEvent, void>;
  /** Who holds, who waits and why. */
  explain(options?: CallOptions): Promise<Explanation>;
}

/**
 * The semaphore called `name`. No I/O. Throws INVALID for a name that cannot be or permits that are no positive integer,
 * GUARANTEE for a backend that is too weak.
 */
export function semaphore(
  on: OnCommitment,
  name: Name,
  options: SemaphoreOptions,
): SemaphoreHandle {
  requireKnownOptions("semaphore", options, { permits: true, label: true });
  const { permits, label } = options;
  const object = lockObject(on, SEMAPHORE, name, { kind: "permits", permits });
  object.requireCount("permits", permits);
  return {
    name: object.name,
    ...acquirable<Held, Weighted>({
      on: object,
      claimOptions: { weight: true },
      parseClaim: ({ weight = 1 } = {}) => {
        if (Number.isSafeInteger(weight) && weight >= 1 && weight <= permits)
          return { label, weight };
        throw object.invalid(`weight is ${weight}`, `Give a whole number from 1 to ${permits}.`);
      },
      newTicket: (attempt) => new SingleTicket(object, attempt),
      newHold: (acquired) => new Held(acquired),
    }),
    watch: (given) => watch(object, given),
    explain: (given) => explain(object, given),
  };
}
