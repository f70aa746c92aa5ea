/** What the guide and the specification promise about the calls of the locks' swarm. */
import type { Held, Leadership, LockExplanation, LockLease } from "../../../../src/sdk/index.ts";
import type { Process, World } from "../../swarm/world.ts";
import type { Ask, ObjectName } from "./swarm-program.ts";

export interface Call extends Omit<Ask, "process"> {
  /** The label of its handle, by which `explain` names it. */
  readonly label: string;
  readonly process: Process;
  readonly weight: number;
  readonly permits: number;
  readonly askedAt: number;
  /** The call whose hold it names in `within`. */
  readonly parent: Call | undefined;
  /** The `signal` of the call. */
  readonly stop: AbortController;
  /** A lease loses the locks that a release names. */
  objects: readonly ObjectName[];
  state: "waits" | "holds" | "ended";
  /** The highest number of permits that may have been in force since the call began. */
  permitsMax: number;
  /** Ends the current hold. */
  finish?: (() => void) | undefined;
  hold?: Held | Leadership | undefined;
  lease?: LockLease | undefined;
  expiresAt?: number | undefined;
  value: string;
  /** Set once the operator has deleted the key of the current wait or hold. */
  isDeleted?: boolean | undefined;
  /** Set if the hold had ended when its work did. */
  wasLost?: boolean | undefined;
  /** Set once the call has handed over. */
  hasHandedOver?: boolean | undefined;
  /** When its process was killed or closed, plus the time that its session may outlast that. */
  goneAt?: number | undefined;
  wasKilled?: boolean | undefined;
  /** When its latest hold began. */
  heldAt?: number | undefined;
  why?: string | undefined;
}

/** "If the holder is killed, its lock is free within about 10 seconds." A lost session ends as late. */
export const RECOVERY_MS = 15_000;
export const LEASE_MS = 60_000;

/** Reports whether the backend may still have a key that the call's process has left behind. */
function mayLinger(world: World, call: Call): boolean {
  const { process, goneAt = 0, expiresAt = 0, method, holdMs = LEASE_MS } = call;
  // "A holder that dies keeps the lease until it expires." Its grant may have been in flight.
  // LEA-4: after `close()`, only a lease that the caller has got remains.
  const mayHaveLease =
    goneAt > 0 && method === "lease" && (call.wasKilled || call.lease !== undefined);
  const endsAt = mayHaveLease ? Math.max(expiresAt, goneAt + holdMs) : goneAt;
  return world.now() < Math.max(endsAt, process.pausedUntil + RECOVERY_MS);
}

/** Reports whether the call has every reason to believe that it holds. */
export function holds(world: World, call: Call, marginMs: number = world.slackMs): boolean {
  // "If you delete a holder's key, it loses the lock, and its `signal` does not tell it."
  if (call.state !== "holds" || call.isDeleted === true) return false;
  if (call.expiresAt !== undefined) return world.now() + marginMs < call.expiresAt;
  // "If the holder is paused or cut off for that long, it loses the lock"
  if (call.process.isKilled || world.now() < call.process.pausedUntil) return false;
  return (call.hold?.remainingMs() ?? 0) > 0;
}

export const usesPermits = ({ objects }: Call): boolean => objects[0] === "s";

type Party = Pick<Call, "weight"> & { readonly mode?: string | undefined };

function fit(object: ObjectName, parties: readonly Party[], permits: number): boolean {
  if (object === "s") return parties.reduce((sum, { weight }) => sum + weight, 0) <= permits;
  return parties.length <= 1 || parties.every(({ mode }) => mode === "read");
}

/** Checks a hold as it begins. `tokens` has the last token of each exclusive holder. */
export function checkGrant(
  world: World,
  calls: readonly Call[],
  call: Call,
  tokens: Map<ObjectName, number>,
): void {
  // No request follows, so the margin covers only the difference between the clocks.
  const isHeld = (each: Call): boolean => holds(world, each, Math.min(world.slackMs, 200));
  if (!isHeld(call)) return;
  const token = (call.hold ?? call.lease)?.token ?? 0;
  for (const object of call.objects) {
    const holders = calls.filter((each) => each.objects.includes(object) && isHeld(each));
    const labels = (): string => holders.map(({ label }) => label).join();
    world.check("exclusion", fit(object, holders, call.permitsMax), () => `${object}: ${labels()}`);
    world.check("tokens-grow", token > (tokens.get(object) ?? 0), () => call.label);
    if (object !== "s" && call.mode !== "read") tokens.set(object, token);
  }
}

