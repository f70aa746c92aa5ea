/**
 * The client side of the barrier and the double barrier: arrive, then wait for the other parties.
 *
 * Invariants:
 * - I1 A party that stops waiting withdraws its arrival. If all parties have arrived by then, the
 *   party passes the barrier instead.
 * - I2 All waiters watch the same key, so the last arrival wakes them with one write.
 * - I3 An error is definite only if the party is known not to have been counted.
 * - I4 An arrival replaces those of the connection's failed calls, so a retry does not meet itself.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { OnCommitment, Session } from "../../../contract/layer.ts";
import type { Explanation } from "../../kit/methods/explanation.ts";
import { keepingAlive, readAndWatch, waitForKey } from "../../kit/object/follow.ts";
import { type Name, prefixEnd } from "../../kit/values/name.ts";
import {
  attachObjectName,
  runProcedure,
  objectOf,
  withObjectName,
  type Kind,
  type PrimitiveObject,
} from "../../kit/object/object.ts";
import { toSessionError } from "../../membership/session/session-error.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import type { CallOptions, ProcedureResult, WatchEvent } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { contenderKey, decodeRecord, describe } from "../contention/layout.ts";
import { retryAcrossSessions, type QueueingOptions } from "../../kit/holds/sessions.ts";
import { retryRelease, undoLateJoin } from "../../kit/holds/retry-release.ts";
import { asIndefinite, interruptionError } from "../../kit/object/retry-waiting.ts";
import {
  arrive,
  depart,
  leaveGeneration,
  wasCounted,
  barrierState,
  PARTIES_MAX,
  stateKey,
  survey,
  type ArriveReply,
  type DepartArgs,
  type DepartReply,
  type StoredArrival,
} from "./procedures.ts";

/**
 * A call that has timed out gets this much extra time for a final check of whether all parties have
 * arrived.
 */
const GRACE_MS = 250;

export interface BarrierOptions {
  /**
   * The number of parties, from 1 to 90. The first arrival stores it, and later arrivals use the
   * stored number.
   */
  readonly parties: number;
  /** Identifies this party in `explain`. */
  readonly label?: string | undefined;
}

/** Too few parties arrived within `waitMs`. */
export interface BarrierRefused {
  readonly ok: false;
  readonly reason: "timeout";
  /** One line for a log. */
  readonly why: string;
  /** The number of parties that had arrived, including the caller. */
  readonly arrived: number;
  readonly parties: number;
}

/** A participant in a barrier. */
export interface BarrierParty {
  readonly who: string;
  readonly service: string | undefined;
  readonly host: string | undefined;
  readonly pid: number | undefined;
  readonly label: string | undefined;
  readonly sinceMs: number | undefined;
}

/**
 * The state of a barrier. `waiters` are the parties that have arrived. For a double barrier,
 * `holders` are the parties that have entered, in any round, and have not left yet.
 */
export interface BarrierExplanation extends Explanation<
  "barrier" | "double-barrier",
  BarrierParty,
  BarrierParty
> {
  readonly parties: number;
  /** The number of the last round in which all parties arrived, or 0 if there is none. */
  readonly generation: number;
}

export interface BarrierChange {
  /** The first event is `current`. If changes were missed, another `current` replaces them. */
  readonly kind: "current" | "arrived" | "gone" | "complete";
  readonly revision: number;
  /** The number of the round in which all parties have just arrived. Set only for `complete`. */
  readonly generation: number | undefined;
  /** For `arrived` and `gone`: the name of the party. */
  readonly who: string | undefined;
  /** For `current`: the state of the barrier at `revision`. */
  readonly state?: BarrierExplanation | undefined;
}

export interface BarrierObject extends PrimitiveObject {
  readonly parties: number;
  readonly label: string | undefined;
  readonly stays: boolean;
}

/** A party's arrival in one generation (one round of the barrier). */
export interface Arrival {
  readonly ok: true;
  readonly generation: number;
  readonly id: string;
  readonly session: Session;
}

/** The latest arrivals that a connection has given up without a confirmed withdrawal (I4). */
class Abandoned {
  readonly arrivals: { readonly barrier: string; readonly id: string }[] = [];
}
const ABANDONED_MAX = 1_000;

function abandon({ layer, prefix }: BarrierObject, id: string): void {
  const { arrivals } = layer.state.of(Abandoned);
  arrivals.push({ barrier: layer.prefix + prefix, id });
  if (arrivals.length > ABANDONED_MAX) arrivals.shift();
}

