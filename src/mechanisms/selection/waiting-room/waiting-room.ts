/**
 * The waiting room: admits visitors in arrival order, with a rate limit and a capacity.
 *
 * A place belongs to a visitor's id, not to a process or connection. Any process can look it up.
 */
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { assert } from "../../../base/assert.ts";
import { requireDuration, requireId } from "../../kit/values/arguments.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Explanation, explanationOf, formatDuration } from "../../kit/methods/explanation.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  objectOf,
  type Kind,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import { parseRate, RATE_REMEDY, type Rate } from "../../kit/values/rate.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import {
  DAY_MS,
  etaMsOf,
  roomState,
  roomSteps,
  type Policy,
  type RoomReply,
  type RoomStep,
} from "./procedures.ts";

export const WAITING_ROOM: Kind = {
  name: "waiting-room",
  requires: { consistency: "linearizable" },
};

/** The options of the latest `enter` apply to the whole room. */
export interface WaitingRoomOptions {
  /**
   * The admission rate. Admissions are spread evenly, so a burst is at most one second's worth of
   * visitors plus one.
   */
  readonly admit: Rate;
  /** How many visitors may be inside at a time. */
  readonly inside: number;
  /**
   * How long a visitor may stay, from the first `enter` that returns `ok: true`. Default 10
   * minutes.
   */
  readonly stayMs?: number | undefined;
  /**
   * A waiting visitor may lose their place after this long without a call to `enter`. Default: 2
   * minutes.
   */
  readonly awayMs?: number | undefined;
}

export interface PlaceInside {
  readonly ok: true;
  /** When the place expires, by the backend's clock. Calling `enter` again does not extend it. */
  readonly expiresAt: Date;
}

export interface PlaceInLine extends Refused<"waiting"> {
  /**
   * The position in the line, starting at 1. It never grows. If a visitor further ahead leaves, the
   * empty place still counts until it reaches the front.
   */
  readonly position: number;
  /** An estimate of the remaining wait. */
  readonly etaMs: number;
  /**
   * The delay before the next call to `enter`. It is shorter near the front, and always short
   * enough to keep the place.
   */
  readonly retryAfterMs: number;
}

/** Visitors are counted and not listed, so `holders` and `waiters` are empty. */
export interface WaitingRoomExplanation extends Explanation<"waiting-room"> {
  /** The length of the line. Visitors who stopped polling count until they reach the front. */
  readonly waiting: number;
  /**
   * The number of visitors inside, including admitted visitors who have not polled since their
   * admission.
   */
  readonly admitted: number;
  /** The room's current `inside` option. */
  readonly capacity: number;
  /** The room's current admission rate. */
  readonly admit: string;
  /** The estimated wait for the last visitor in the line. */
  readonly etaMs: number;
  /** The number of unreadable places set aside since the room was last empty. Absent if none. */
  readonly unreadable?: number | undefined;
}

