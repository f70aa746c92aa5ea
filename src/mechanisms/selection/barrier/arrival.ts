/**
 * Arriving and waiting for the others: what barrier and double barrier have in common.
 *
 * Invariants: I1 whoever stops waiting is taken out of the generation, unless it was completed first: then it has met.
 * I2 all who wait watch one key, so the last arrival wakes everybody by one change.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { OnCommitment, Session } from "../../../contract/layer.ts";
import { keepingAlive, until, whyStopped } from "../../kit/follow.ts";
import { type Name, prefixEnd } from "../../kit/name.ts";
import type { Kind, PrimitiveObject } from "../../kit/object.ts";
import { about, runProcedure, objectOf, withObjectName } from "../../kit/object.ts";
import { endedBy } from "../../membership/session/ended-by.ts";
import type { CallTime } from "../../kit/call-time.ts";
import type { QueueingOptions } from "../../kit/sessions.ts";
import type { CallOptions, ProcedureResult, WatchEvent } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { contenderKey, decodeRecord, describe } from "../contention/layout.ts";
import { inSessions } from "../../kit/sessions.ts";
import { retryRelease, undoLateJoin } from "../../kit/retry-release.ts";
import type { Arrived, DepartArgs, Departed, Present } from "./procedures.ts";
import {
  arrive,
  depart,
  hasMet,
  meetingState,
  PARTIES_MAX,
  stateKey,
  survey,
} from "./procedures.ts";

/** How long after `timeoutMs` it may take to learn whether the others have met with this one. */
const LATE_MS = 250;

export interface BarrierOptions {
  /** How many must arrive, 1 to 90. The first arrival stores it, and what is stored counts. */
  readonly parties: number;
  readonly label?: string | undefined;
}

/** Not enough came in time. */
export interface BarrierRefused {
  readonly ok: false;
  readonly reason: "timeout";
  /** One line for a log. */
  readonly why: string;
  /** Who had arrived, this one included. */
  readonly arrived: number;
  readonly parties: number;
}

/** A party as it says it is. */
export interface MeetingParty {
  readonly who: string;
  readonly service: string | undefined;
  readonly host: string | undefined;
  readonly pid: number | undefined;
  readonly label: string | undefined;
  readonly sinceMs: number | undefined;
}

/** A barrier as data. */
export interface MeetingExplanation {
  readonly object: string;
  readonly parties: number;
  /** The last generation that is complete; 0: none yet. */
  readonly generation: number;
  /** Who waits for the others. */
  readonly arrived: readonly MeetingParty[];
  /** Of a double barrier: who of that generation has not left. */
  readonly inside: readonly MeetingParty[];
}

export interface MeetingChange {
  /** The first change has the kind "state". */
  readonly kind: "current" | "arrived" | "gone" | "complete";
  readonly revision: number;
  /** Of a completed one. */
  readonly generation: number | undefined;
  /** Of who arrived or went. */
  readonly who: string | undefined;
  /** With the kind "state": the barrier as it was when the watch began. */
  readonly state?: MeetingExplanation | undefined;
}

export interface Meeting extends PrimitiveObject {
  readonly parties: number;
  readonly label: string | undefined;
  readonly stays: boolean;
}

/** One that has met. */
export interface Met {
  readonly ok: true;
  readonly generation: number;
  readonly id: string;
  readonly session: Session;
}

export function meeting(
  on: OnCommitment,
  kind: Kind,
  name: Name,
  options: BarrierOptions,
): Meeting {
  requireKnownOptions(kind.name, options, { parties: true, label: true });
  const { parties, label } = options;
  const object = objectOf(on, kind, name);
  if (!Number.isSafeInteger(parties) || parties < 1 || parties > PARTIES_MAX)
    throw object.invalid(`parties is ${parties}`, `Give a whole number from 1 to ${PARTIES_MAX}.`);
  return Object.assign(object, { parties, label, stays: kind.name === "double-barrier" });
}