/** Checks that an error has a documented cause. */
export function checkError(world: World, calls: readonly Call[], call: Call, error: unknown): void {
  const { process, parent, stop, timeoutMs = Infinity } = call;
  const isOver = world.now() + 1 >= call.askedAt + Math.min(call.waitMs ?? Infinity, timeoutMs);
  // A paused waiter: "If its time has run out by then, or it has lost a lock that it names in
  // `within`, it can throw `LOST`, `EXPIRED` or `TIMEOUT`."
  const canFail = isOver || (parent ?? call).hold !== undefined;
  const wasPaused = canFail && process.pausedUntil >= (parent ?? call).askedAt;
  // `lead` "campaigns again if leadership is lost."
  const isLost = call.method !== "lead" && (call.isDeleted === true || wasPaused);
  // "If the connection closes, its waiting calls throw `ABORTED`, `CLOSED` or `SHUTDOWN`."
  const isClosed = call.goneAt !== undefined;
  const causes: Record<string, () => boolean> = {
    ABORTED: () => stop.signal.aborted || isClosed,
    CLOSED: () => isClosed,
    SHUTDOWN: () => isClosed,
    TIMEOUT: () => wasPaused || world.now() + 1 >= call.askedAt + timeoutMs,
    LOST: () => isLost,
    EXPIRED: () => isLost,
    // "The call throws `CANCELLED` if one of them is released before it joins the queue."
    CANCELLED: () => parent?.hold?.remainingMs() === 0,
    // "If you lower `permits`, a waiter whose weight exceeds the new number gets `INVALID`."
    INVALID: () =>
      usesPermits(call) && calls.some((each) => usesPermits(each) && each.permits < call.weight),
    DEADLOCK: () => waitsForItself(calls, call),
  };
  const hasCause = causes[String((error as { code?: string }).code)]?.() === true;
  world.check("errors-have-causes", hasCause, () => `${call.label}: ${String(error)}`);
}

/** Reports whether declared waits lead from the objects of `call` to the hold in its `within`. */
function waitsForItself(calls: readonly Call[], { objects, parent }: Call): boolean {
  const reached = new Set(objects);
  for (const object of reached)
    for (const each of calls)
      if (each.parent?.objects.includes(object) === true)
        for (const next of each.objects) reached.add(next);
  return parent?.objects.some((object) => reached.has(object)) ?? false;
}

/** Returns the first way in which `explain` and the calls disagree. It may last for a moment. */
export function disagreement(
  world: World,
  all: readonly Call[],
  object: ObjectName,
  views: ReadonlyMap<ObjectName, LockExplanation>,
): string | undefined {
  const { holders, waiters, holding, waiting, permits = 1 } = views.get(object) as LockExplanation;
  // "`explain` lists the first 100 holders and the first 100 waiters."
  if (holders.length !== Math.min(holding, 100) || waiters.length !== Math.min(waiting, 100))
    return "a list is incomplete";
  const calls = all.filter(({ objects }) => objects.includes(object));
  const listed = [...holders, ...waiters];
  const front = listed.slice(0, holders.length + 1);
  const weighed = front.map(({ mode, weight = 1 }) => ({ mode, weight }));
  if (waiting > 0 && holding === holders.length && fit(object, weighed, permits))
    return "the first waiter fits";
  if (object === "e" && holders[0] !== undefined) {
    const leader = calls.find((each) => holds(world, each));
    if (leader !== undefined && leader.value !== holders[0].value)
      return `the leader's value is ${holders[0].value}, and not ${leader.value}`;
  }
  // A candidate with `etcdName` stores only its value, which begins with its label.
  const labels = listed.map(({ label, value }) => label ?? value?.split(" ")[0]);
  if (labels.includes(undefined)) return "a contender has no label";
  const stranger = labels.find((label) => !calls.some((each) => each.label === label));
  if (stranger !== undefined) return `${stranger} is listed`;
  for (const call of calls) {
    const at = labels.indexOf(call.label);
    const isHolder = at >= 0 && at < holders.length;
    if (holds(world, call) && !isHolder && holding === holders.length)
      return `${call.label} holds, but is no holder`;
    if (mayLinger(world, call)) continue;
    const hasEnded = call.state === "ended" || call.goneAt !== undefined;
    if (hasEnded && at >= 0) return `${call.label} has ended, but is listed`;
    if (hasEnded || call.state !== "waits") continue;
    // A call gets "several locks, all or none".
    const has = (each: ObjectName): boolean =>
      each === object ? isHolder : views.get(each)?.holders[0]?.label === call.label;
    if (call.objects.every(has)) return `${call.label} is a holder, but waits`;
    // MUL-7: a call that has yielded waits in only one of its queues.
    const lacksCall = (each: ObjectName): boolean => {
      const view = views.get(each);
      if (each === object) return at < 0 && listed.length === holding + waiting;
      if (view === undefined || world.now() < call.askedAt + 1_000) return true;
      return view.waiting <= 100 && !view.waiters.some(({ label }) => label === call.label);
    };
    if (call.objects.every(lacksCall)) return `${call.label} waits, unlisted`;
    const limitMs = Math.min(call.waitMs ?? Infinity, call.timeoutMs ?? Infinity);
    if (world.now() > call.askedAt + limitMs + 100 + world.slackMs) return `${call.label} is late`;
  }
  return undefined;
}