function abandonedAt({ layer, prefix }: BarrierObject): string[] | undefined {
  const { arrivals } = layer.state.of(Abandoned);
  const own = arrivals.filter((each) => each.barrier === layer.prefix + prefix);
  return own.length > 0 ? own.slice(-PARTIES_MAX).map(({ id }) => id) : undefined;
}

export function barrierObject(
  on: OnCommitment,
  kind: Kind,
  name: Name,
  options: BarrierOptions,
): BarrierObject {
  requireKnownOptions(kind.name, options, { parties: true, label: true });
  const { parties, label } = options;
  const object = objectOf(on, kind, name);
  if (!Number.isSafeInteger(parties) || parties < 1 || parties > PARTIES_MAX)
    throw object.invalid(`parties is ${parties}`, `Give a whole number from 1 to ${PARTIES_MAX}.`);
  return Object.assign(object, { parties, label, stays: kind.name === "double-barrier" });
}

/**
 * Arrives and waits for the other parties. If the session is lost during the wait, arrives again
 * with a new session.
 */
export async function arriveAndWait(
  on: BarrierObject,
  options: QueueingOptions = {},
): Promise<Arrival | BarrierRefused> {
  requireCallOptions(on.object, options, { waitMs: true });
  const { signal } = options;
  const done = on.layer.keepProcessAlive();
  let last: Arrival | undefined;
  const attempt = async (
    session: Session,
    time: CallTime,
  ): Promise<Arrival | BarrierRefused | Error> => {
    if (last !== undefined) {
      // The lost session's lease may not have expired yet. Withdraw the arrival made in that
      // session, so that the party is not counted twice.
      const { generation, id } = last;
      const before = { prefix: on.prefix, id, generation };
      const withdrawn = withdrawArrival(on, before, time.requestTimeoutMs, signal);
      const { passed } = (await withObjectName(on, withdrawn)).result;
      if (passed !== false) return passed === true ? last : unprovenError(on.object);
      last = undefined;
    }
    const arrived = await sendArrival(on, session, signal, time);
    if (arrived instanceof Error) return arrived;
    const { result, revision } = arrived;
    last = { ok: true, generation: result.generation, id: arrived.id, session };
    return result.complete
      ? last
      : await waitForParties(on, last, { ...result, revision }, signal, time);
  };
  try {
    const time = new CallTime(on.layer.clock, options, Infinity);
    const arrival = await retryAcrossSessions(on, time, options.signal, attempt).catch(
      async (error: unknown) => {
        if (last === undefined) throw error;
        return await settleLast(on, last, error);
      },
    );
    if (arrival instanceof Error) throw arrival;
    return arrival;
  } finally {
    done();
  }
}

/** Ends a call that has failed while its arrival may still count (I3). */
async function settleLast(on: BarrierObject, last: Arrival, error: unknown): Promise<Arrival> {
  // In a live session, `withdrawLater` has the arrival already.
  const reply = last.session.signal.aborted
    ? await stopWaiting(on, last, GRACE_MS).catch(() => undefined)
    : undefined;
  if (reply?.passed === true) return last;
  if (reply === undefined) abandon(on, last.id);
  throw reply?.passed === false ? error : asIndefinite(error);
}

/**
 * Tells the backend that this party has arrived. Throws if the request certainly failed. If the
 * outcome is unknown, the error is returned rather than thrown. This prevents a retry of an arrival
 * that may already have been counted.
 */
async function sendArrival(
  on: BarrierObject,
  session: Session,
  signal: AbortSignal | undefined,
  time: CallTime,
): Promise<(ProcedureResult<ArriveReply> & { readonly id: string }) | Error> {
  const { layer, prefix, parties, stays } = on;
  const id = contenderKey("" as Bytes, session.lease, session.nextHold());
  const record = { layout: 1 as const, ...layer.identity, label: on.label };
  const replaces = abandonedAt(on);
  const args = { prefix, id, lease: session.lease.toString(), record, parties, stays, replaces };
  try {
    return {
      ...(await runProcedure(on, arrive, args, { signal, timeoutMs: time.requestTimeoutMs })),
      id,
    };
  } catch (error) {
    const known = attachObjectName(on, toSessionError(session, error));
    if (!QuorateError.is(error) || error.outcome === "definite") throw known;
    abandon(on, id);
    undoLateJoin(layer, session, () => undoArrival(on, id, session.ttlMs));
    return known as Error;
  }
}

