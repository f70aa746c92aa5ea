/**
 * Explains all objects with a given name: their holders, waiters and stored state. It writes
 * nothing. A claim made with `q.locks` appears under the lock of each name.
 */
import { must } from "../base/assert.ts";
import { fail } from "../base/errors.ts";
import { requireCallOptions } from "../contract/call-options.ts";
import type { CallOptions } from "../contract/keyspace.ts";
import type { OnCommitment } from "../contract/layer.ts";
import type { CounterExplanation } from "./aggregation/counter/counter.ts";
import type { LimitExplanation } from "./aggregation/limit/limit.ts";
import type { ConfigExplanation } from "./agreement/config/document.ts";
import type { SagaExplanation } from "./agreement/saga/explanation.ts";
import type { TwoPhaseExplanation } from "./agreement/two-phase/in-doubt.ts";
import type { QueueExplanation } from "./assignment/queue/explain.ts";
import type { ScheduleExplanation } from "./assignment/schedule/explanation.ts";
import { descriptors } from "./descriptors.ts";
import type { Descriptor } from "./kit/descriptor.ts";
import type { Name } from "./kit/name.ts";
import { prefixEnd } from "./kit/name.ts";
import { objectOf } from "./kit/object.ts";
import type { BarrierExplanation } from "./selection/barrier/arrival.ts";
import type { Explanation } from "./selection/contention/explain.ts";
import type { DispatchExplanation } from "./selection/dispatch/dispatch.ts";
import type { GuardExplanation } from "./selection/guard/stored-guard.ts";
import type { InventorySummary } from "./selection/inventory/handle.ts";
import type { LatchExplanation } from "./selection/latch/latch.ts";
import type { WaitingRoomExplanation } from "./selection/waiting-room/waiting-room.ts";
import type { OnceExplanation } from "./suppression/once/once.ts";

type Named<N extends string, E> = E & { readonly primitive: N; readonly name: string };

/** The result of `explain()` on an object's handle, plus the object's primitive and name. */
export type Explained =
  | Named<"lock" | "rwlock" | "semaphore" | "election", Explanation>
  | Named<"guard", GuardExplanation>
  | Named<"inventory", InventorySummary>
  | Named<"latch", LatchExplanation>
  | Named<"barrier" | "double-barrier", BarrierExplanation>
  | Named<"waiting-room", WaitingRoomExplanation>
  | Named<"dispatch", DispatchExplanation>
  | Named<"saga", SagaExplanation>
  | Named<"two-phase", TwoPhaseExplanation>
  | Named<"queue" | "outbox", QueueExplanation<"queue" | "outbox">>
  | Named<"schedule", ScheduleExplanation>
  | Named<"limit", LimitExplanation>
  | Named<"counter", CounterExplanation>
  | Named<"config", ConfigExplanation>
  | Named<"once", OnceExplanation>;

export type Primitive = Explained["primitive"];

/** The primitives that `explain` inspects, in the order of its results. */
export const EXPLAINABLE: readonly Descriptor[] = descriptors.filter(
  ({ inspectOptions }) => inspectOptions !== undefined,
);

export const PRIMITIVES: readonly Primitive[] = EXPLAINABLE.map(({ name }) => name as Primitive);

export interface ExplainOptions extends CallOptions {
  /** Restricts the result to this primitive. */
  readonly primitive?: Primitive | undefined;
}

/**
 * Explains the objects called `name`. Throws INVALID for an invalid name or an unknown primitive.
 *
 * Cost: one round trip per primitive, and one per object found.
 */
export async function explain(
  on: OnCommitment,
  name: Name,
  options: ExplainOptions = {},
): Promise<readonly Explained[]> {
  requireCallOptions(`explain ${String(name)}`, options, { primitive: true });
  const { primitive, ...call } = options;
  const wanted = EXPLAINABLE.filter((each) => primitive === undefined || each.name === primitive);
  if (wanted.length === 0)
    throw fail("INVALID", {
      object: `explain ${String(name)}`,
      what: `there is no primitive ${String(primitive)}`,
      remedy: `Use ${PRIMITIVES.join(", ")}, or omit it to explain all primitives.`,
    });
  const found = await Promise.all(wanted.map((each) => explainOne(on, each, name, call)));
  return found.filter((each) => each !== undefined);
}

/** Reports whether anything is stored for an object. */
export async function exists(
  on: OnCommitment,
  primitive: Primitive,
  name: Name,
  options: CallOptions,
): Promise<boolean> {
  const descriptor = must(
    EXPLAINABLE.find((each) => each.name === primitive),
    "every primitive has a descriptor",
  );
  const object = objectOf(on, descriptor, name);
  return (
    (await descriptor.exists?.(on, name, options)) ??
    (await object.count(object.prefix, prefixEnd(object.prefix), options)) > 0
  );
}

interface Explainable {
  explain(options: CallOptions): Promise<object>;
}

/** Explains one object. Returns undefined if the object does not exist. */
async function explainOne(
  on: OnCommitment,
  descriptor: Descriptor,
  name: Name,
  options: CallOptions,
): Promise<Explained | undefined> {
  const object = objectOf(on, descriptor, name);
  if (!(await exists(on, descriptor.name as Primitive, name, options))) return undefined;
  const handle = descriptor.handle(
    on,
    name as never,
    descriptor.inspectOptions as never,
  ) as Explainable;
  const found = await handle.explain(options);
  return { ...found, primitive: descriptor.name, name: object.name } as Explained;
}
