/**
 * An owner's view of one partition: the stored position, its own position, and the events after it.
 * `read` and `work` both build on it.
 *
 * Invariants:
 * - I1 The cursor starts at the stored position, whatever this process has read before.
 * - I2 It takes one step at a time, and sends a step until the backend answers.
 * - I3 Its own position goes back only in `open`, which the owner calls between two events.
 * - I4 Its position counts in one epoch. After lost writes, other events may be at the same positions.
 */
import { must } from "../../../../base/assert.ts";
import { QuorateError } from "../../../../base/errors.ts";
import { Backoff } from "../../../../base/ports/backoff.ts";
import { idle } from "../../../../base/ports/clock.ts";
import { epochOf } from "../../../../contract/epoch.ts";
import { isStoreReplaced } from "../../../../contract/gone.ts";
import { warn, warnOfFullStore } from "../../../kit/object/warn.ts";
import { follow } from "../../../kit/object/follow.ts";
import { isTemporary } from "../../../kit/object/retry-waiting.ts";
import { keepWatching } from "../../../kit/worker/run-loop.ts";
import type { FencingToken } from "../../../kit/holds/token.ts";
import type { StoredEvent } from "../segment.ts";
import { Feed } from "./feed.ts";
import type { Failing, OwnerStep, Standing } from "./owner-steps.ts";
import {
  type Effort,
  type Fence,
  groupKey,
  groupRecord,
  NO_EFFORT,
  type Stall,
} from "./positions.ts";
import { consume } from "./procedures.ts";
import { openPartition, type Subscription } from "./start.ts";
import type { OwnerOptions } from "./api.ts";

type Own<S> = S extends { readonly do: "open" } ? never : Omit<S, keyof Fence | "position">;
/** A step without the fields that the cursor fills in. */
export type CursorStep = Own<OwnerStep>;

const TIMER_MS_MAX = 0x7fff_ffff;

/** Passes the group's version to `notice` now and after each change, until `signal` aborts. */
export async function followGroup(
  { on, group }: Subscription,
  signal: AbortSignal,
  notice: (version: number | undefined) => void,
): Promise<void> {
  const watch = async (): Promise<void> => {
    for await (const { kv } of follow(on, groupKey({ prefix: on.prefix, group }), { signal }))
      notice(kv && groupRecord.read(kv)?.version);
  };
  await keepWatching(on.layer, watch, signal);
}

export class Cursor {
  /** The events before this position are done, or were yielded. */
  next = 0;
  /** True once a later owner has opened the partition. */
  isFenced = false;
  lost = 0;
  suspect: Standing["suspect"];
  /** The times are by the monotonic clock. `retryAt` is infinite if the event is not retried. */
  failing: (Failing & { readonly retryAt: number; readonly refusedAt: number }) | undefined;
  refusalFailedAt: number | undefined;
  redriven: number | undefined;
  /** A worker adds to these totals, and each commit carries them. */
  effort: { -readonly [N in keyof Effort]: number } = { ...NO_EFFORT };
  fence: Fence & { readonly token: FencingToken };
  readonly #subscription: Subscription;
  #needsOpen = true;
  #epoch = 0;
  #opened: Standing["opened"];
  #feed: Feed | undefined;
  #missedUntil = 0;
  #stall: Stall | undefined;
  #lacksRoom = false;
  #steps: Promise<unknown> = Promise.resolve();
  #wake: (() => void) | undefined;

  constructor(subscription: Subscription, { partition, token }: OwnerOptions) {
    const { on, group } = (this.#subscription = subscription);
    const owner = { partition, token: token as FencingToken };
    this.fence = { prefix: on.prefix, group, ...owner, generation: -1 };
  }

  /** True until `open` has read the stored position, and again when that may have gone back. */
  get needsOpen(): boolean {
    return this.#needsOpen || this.#isOutdated;
  }

  get #isOutdated(): boolean {
    return this.#epoch !== epochOf(this.#subscription.on.layer);
  }