/** Deletes the arrival `id`, whose round is unknown. Any number of rounds may have passed. */
async function undoArrival(on: BarrierObject, id: string, timeoutMs: number): Promise<void> {
  const { result } = await runProcedure(on, survey, { prefix: on.prefix }, { timeoutMs });
  const own = [...result.arrived, ...result.inside].find(({ key }) => key.endsWith(`/${id}`));
  if (own === undefined) return;
  const args = { prefix: on.prefix, id, generation: Number(own.key.split("/").at(-2)) };
  await runProcedure(on, leaveGeneration, args, { timeoutMs });
}

/** Returns an error that is final. Throws one that leaves open whether the arrival counts. */
async function waitForParties(
  on: BarrierObject,
  arrival: Arrival,
  first: ArriveReply & { readonly revision: number },
  signal: AbortSignal | undefined,
  time: CallTime,
): Promise<Arrival | BarrierRefused | Error> {
  const { layer, prefix } = on;
  const { generation, id, session } = arrival;
  const following = layer.anySignal([signal, session.signal, layer.closing]);
  try {
    const waitMs = Math.max(0, time.waitMs);
    // A timeout that is any shorter than the wait would make the wait throw at its end.
    const timeoutMs = Math.max(waitMs, time.requestTimeoutMs);
    const waiting = { signal: following.signal, waitMs, timeoutMs };
    const isCounted = (kv: KeyValue | undefined): ReturnType<typeof wasCounted> =>
      kv === undefined ? undefined : wasCounted(barrierState.decode(kv), generation, id);
    const counted = await waitForKey(
      on,
      stateKey(prefix),
      waiting,
      isCounted,
      first.revision,
    ).catch((error: unknown) => {
      // An abort is handled below, because the arrival must be withdrawn first.
      if (following.signal.aborted) return;
      withdrawLater(on, arrival);
      throw error;
    });
    if (counted === true || counted === "unknown") return await pass(on, arrival, counted);
    // `arriveAndWait` withdraws this arrival and retries with a new session.
    if (session.signal.aborted) throw session.signal.reason;
    if (counted === false) return lostArrivalError(on.object);
    if (time.hasTimedOut) {
      const { passed } = await stopWaiting(on, arrival, GRACE_MS);
      if (passed !== false) return await pass(on, arrival, passed);
      return time.timeoutError(
        on.object,
        `${first.parties} parties had not arrived`,
        layer.keyspace,
      );
    }
    const { passed, absent, arrived } = await stopWaiting(on, arrival);
    if (passed !== false) return await pass(on, arrival, passed);
    if (following.signal.aborted) return interruptionError(on, signal) as Error;
    if (absent) return lostArrivalError(on.object);
    const { parties } = first;
    const why = `${arrived} of ${parties} had arrived`;
    return { ok: false, reason: "timeout", why, arrived, parties };
  } finally {
    following.stop();
  }
}

/**
 * Returns the arrival if it was counted. For an earlier round, the proof is that its lease still
 * exists. The error is returned rather than thrown, so that the party does not arrive again.
 */
async function pass(
  on: BarrierObject,
  arrival: Arrival,
  counted: true | "unknown",
): Promise<Arrival | Error> {
  if (counted === true) return arrival;
  const request = { kind: "leaseTimeToLive", id: arrival.session.lease } as const;
  const lease = await on.call(request, {}).catch(() => undefined);
  if (lease !== undefined && lease.ttlMs >= 0) return arrival;
  withdrawLater(on, arrival);
  return unprovenError(on.object);
}

function unprovenError(object: string): QuorateError {
  const what = "the party was cut off for two rounds, and may not have been counted";
  const remedy = "Read the current round with explain() before you arrive again.";
  return fail("LOST", { object, what, remedy, outcome: "indefinite" });
}

async function stopWaiting(
  on: BarrierObject,
  arrival: Arrival,
  timeoutMs = arrival.session.ttlMs,
): Promise<DepartReply> {
  const { generation, id } = arrival;
  try {
    return (await withdrawArrival(on, { prefix: on.prefix, id, generation }, timeoutMs)).result;
  } catch (error) {
    withdrawLater(on, arrival);
    throw attachObjectName(on, error);
  }
}

