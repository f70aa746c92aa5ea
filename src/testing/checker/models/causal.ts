/**
 * Checks causal consistency (CC), and read-your-writes. Both need reads and writes of unique values,
 * so that each read names the write that it saw. Neither then needs a search.
 *
 * An operation is a *cause* of the later ones of its process, a write is a cause of its reads, and
 * causes are transitive. CC holds if no operation is its own cause, and no read returns a value that
 * a write among its causes has replaced. A write replaces the initial value and its own causes.
 *
 * Invariants:
 * - I1 Both checks are exact. The CC check looks for the four bad patterns: ThinAirRead, CyclicCO,
 *   WriteCOInitRead and WriteCORead.
 * - I2 Causal memory (CM) and causal convergence (CCv) both imply CC, so a violation breaks all three.
 * - I3 CC implies read-your-writes.
 *
 * Source: Bouajjani, Enea, Guerraoui and Hamza, "On Verifying Causal Consistency" (POPL 2017); Terry
 * et al., "Session Guarantees for Weakly Consistent Replicated Data" (1994).
 */
import { must } from "../../../base/assert.ts";
import type { Operation } from "../history/history.ts";
import { formatOperation } from "../verdict.ts";
import {
  addTo,
  type Decision,
  formatPair,
  isAnswered,
  pairOf,
  type Step,
  stepsOf,
} from "./steps.ts";

/** A read or a write. */
interface Access {
  readonly operation: Operation;
  readonly step: Step;
  /** The last answered access of the same process. */
  readonly previous: Access | undefined;
  /** For a read: the write of its value. */
  source?: Access | undefined;
}

function accessesOf(operations: readonly Operation[]): readonly Access[] {
  const [last, writes] = [new Map<string, Access>(), new Map<string, Access>()];
  const all = operations.map((operation) => {
    const step = must(stepsOf(operation)[0], "an access has one step");
    const access: Access = { operation, step, previous: last.get(operation.process) };
    if (isAnswered(operation)) last.set(operation.process, access);
    if (step.kind === "write") writes.set(pairOf(step), access);
    return access;
  });
  for (const each of all)
    if (each.step.kind === "read") each.source = writes.get(pairOf(each.step));
  return all;
}

function violation({ operation, step }: Access, problem: string, steps: number): Decision {
  const what = `${formatOperation(operation)} returned ${formatPair(step)}, ${problem}`;
  return { result: "invalid", steps, what, culprit: operation };
}

function isFromNowhere({ step, source }: Access): boolean {
  return step.kind === "read" && step.value !== null && source === undefined;
}

/**
 * After a process writes a key, it must read that write or a write that may have taken effect
 * later. That is any write of another process, or its own write with an unknown outcome.
 */
export function checkReadYourWrites(operations: readonly Operation[]): Decision {
  const steps = operations.length;
  const written = new Map<string, Access>();
  for (const access of accessesOf(operations)) {
    const { operation, step, source } = access;
    const slot = pairOf({ key: step.key, value: operation.process });
    if (step.kind === "write") {
      if (isAnswered(operation)) written.set(slot, access);
      continue;
    }
    if (isFromNowhere(access)) return violation(access, "which nobody wrote", steps);
    const isOwn = source?.operation.process === operation.process;
    if (isOwn && source.operation.invoked > operation.invoked)
      return violation(access, "before its process wrote that", steps);
    const own = written.get(slot);
    const isOlder = source === undefined || (isOwn && isAnswered(source.operation));
    if (own !== undefined && own !== source && isOlder)
      return violation(access, `after its process had written ${formatPair(own.step)}`, steps);
  }
  return { result: "valid", steps };
}

/** An access with its vector clock. A lane is a process, or one write with an unknown outcome. */
interface Stamped {
  readonly access: Access;
  readonly lane: number;
  /** For each lane, the number of accesses that are causes of this access, counting itself. */
  readonly clock: Int32Array;
}

/** Costs one step for each pair of an operation and a lane. */
export function checkCausal(operations: readonly Operation[], stepsMax: number): Decision {
  const every = accessesOf(operations);
  const fromNowhere = every.find(isFromNowhere);
  if (fromNowhere !== undefined) return violation(fromNowhere, "which nobody wrote", every.length);
  const seen = new Set(every.map(({ source }) => source));
  const all = every.filter((each) => isAnswered(each.operation) || seen.has(each));
  const lanes = new Map([...new Set(all.map(laneOf))].map((lane, at) => [lane, at]));
  const steps = all.length * lanes.size;
  if (steps > stepsMax) return { result: "unknown", steps: all.length };
  const stamps = new Map<Access | undefined, Stamped>();
  /** For each key and lane, the writes in their order. */
  const writes = new Map<string, Map<number, Stamped[]>>();
  for (const access of inCausalOrder(all)) {
    const [previous, source] = [stamps.get(access.previous), stamps.get(access.source)];
    const lane = must(lanes.get(laneOf(access)), "every lane has a number");
    const clock = new Int32Array(lanes.size).map((_, at) =>
      Math.max(previous?.clock[at] ?? 0, source?.clock[at] ?? 0),
    );
    clock[lane] = (clock[lane] ?? 0) + 1;
    const stamped = { access, lane, clock };
    stamps.set(access, stamped);
    const ofKey = writes.get(access.step.key) ?? new Map<number, Stamped[]>();
    writes.set(access.step.key, ofKey);
    if (access.step.kind === "write") addTo(ofKey, lane, stamped);
    else
      for (const ofLane of ofKey.values()) {
        const last = lastCause(ofLane, stamped);
        if (last === undefined || last === source || (source && !isCause(source, last))) continue;
        const by = formatOperation(last.access.operation);
        return violation(access, `although it depends on ${by}, which replaced that value`, steps);
      }
  }
  const blocked = all.find((each) => !stamps.has(each));
  if (blocked === undefined) return { result: "valid", steps };
  return violation(blocked, "but the causes of that write form a cycle", steps);
}

function laneOf({ operation }: Access): string | number {
  return isAnswered(operation) ? operation.process : operation.id;
}

function isCause({ lane, clock }: Stamped, of: Stamped): boolean {
  return (of.clock[lane] ?? 0) >= (clock[lane] ?? 0);
}

/** Returns the last write of a lane that is a cause of `read`. */
function lastCause(writes: readonly Stamped[], read: Stamped): Stamped | undefined {
  let [low, high] = [0, writes.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isCause(must(writes[middle], "the index is in range"), read)) low = middle + 1;
    else high = middle;
  }
  return writes[low - 1];
}

/** Returns each access after its causes. Omits accesses that are in a cycle or depend on one. */
function inCausalOrder(all: readonly Access[]): readonly Access[] {
  const [effects, waiting] = [new Map<Access, Access[]>(), new Map<Access, number>()];
  for (const access of all) {
    const causes = [access.previous, access.source].filter((each) => each !== undefined);
    for (const cause of causes) addTo(effects, cause, access);
    waiting.set(access, causes.length);
  }
  const order = all.filter((each) => waiting.get(each) === 0);
  // The loop also visits the accesses that it adds.
  for (const access of order)
    for (const effect of effects.get(access) ?? []) {
      const left = (waiting.get(effect) ?? 0) - 1;
      waiting.set(effect, left);
      if (left === 0) order.push(effect);
    }
  return order;
}