export interface WaitingRoomHandle {
  readonly name: string;
  /**
   * Admits `visitor`, or returns the place in the line. Call it for each request: the same id keeps
   * its place.
   * Cost: 1 round trip, shared by all callers of this process. It flushes only if something
   * changes.
   * Errors: INVALID (definite); TIMEOUT and UNAVAILABLE, which may be indefinite. It is always safe
   * to call again.
   */
  enter(visitor: string, options?: CallOptions): Promise<PlaceInside | PlaceInLine>;
  /** Frees the place of `visitor`, inside or in the line. Cost: 1 round trip and flush. */
  leave(visitor: string, options?: CallOptions): Promise<Deleted>;
  /** Returns the numbers of waiting and admitted visitors. Cost: 1 round trip. */
  explain(options?: CallOptions): Promise<WaitingRoomExplanation>;
  /** Yields the result of `explain` now and after changes, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<WaitingRoomExplanation, void>;
}

const STAY_MS = 600_000;
/** Browsers may run the timers of a hidden tab only once a minute. */
const AWAY_MS = 120_000;
const POLL_MS_MIN = 1_000;
const POLL_MS_MAX = 30_000;

/** A connection's unfinished calls, by room prefix and visitor. */
class Unfinished extends Map<string, Promise<unknown>> {}

/**
 * Returns a handle for the waiting room `name`, without I/O. Throws INVALID for an invalid name or
 * option.
 */
export function waitingRoom(
  on: OnCommitment,
  name: Name,
  options: WaitingRoomOptions,
): WaitingRoomHandle {
  const object = objectOf(on, WAITING_ROOM, name);
  const policy = parsePolicy(object, options);
  const { prefix } = object;

  const step = async (
    action: RoomStep["do"],
    visitor: string,
    call: CallOptions = {},
  ): Promise<RoomReply> => {
    requireCallOptions(object.object, call, {});
    requireId(object, "the visitor", visitor);
    const { keyspace, prefix: namespace } = object.layer;
    const unfinished = object.layer.state.of(Unfinished);
    const key = namespace + prefix + visitor;
    const last = unfinished.get(key);
    // If `leave` passed the visitor's own `enter`, that call would take a new place.
    const via = action === "leave" && last === undefined ? object.urgent : object;
    const sending = via.step(roomSteps, { do: action, prefix, visitor, policy }, call);
    // An edge runtime may drop a call, which then never ends.
    if (keyspace.spansRequests === true) return await sending;
    const end: Promise<unknown> = Promise.allSettled([last, sending]).then(
      () => unfinished.get(key) === end && unfinished.delete(key),
    );
    unfinished.set(key, end);
    return await sending;
  };

  const explain = async (call?: CallOptions): Promise<WaitingRoomExplanation> => {
    const { kv } = await object.read(prefix, call);
    const state = kv === undefined ? undefined : roomState.decode(kv);
    const { capacity, admit } = state?.policy ?? policy;
    const { waiting = 0, inside: admitted = 0 } = state ?? {};
    const etaMs = state === undefined || waiting === 0 ? 0 : etaMsOf(state, waiting);
    const unreadable = state?.unreadable;
    const wait = waiting === 0 ? "" : `, the last for about ${formatDuration(etaMs)} more`;
    const summary = `${admitted} of ${capacity} inside, admits ${admit}; ${waiting} waiting${wait}`;
    const trouble =
      unreadable === undefined ? "" : `${unreadable} unreadable places were set aside`;
    return {
      ...explanationOf("waiting-room", object, summary, trouble),
      waiting,
      admitted,
      capacity,
      admit,
      etaMs,
      ...(unreadable !== undefined && { unreadable }),
    };
  };

  return {
    name: object.name,
    enter: async (visitor, call) => {
      const reply = await step("enter", visitor, call);
      if (reply.is === "inside") return { ok: true, expiresAt: dateOf(reply.until) };
      assert(reply.is === "waiting", "a visitor who enters has a place");
      const { position, etaMs } = reply;
      const why = `number ${position} in the line for ${object.name}, about ${Math.ceil(etaMs / 1_000)} s to wait`;
      return {
        ok: false,
        reason: "waiting",
        why,
        position,
        etaMs,
        retryAfterMs: pollMs(policy, position),
      };
    },
    leave: async (visitor, call) => {
      const { is } = await step("leave", visitor, call);
      return deleteResult(`visitor ${visitor}`, is === "left");
    },
    explain,
    watch: (call) => watchExplanation(object, call, () => explain(call)),
  };
}

/**
 * Returns the poll interval. It is half the time needed to admit `position` visitors, within a
 * minimum and a maximum. The maximum lets a visitor miss three polls and keep their place.
 */
function pollMs({ perDay, awayMs }: Policy, position: number): number {
  const halfWaitMs = (position * DAY_MS) / perDay / 2;
  return Math.ceil(Math.min(Math.max(POLL_MS_MIN, halfWaitMs), POLL_MS_MAX, awayMs / 4));
}

function parsePolicy(on: PrimitiveObject, options: WaitingRoomOptions): Policy {
  requireKnownOptions(on.object, options, {
    admit: true,
    inside: true,
    stayMs: true,
    awayMs: true,
  });
  const { admit, inside, stayMs = STAY_MS, awayMs = AWAY_MS } = options;
  const rate = parseRate(admit);
  if (rate === undefined) throw on.invalidValue("admit", admit, RATE_REMEDY);
  if (rate.count === 0) throw on.invalidValue("admit", admit, "Give a rate above 0.");
  on.requireCount("inside", inside);
  requireDuration(on, "stayMs", stayMs);
  requireDuration(on, "awayMs", awayMs);
  return { admit, perDay: rate.count * (DAY_MS / rate.periodMs), capacity: inside, stayMs, awayMs };
}