/** Arrives and waits for the others. If its session is lost meanwhile, it arrives again in the next one. */
export async function meet(
  on: Meeting,
  options: QueueingOptions = {},
): Promise<Met | BarrierRefused> {
  requireCallOptions(on.object, options, { waitMs: true });
  const { signal } = options;
  const done = on.layer.busy();
  let last: Met | undefined;
  const arriveAgain = async (
    session: Session,
    time: CallTime,
  ): Promise<Met | BarrierRefused | Error> => {
    if (last !== undefined) {
      // The lease may live on for a while: who arrives again must not count twice.
      const { generation, id } = last;
      const before = { prefix: on.prefix, id, generation };
      if ((await withObjectName(on, takeOut(on, before, time.answerMs, signal))).result.passed)
        return last;
      last = undefined;
    }
    const arrived = await arriveIn(on, session, signal, time);
    if (arrived instanceof Error) return arrived;
    const { result, revision } = arrived;
    last = { ok: true, generation: result.generation, id: arrived.id, session };
    return result.complete ? last : await others(on, last, { ...result, revision }, signal, time);
  };
  try {
    const met = await inSessions(on, options, arriveAgain, Infinity);
    if (met instanceof Error) throw met;
    return met;
  } finally {
    done();
  }
}

/** Returns the error if it may have arrived though the call failed: it must not arrive again. Throws the others. */
async function arriveIn(
  on: Meeting,
  session: Session,
  signal: AbortSignal | undefined,
  time: CallTime,
): Promise<(ProcedureResult<Arrived> & { readonly id: string }) | Error> {
  const { layer, prefix, parties, stays } = on;
  const id = contenderKey("" as Bytes, session.lease, session.nextHold());
  const record = { layout: 1 as const, ...layer.identity, label: on.label };
  const args = { prefix, id, lease: session.lease.toString(), record, parties, stays };
  try {
    return { ...(await runProcedure(on, arrive, args, { signal, timeoutMs: time.answerMs })), id };
  } catch (error) {
    const known = about(on, endedBy(session, error));
    if (!QuorateError.is(error) || error.outcome === "definite") throw known;
    undoLateJoin(layer, session, () => takeOut(on, { prefix, id, generation: 0 }, session.ttlMs));
    return known as Error;
  }
}

async function others(
  on: Meeting,
  met: Met,
  first: Arrived & { readonly revision: number },
  signal: AbortSignal | undefined,
  time: CallTime,
): Promise<Met | BarrierRefused> {
  const { layer, prefix } = on;
  const { generation, id, session } = met;
  const following = layer.follow([signal, session.signal, layer.closing]);
  try {
    const [waitMs, timeoutMs] = [Math.max(0, time.waitMs), time.answerMs];
    const waiting = { signal: following.signal, waitMs, timeoutMs };
    const says = (kv: KeyValue | undefined): boolean | undefined =>
      kv === undefined ? undefined : hasMet(meetingState.decode(kv), generation, id);
    const counted = await until(on, stateKey(prefix), waiting, says, first.revision).catch(
      (error: unknown) => {
        // Who stops waiting has to be taken out first.
        if (!following.signal.aborted) throw error;
      },
    );
    if (counted === true) return met;
    // The call takes the arrival out, and arrives again.
    if (session.signal.aborted) throw session.signal.reason;
    if (counted === false) throw lostArrival(on.object);
    if (time.isOver) {
      if ((await giveUp(on, met, LATE_MS)).passed) return met;
      throw time.timeout(on.object, `${first.parties} parties had not arrived`, layer.keyspace);
    }
    const { passed, absent, arrived } = await giveUp(on, met);
    if (passed) return met;
    if (following.signal.aborted) throw whyStopped(on, signal);
    if (absent) throw lostArrival(on.object);
    const { parties } = first;
    const why = `${arrived} of ${parties} had arrived`;
    return { ok: false, reason: "timeout", why, arrived, parties };
  } finally {
    following.stop();
  }
}