  /** True if the topic keeps the latest event of each key. Its gaps lose nothing. */
  get isCompacted(): boolean {
    return this.#opened?.isCompacted === true;
  }

  get isOpen(): boolean {
    return this.#opened !== undefined;
  }

  /** True if the owner has passed every event that existed when it began. */
  get hasCaughtUp(): boolean {
    return this.next >= (this.#feed?.firstEnd ?? Infinity);
  }

  /** Reads the stored position. Only the first call of a reader throws a temporary error. */
  async open(isWorker: boolean, signal: AbortSignal | undefined): Promise<void> {
    const subscription = this.#subscription;
    let epoch = 0;
    const attempt = (): Promise<Standing | "stale-token"> => {
      [this.#needsOpen, epoch] = [false, epochOf(subscription.on.layer)];
      return openPartition(subscription, this.fence, isWorker, { signal });
    };
    await this.#steps;
    const reply = await (isWorker || this.isOpen ? this.#retry(attempt, signal) : attempt());
    if (reply === "stale-token") return void (this.isFenced = true);
    const { generation, opened: { tokenBase } = {} } = reply;
    const isSame = generation === this.fence.generation && tokenBase === this.fence.tokenBase;
    if (!isSame || epoch !== this.#epoch) {
      this.#epoch = epoch;
      this.effort = { ...(reply.opened?.effort ?? NO_EFFORT) };
      this.fence = { ...this.fence, generation, tokenBase, readAt: undefined };
      this.next = this.#missedUntil = reply.position;
      this.#feed?.close();
      this.#feed = new Feed(subscription.on, this.fence.partition, this.next, () => {
        this.fence = { ...this.fence, readAt: this.#feed?.revision };
        this.wake();
      });
    }
    [this.#opened, this.redriven] = [reply.opened, reply.redriven];
    this.#adopt(reply);
  }

  /** Requests an `open` if the group's version has changed. */
  notice(version: number | undefined): void {
    if (version === undefined || version !== this.#opened?.version) this.#needsOpen = true;
    if (this.needsOpen) this.wake();
  }

  /** Returns up to `size` of the next events, without waiting. Throws if they cannot be read. */
  peek(size: number): readonly StoredEvent[] {
    return must(this.#feed, "an open cursor").peek(this.next, size);
  }

  /** If compaction has removed the last events, moves past them and returns true. */
  skipRemovedTail(): boolean {
    const { end } = must(this.#feed, "an open cursor");
    if (!this.isCompacted || end <= this.next) return false;
    this.next = end;
    return true;
  }

  /** Reports whether `event` follows a gap that `reportGap` must count. */
  hasGapBefore({ position }: StoredEvent): boolean {
    return position > Math.max(this.next, this.#missedUntil) && !this.isCompacted;
  }

  /** Counts the gap from `position` to `event`. Unlike `step`, it commits nothing. */
  async reportGap({ position: until }: StoredEvent, signal?: AbortSignal): Promise<void> {
    const [{ on, group }, { partition }] = [this.#subscription, this.fence];
    const from = Math.max(this.next, this.#missedUntil);
    const what = `group ${group} has missed ${until - from} events of partition ${partition}`;
    const logger = on.layer.logger ?? on.layer.standardError;
    warn(on, what, "retention removed them before they were read", logger);
    this.#missedUntil = until;
    const step = { do: "miss", ...this.fence, position: 0, from, until } as const;
    await this.#retry(() => on.step(consume, step, { signal }), signal);
  }

  /**
   * Commits `next` together with `step`. Returns undefined if that was refused. Throws if the
   * connection has closed, or if an attempt fails after `signal` has aborted.
   */
  step(step: CursorStep, signal?: AbortSignal): Promise<Standing | undefined> {
    const full = { ...step, ...this.fence, position: this.next, effort: { ...this.effort } };
    const send = async (): Promise<Standing | undefined> => {
      const reply = await this.#retry(
        () => this.#subscription.on.unordered.urgent.step(consume, full),
        signal,
      );
      if (typeof reply === "string") {
        this.refused(reply, full);
        return undefined;
      }
      if (step.do === "take" || step.do === "settle") this.redriven = reply.redriven;
      this.#adopt(reply);
      return reply;
    };
    const sent = this.#steps.then(send);
    this.#steps = sent.catch(() => {});
    return sent;
  }

  /** Stores for `explain` that an event is slow, or that none is. A wait for room takes precedence. */
  reportStall(stall: Stall | undefined): void {
    this.#stall = stall;
    // The next step that the worker awaits meets the same error.
    if (!this.#lacksRoom) this.step({ do: "stall", stall }).catch(() => {});
  }

  /** Logs and stores that a full store has refused a write of this partition. Never rejects. */
  async beginWaitForRoom(error: QuorateError): Promise<void> {
    const { on, group } = this.#subscription;
    warnOfFullStore(on, `group ${group}`, error);
    if (this.#lacksRoom || !this.isOpen) return;
    this.#lacksRoom = true;
    // This passes the refused step. If it fails too, `explain` finds the reserve for work used up.
    const stall = { position: this.next, hasBegun: true, lacksRoom: true };
    const step = { do: "stall", ...this.fence, position: 0, stall } as const;
    await on.unordered.urgent.step(consume, step).catch(() => {});
  }

  endWaitForRoom(): void {
    if (!this.#lacksRoom) return;
    this.#lacksRoom = false;
    this.reportStall(this.#stall);
  }

  /** Records why a commit with `fence` was refused. */
  refused(reason: string, { generation }: Fence): void {
    if (reason === "stale-token") this.isFenced = true;
    else if (generation === this.fence.generation) this.#needsOpen = true;
    this.wake();
  }

  /** Resolves when something has changed, or after `ms`. */
  async wait(ms: number = Infinity): Promise<void> {
    const { clock } = this.#subscription.on.layer;
    const delayMs = Math.min(Math.ceil(ms), TIMER_MS_MAX);
    const cancel = ms < Infinity ? clock.after(delayMs, () => this.wake()) : undefined;
    await new Promise<void>((resolve) => (this.#wake = resolve));
    cancel?.();
  }

  wake(): void {
    this.#wake?.();
  }

  close(): void {
    this.#feed?.close();
  }

  #adopt({ position, lost, suspect, failing, refusalFailedAt }: Standing): void {
    const nowMs = this.#subscription.on.layer.clock.monotonicMs();
    this.next = Math.max(this.next, position);
    this.lost = lost;
    this.suspect = suspect;
    this.refusalFailedAt = refusalFailedAt;
    this.failing = failing && {
      ...failing,
      retryAt: nowMs + (failing.retryInMs ?? Infinity),
      refusedAt: nowMs - (failing.refusedForMs ?? -Infinity),
    };
  }

  /** Repeats `attempt` after every error of the backend. */
  async #retry<T>(attempt: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    const { on, group } = this.#subscription;
    let [backoff, warnedOf] = [undefined as Backoff | undefined, ""];
    let hasWaitedForRoom = false;
    try {
      for (;;)
        try {
          return await attempt();
        } catch (error) {
          if (!QuorateError.is(error) || signal?.aborted === true) throw error;
          const { code, message } = error;
          if (code === "CLOSED" || code === "INVALID" || isStoreReplaced(error)) throw error;
          hasWaitedForRoom ||= code === "QUOTA";
          if (code === "QUOTA") await this.beginWaitForRoom(error);
          // The connection logs an outage once for all of its workers.
          if (!isTemporary(error) && warnedOf !== code)
            warn(on, `group ${group} is waiting for the backend`, message);
          warnedOf = code;
          backoff ??= new Backoff({ clock: idle(on.layer.clock), entropy: on.layer.entropy });
          await backoff.pause(signal);
        }
    } finally {
      if (hasWaitedForRoom) this.endWaitForRoom();
    }
  }
}
