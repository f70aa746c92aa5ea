/**
 * Combines the joins that a connection makes in one tick into one procedure call, and its
 * departures into another. A batch never waits for an earlier one, so a slow request delays no
 * later release. If the connection has no lock request in flight, it sends the next one at once.
 *
 * Invariants:
 * - I1 The requests for one lock are first sent in their order, and never in the same batch. The
 *   backend may let an urgent one pass.
 * - I2 A request is sent again alone only if its batch certainly has not applied it.
 * - I3 The joins of a batch have one session. So a lost session fails no other call.
 */
import { must } from "../../../base/assert.ts";
import { QuorateError } from "../../../base/errors.ts";
import { type Keyspace, type RunOptions, SPARE } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import { RECALL } from "../../../contract/recall.ts";
import { shouldSplit } from "../../kit/batch.ts";
import { type Batch, Batcher, type Call } from "../../kit/batcher.ts";
import { attachObjectName } from "../../kit/object.ts";
import type { Queues } from "./lock-object.ts";
import { LOCKS_MAX, type ManyLocks, type Step } from "./procedures.ts";

interface Request {
  readonly on: Queues;
  readonly many: ManyLocks<Step, unknown>;
  readonly args: Step;
  readonly options: RunOptions;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

interface Traffic {
  /** The requests of this tick, by the prefix of their lock with its namespace. */
  readonly gathered: Map<string, Request>;
  readonly batches: Set<Promise<unknown>>;
  inFlight: number;
}

const TRAFFIC = new WeakMap<Keyspace, Traffic>();

function trafficOf({ keyspace }: CommitmentLayer): Traffic {
  let traffic = TRAFFIC.get(keyspace);
  if (traffic === undefined)
    TRAFFIC.set(keyspace, (traffic = { gathered: new Map(), batches: new Set(), inFlight: 0 }));
  return traffic;
}

/** Runs `many.single`. Calls to that procedure for other locks in this tick share one batch. */
export function runBatched<A extends Step, R>(
  on: Queues,
  many: ManyLocks<A, R>,
  args: A,
  options: RunOptions,
): Promise<R> {
  const { keyspace, prefix } = on.layer;
  const { gathered, inFlight } = trafficOf(on.layer);
  const isLone = inFlight + gathered.size === 0;
  if (isLone || keyspace.batchesCalls === true || keyspace.spansRequests === true)
    return runInOrder(on, many.single, args, options);
  const lock = prefix + on.prefix;
  if (gathered.has(lock) || gathered.size === LOCKS_MAX) sendGathered(gathered);
  if (gathered.size === 0) void Promise.resolve(gathered).then(sendGathered);
  return new Promise((resolve, rejectAsIs) => {
    const reject = (error: unknown): void => rejectAsIs(attachObjectName(on, error));
    gathered.set(lock, { on, many, args, options, resolve: resolve as Request["resolve"], reject });
  });
}

/** Runs a procedure in a call of its own, after the requests that were made before it (I1). */
export function runInOrder<A, R>(
  on: Queues,
  procedure: Procedure<A, R>,
  args: A,
  { signal, timeoutMs, priority, isUrgent, [SPARE]: spare, [RECALL]: recallable }: RunOptions = {},
): Promise<R> {
  const [keyspace, { prefix }] = [spare ?? on.layer.keyspace, on.layer];
  const traffic = trafficOf(on.layer);
  sendGathered(traffic.gathered);
  const options = { signal, timeoutMs, prefix, priority, isUrgent, [RECALL]: recallable };
  const reply = keyspace.run(procedure, args, options);
  traffic.inFlight++;
  return reply.then(
    ({ result }) => {
      traffic.inFlight--;
      return result;
    },
    (error: unknown) => {
      traffic.inFlight--;
      throw attachObjectName(on, error);
    },
  );
}

/**
 * Runs `undo` now, and again once the batches in flight have settled. A batch continues for its
 * other callers, so it can apply a join after the caller of that join has given up.
 */
export async function undoAroundBatches(on: Queues, undo: () => Promise<unknown>): Promise<void> {
  const batches = [...trafficOf(on.layer).batches];
  await undo();
  if (batches.length === 0) return;
  await Promise.allSettled(batches);
  await undo();
}

function sendGathered(gathered: Traffic["gathered"]): void {
  if (gathered.size === 0) return;
  const groups: [Request, ...Request[]][] = [];
  for (const each of gathered.values()) {
    const group = groups.find(
      ([{ on, many, args }]) =>
        many === each.many &&
        args.lease === each.args.lease &&
        on.layer.prefix === each.on.layer.prefix,
    );
    if (group === undefined) groups.push([each]);
    else group.push(each);
  }
  // Clear first, because each send calls this function again.
  gathered.clear();
  for (const group of groups) {
    const [{ on, many, args, options, resolve, reject }] = group;
    try {
      if (group.length > 1) new LockBatch(on.layer, many.name).send(group);
      else runInOrder(on, many.single, args, options).then(resolve, reject);
    } catch (error) {
      reject(error);
    }
  }
}

/** Sends one batch. Each of its calls keeps its own timeout and signal. */
class LockBatch extends Batcher<Request, unknown> {
  send(requests: readonly Request[]): void {
    for (const each of requests)
      this.add(each, each.options).result.then(each.resolve, each.reject);
    this.sendNow();
  }

  protected override onBusy(): () => void {
    return () => {};
  }

  /** A later request for the same lock may be waiting, and must not pass (I1). */
  protected override mayRebuild({ isUnordered }: Batch<Request, unknown>): boolean {
    return isUnordered === true;
  }

  protected override async sendNext(waiting: readonly Call<Request, unknown>[]): Promise<void> {
    const batch = this.take(waiting.length);
    const { on, many, args } = must(batch.calls[0], "a call in each batch").item;
    const all = { lease: args.lease, steps: batch.calls.map(({ item }) => item.args) };
    const { batches } = trafficOf(this.layer);
    const reply = runInOrder(on, many, all, this.optionsOf(batch));
    batches.add(reply);
    const outcomes = await reply
      .catch((error: unknown) => (mayConcernOneLock(error) ? [] : Promise.reject(error)))
      .finally(() => batches.delete(reply));
    for (const [at, call] of batch.calls.entries()) {
      const outcome = outcomes[at] ?? { result: null };
      if ("failure" in outcome) call.reject(new QuorateError(outcome.failure));
      else if (outcome.result !== null) call.resolve(outcome.result);
      else if (!call.isSettled) {
        const timeoutMs = Math.max(1, call.deadline - this.layer.clock.monotonicMs());
        call.resolve(
          runInOrder(on, many.single, call.item.args, { ...call.item.options, timeoutMs }),
        );
      }
    }
  }
}

/** Reports whether a batch had no effect, and some of its requests may succeed alone (I2). */
function mayConcernOneLock(error: unknown): boolean {
  if (!QuorateError.is(error) || error.outcome !== "definite") return false;
  return shouldSplit(error) || error.code === "PERMISSION_DENIED" || error.code === "QUOTA";
}
