/**
 * Lets a call wait until the staged calls of its object have run.
 *
 * Invariants:
 * - I1 The waiters of one object resume in order. Only one with a lane can pass others, and never
 *   one with which it shares a mark.
 * - I2 Each waiter gets a new poll, not one already in flight. Concurrent callers share it.
 * - I3 Only a timeout that the caller has given ends the wait for a backlog that advances.
 */
import { fail, type QuorateError } from "../base/errors.ts";
import type { Cancel, Clock } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { causeSuffix } from "../contract/connection-errors.ts";
import { type CallOptions, type Keyspace, TIMEOUT_MS } from "../contract/keyspace.ts";
import type { JoinOptions, Scope } from "../contract/sql.ts";

/** Resolves when the calls that are staged now have run, or when no waiter is left. */
type Poll = (of: JoinOptions | undefined, isWanted: () => boolean) => Promise<void>;
type Waiter = { (error?: unknown): void; scope?: Scope | undefined; isPolled?: boolean };

/** Lanes get polls of their own after this time. So without a backlog, all share one poll. */
const LANE_MS = 20;
/** No more waiters join the poll of a lane once it has this many marks. */
const MARKS_MAX = 400;
/** The most lanes of an object with a poll. Over HTTP, each poll is one of the calls in flight. */
const LANES_MAX = 32;

const LONG_BACKLOG =
  "To wait for a large transaction, omit timeoutMs, or raise --timeout-ms (CLI) or waitMs (HTTP).";

export class StagedWaiters {
  readonly #keyspace: Pick<Keyspace, "label" | "status">;
  readonly #clock: Clock;
  readonly #remedy: string;
  readonly #poll: Poll;
  /** The waiters of each object, oldest first. Those under "" wait for all objects. */
  readonly #waiters = new Map<string, Set<Waiter>>();
  readonly #laneTimers = new Map<Set<Waiter>, Cancel>();

  /** `remedy` is for a wait that times out although the backend replies. */
  constructor(keyspace: Keyspace, clock: Clock, remedy: string, poll: Poll) {
    this.#keyspace = keyspace;
    this.#clock = clock;
    this.#remedy = remedy;
    this.#poll = poll;
  }

  /** Resolves when each committed call of `of` has either run or been set aside. */
  wait(of: JoinOptions | undefined, { signal, timeoutMs }: CallOptions): Promise<void> {
    if (signal?.aborted === true) return Promise.reject(this.#giveUp("ABORTED", signal));
    return new Promise((resolve, reject) => {
      const waiters = this.#waitersOf(of && { ...of, scope: undefined });
      let cancel: Cancel | undefined;
      const end: Waiter = (error) => {
        waiters.delete(end);
        stopListening();
        cancel?.();
        if (error === undefined) resolve();
        else reject(error);
      };
      const timeOut = (): void => end(this.#giveUp("TIMEOUT"));
      const awaitProgress = (): void => {
        if (!waiters.has(end)) return;
        // The oldest call must run in the second half of the default timeout.
        cancel = this.#clock.after(TIMEOUT_MS / 2, () => {
          const oldest = of && { ...of, scope: undefined, onlyFirst: 1 };
          this.wait(oldest, { signal, timeoutMs: TIMEOUT_MS / 2 }).then(awaitProgress, end);
        });
      };
      const stopListening = onAbort(signal, () => end(this.#giveUp("ABORTED", signal)));
      end.scope = of?.scope;
      waiters.add(end);
      if (of?.scope?.lane !== undefined) this.#scheduleLanes(of, waiters);
      if (timeoutMs === undefined) awaitProgress();
      else if (timeoutMs < Infinity) cancel = this.#clock.after(timeoutMs, timeOut);
    });
  }

  #waitersOf(of: JoinOptions | undefined): Set<Waiter> {
    const object =
      of === undefined ? "" : JSON.stringify([of.prefix, of.object, of.onlyUrgent, of.onlyFirst]);
    let waiters = this.#waiters.get(object);
    if (waiters !== undefined) return waiters;
    this.#waiters.set(object, (waiters = new Set()));
    void this.#serve(of, object, waiters);
    return waiters;
  }

  async #serve(of: JoinOptions | undefined, object: string, waiters: Set<Waiter>): Promise<void> {
    do {
      // Callers in the same event-loop turn share one poll.
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
      await this.#pollFor([...waiters], of, waiters);
    } while (waiters.size > 0);
    this.#waiters.delete(object);
    this.#laneTimers.get(waiters)?.();
    this.#laneTimers.delete(waiters);
  }

  async #pollFor(served: Waiter[], of: JoinOptions | undefined, all: Set<Waiter>): Promise<void> {
    const isWanted = (): boolean => served.some((each) => all.has(each));
    const error = await this.#poll(of, isWanted).catch((thrown: unknown) => thrown);
    for (const end of served) end(error);
  }

  #scheduleLanes(of: JoinOptions, waiters: Set<Waiter>): void {
    const serve = (): void => {
      this.#laneTimers.delete(waiters);
      if (waiters.size > 0) this.#scheduleLanes(of, waiters);
      for (const [lane, { served, marks }] of takeLanes(waiters))
        void this.#pollFor(served, { ...of, scope: { lane, marks: [...marks] } }, waiters);
    };
    if (!this.#laneTimers.has(waiters))
      this.#laneTimers.set(waiters, this.#clock.after(LANE_MS, serve));
  }

  #giveUp(code: "ABORTED" | "TIMEOUT", signal?: AbortSignal): QuorateError {
    const keyspace = this.#keyspace;
    const cause = keyspace.status().error;
    const isStuck = code === "TIMEOUT" && cause === undefined;
    const what = `was not sent, because it had to see the calls of committed transactions first${causeSuffix(cause)}`;
    const remedy = isStuck ? `${LONG_BACKLOG} ${this.#remedy}` : "Try again.";
    const about = { object: keyspace.label, what, remedy, outcome: "definite" } as const;
    return fail(code, about, signal?.reason ?? cause);
  }
}

/** Groups the waiters that can get a poll of their lane now, and marks them as polled. */
function takeLanes(waiters: Set<Waiter>): Map<string, { served: Waiter[]; marks: Set<string> }> {
  const groups: ReturnType<typeof takeLanes> = new Map();
  // For each mark, the lane of its latest waiter, or false if that waiter is in no group.
  const owners = new Map<string, string | false>();
  const polled = new Set([...waiters].flatMap((each) => (each.isPolled ? each.scope?.lane : [])));
  for (const waiter of waiters) {
    const { lane = "", marks = [] } = waiter.scope ?? {};
    const group = groups.get(lane) ?? { served: [], marks: new Set() };
    const isFree = marks.every((mark) => (owners.get(mark) ?? lane) === lane);
    const fits = groups.has(lane)
      ? group.marks.size < MARKS_MAX
      : polled.size + groups.size < LANES_MAX;
    const joins = lane !== "" && isFree && fits && !waiter.isPolled;
    for (const mark of marks) owners.set(mark, joins && lane);
    if (!joins) continue;
    waiter.isPolled = true;
    group.served.push(waiter);
    for (const mark of marks) group.marks.add(mark);
    groups.set(lane, group);
  }
  return groups;
}