async function giveUp(
  on: Meeting,
  { generation, id, session }: Met,
  timeoutMs = session.ttlMs,
): Promise<Departed> {
  const leave = (answerMs: number): Promise<ProcedureResult<Departed>> =>
    takeOut(on, { prefix: on.prefix, id, generation }, answerMs);
  try {
    return (await leave(timeoutMs)).result;
  } catch (error) {
    void retryRelease(on.layer, session, () => leave(session.ttlMs));
    throw about(on, error);
  }
}

function lostArrival(object: string): QuorateError {
  return fail("LOST", {
    object,
    what: "the arrival was taken away while it waited",
    remedy: "Arrive again; somebody deleted its key or revoked the lease.",
  });
}

/** Takes the arrival `id` out of a generation; 0: whatever there is of it. */
function takeOut(
  { layer }: Meeting,
  args: DepartArgs,
  timeoutMs: number,
  signal?: AbortSignal | undefined,
): Promise<ProcedureResult<Departed>> {
  return layer.keyspace.run(depart, args, { prefix: layer.prefix, timeoutMs, signal });
}

/** Reads who is there. Cost: one round trip, no flush. */
export async function explainMeeting(
  on: Meeting,
  options?: CallOptions,
): Promise<MeetingExplanation> {
  return (await readMeeting(on, options)).state;
}

async function readMeeting(
  on: Meeting,
  options?: CallOptions,
): Promise<{ readonly state: MeetingExplanation; readonly revision: number }> {
  const { result, revision } = await runProcedure(on, survey, { prefix: on.prefix }, options);
  const parties = (all: readonly Present[]): MeetingParty[] =>
    all.map(({ key, record }) => ({
      who: describe(record, key),
      service: record.service,
      host: record.host,
      pid: record.pid,
      label: record.label,
      sinceMs:
        record.since === undefined ? undefined : Math.max(0, Math.round(result.now - record.since)),
    }));
  const state = {
    object: on.object,
    parties: result.parties ?? on.parties,
    generation: result.generation,
    arrived: parties(result.arrived),
    inside: parties(result.inside),
  };
  return { state, revision };
}

/** Who arrives, who goes, what is completed, in commit order. Bound: as `Keyspace.watch`. */
export function meetingChanges(
  on: Meeting,
  options: { readonly signal?: AbortSignal | undefined } = {},
): AsyncGenerator<MeetingChange, void> {
  requireKnownOptions(on.object, options, { signal: true });
  return keepingAlive(on.layer, follow(on, options.signal));
}

async function* follow(
  on: Meeting,
  signal: AbortSignal | undefined,
): AsyncGenerator<MeetingChange, void> {
  const { keyspace, prefix } = on.layer;
  const from = (prefix + on.prefix) as Bytes;
  const first = await readMeeting(on, { signal }).catch((error: unknown) => {
    if (signal?.aborted !== true) throw error;
  });
  if (first === undefined) return;
  yield { kind: "current", ...first, generation: undefined, who: undefined };
  const request = { key: from, end: prefixEnd(from), startRevision: first.revision + 1 };
  const watch = keyspace.watch({ ...request, prevKv: true }, { signal });
  for await (const { events } of watch) {
    const isState = ({ kv }: WatchEvent): boolean =>
      kv.key.slice(prefix.length) === stateKey(on.prefix);
    const completed = new Set(events.filter(isState).map(({ kv }) => kv.modRevision));
    for (const event of events) {
      const { kind, kv, prevKv } = event;
      const revision = kv.modRevision;
      if (isState(event)) {
        const generation = kind === "put" ? meetingState.decode(kv).generation : 0;
        // The first arrival stores the number of parties, which completes nothing.
        if (generation > 0) yield { kind: "complete", revision, generation, who: undefined };
      } else if (kind === "put" || !completed.has(revision)) {
        const who = describe(decodeRecord(prevKv ?? kv), kv.key.slice(prefix.length));
        yield { kind: kind === "put" ? "arrived" : "gone", revision, generation: undefined, who };
      }
    }
  }
}