/** Withdraws the arrival of a call that throws. Its caller has no entry with which it could leave. */
function withdrawLater(on: BarrierObject, { generation, id, session }: Arrival): void {
  const { layer, prefix } = on;
  const args = { prefix, id, generation };
  const options = { prefix: layer.prefix, timeoutMs: session.ttlMs };
  void retryRelease(layer, session, async () => {
    const { result } = await withdrawArrival(on, args, session.ttlMs);
    if (result.passed !== false && on.stays)
      await layer.keyspace.run(leaveGeneration, args, options);
  });
}

function lostArrivalError(object: string): QuorateError {
  return fail("LOST", {
    object,
    what: "the party's arrival was deleted during the wait",
    remedy: "Arrive again. Another client deleted the party's key or revoked its lease.",
  });
}

function withdrawArrival(
  { layer }: BarrierObject,
  args: DepartArgs,
  timeoutMs: number,
  signal?: AbortSignal | undefined,
): Promise<ProcedureResult<DepartReply>> {
  return layer.keyspace.run(depart, args, { prefix: layer.prefix, timeoutMs, signal });
}

/** Reads the state of a barrier. Cost: one round trip, no flush. */
export async function explainBarrier(
  on: BarrierObject,
  options?: CallOptions,
): Promise<BarrierExplanation> {
  return (await readBarrier(on, options)).state;
}

async function readBarrier(
  on: BarrierObject,
  options?: CallOptions,
): Promise<{ readonly state: BarrierExplanation; readonly revision: number }> {
  const { result, revision } = await runProcedure(on, survey, { prefix: on.prefix }, options);
  const describeAll = (all: readonly StoredArrival[]): BarrierParty[] =>
    all.map(({ key, record }) => ({
      who: describe(record, key),
      service: record.service,
      host: record.host,
      pid: record.pid,
      label: record.label,
      sinceMs:
        record.since === undefined ? undefined : Math.max(0, Math.round(result.now - record.since)),
    }));
  const [holders, waiters] = [describeAll(result.inside), describeAll(result.arrived)];
  const { parties = on.parties, generation } = result;
  const inside = holders.length === 0 ? "" : `; ${holders.length} inside`;
  const state: BarrierExplanation = {
    kind: on.stays ? "double-barrier" : "barrier",
    name: on.name,
    summary: `${waiters.length} of ${parties} have arrived${inside}`,
    holders,
    waiters,
    parties,
    generation,
  };
  return { state, revision };
}

/**
 * Yields the current state, then each arrival, departure and completed round in commit order.
 */
export function watchBarrier(
  on: BarrierObject,
  options: { readonly signal?: AbortSignal | undefined } = {},
): AsyncGenerator<BarrierChange, void> {
  requireKnownOptions(on.object, options, { signal: true });
  return keepingAlive(on.layer, follow(on, options.signal));
}

async function* follow(
  on: BarrierObject,
  signal: AbortSignal | undefined,
): AsyncGenerator<BarrierChange, void> {
  const { prefix } = on.layer;
  const key = on.withNamespace(on.prefix);
  const range = { key, end: prefixEnd(key), prevKv: true };
  const read = (): ReturnType<typeof readBarrier> => readBarrier(on, { signal });
  for await (const update of readAndWatch(on, read, range, { signal })) {
    if (update.kind === "current") {
      yield { ...update, generation: undefined, who: undefined };
      continue;
    }
    const { events } = update;
    const isState = ({ kv }: WatchEvent): boolean =>
      kv.key.slice(prefix.length) === stateKey(on.prefix);
    const completed = new Set(events.filter(isState).map(({ kv }) => kv.modRevision));
    for (const event of events) {
      const { kind, kv, prevKv } = event;
      const revision = kv.modRevision;
      if (isState(event)) {
        const generation = kind === "put" ? barrierState.decode(kv).generation : 0;
        // The first party to arrive also writes this key, to store the number of parties. That
        // write completes no round, so skip it.
        if (generation > 0) yield { kind: "complete", revision, generation, who: undefined };
      } else if (kind === "put" || !completed.has(revision)) {
        const who = describe(decodeRecord(prevKv ?? kv), kv.key.slice(prefix.length));
        yield { kind: kind === "put" ? "arrived" : "gone", revision, generation: undefined, who };
      }
    }
  }
}
