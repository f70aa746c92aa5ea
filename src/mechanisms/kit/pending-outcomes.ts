/**
 * The outcomes and progress that a worker has yet to store. A turn succeeds or fails as a whole, so
 * a refused turn is halved until the cause is alone. I1, I3 and I4 also hold for progress.
 *
 * Invariants:
 * - I1 A refused outcome is deferred, so that it blocks neither other outcomes nor renewals.
 * - I2 An outcome is replaced by a failure only if it can never be stored. Such progress is dropped.
 * - I3 Large outcomes wait for room in a window that the workers of a connection share. Turns go on
 *   without them, so that the wait costs no claim. The data that an outcome stores again counts too.
 * - I4 A refused turn renews no claim. So if a renewal is due, a turn without outcomes follows it.
 * - I5 A proxy or a slow link can fail large requests with the errors of an outage. So after a
 *   second failure, turns are empty until one succeeds. The largest item is then sent alone,
 *   with the time that a slow link needs. One failure is enough if a transfer blocked its turn.
 * - I6 An outcome ends its claim, so it is never sent before the progress of its attempt.
 *   Progress that holds back an outcome is dropped sooner, because a late outcome can repeat work.
 * - I7 After a stop, very large outcomes go last, because they may use up the remaining time.
 *   Behind a transfer, the outcomes that can pass it go first, in short turns.
 *   `PassingGroups` paces these, because the transfer may fill the window.
 * - I8 Stopped workers use one client at a time. A turn on one would make a slow turn on the other
 *   conflict, and so repeat its upload.
 */
import type { QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import {
  BatchLimit,
  bulkOf,
  type Bulky,
  SendWindow,
  SLOW_UPLOAD_BYTES,
  totalBulk,
  uploadMs,
  uploadMsOf,
} from "../../contract/send-window.ts";
import { exactBulk, LARGE_BYTES } from "../../contract/spare.ts";
import { exceedsLimit } from "./batch.ts";
import { type Outcome, unstorableResult } from "./outcome.ts";
import { OwnUploads } from "./own-uploads.ts";
import {
  GROUP_MS,
  isBelow,
  LARGE,
  NOTHING,
  type Passer,
  PassingGroups,
  totalOf,
} from "./passing-groups.ts";
import { isTransient } from "./transient.ts";
import type { Task, Traffic } from "./work-source.ts";

interface Reporter {
  readonly task: Pick<Task, "bulk" | "moves" | "attempt" | "lastAttempt">;
  readonly outcome: Outcome<unknown> | undefined;
  progress: object | undefined;
  fail(error: unknown): void;
  muteProgress(error: QuorateError): void;
  warnOfUnsent(error: QuorateError): void;
}

/** What one turn carries of an attempt. */
interface Item<A> {
  readonly attempt: A;
  readonly progress: object | undefined;
  readonly hasOutcome: boolean;
}

type Passing<A> = readonly [attempt: A, size: Bulky, traffic: Traffic];

interface Refusal {
  readonly code: string;
  /** The number of successful turns before it. */
  readonly successes: number;
  readonly repeats: number;
}

/** One turn claims at most this many tasks, and carries at most this many outcomes. */
const TURN_MAX = 128;
const KEYS_PER_ITEM = 3;
/** Each successful turn raises a lowered limit by this factor. */
const GROWTH = 1.02;
const DEFER_MS = 1_000;
/** An item counts as the cause of transient errors after this many, with successful turns between. */
const REPEATS_MAX = 3;
/** A worker with this many deferred outcomes takes no more work. */
const DEFERRED_MAX = 1_000;
/** Outcomes or payloads with at most this bulk in total need no room in a window. */
export const SMALL_BULK: number = 2 << 10;
/** A turn may wait for the batch before it, so a shorter delay does not show a full link. */
const TURN_DELAY_MS = 450;
/** After a stop, turns may take this long, so that a distant link needs few of them. */
const STOP_TURN_MS = 1_500;
/** After a stop, only quicker turns let a window grow. There is no time to recover from too many. */
const QUICK_MS = 1_000;
/** About what a client uploads for the keys and records of an outcome, beside its data. */
const RECORD_BYTES = 700;
/** How often outcomes that wait for room after a stop check whether they can pass a transfer. */
const RECHECK_MS = 250;
const WINDOWS = new WeakMap<Keyspace, TurnWindows>();

interface TurnWindows extends Record<"outcomes" | "payloads", SendWindow> {
  readonly passing: PassingGroups;
  readonly uploads: OwnUploads;
}

/** Returns the windows that the workers of a connection share. */
export function turnWindows(clock: Clock, connection: Keyspace): TurnWindows {
  const create = (): SendWindow => new SendWindow(clock, Infinity, TURN_DELAY_MS);
  const windows = WINDOWS.get(connection) ?? {
    outcomes: create(),
    passing: new PassingGroups(clock),
    payloads: create(),
    uploads: new OwnUploads(clock),
  };
  // An edge runtime may drop a worker, which then never frees its room.
  if (connection.spansRequests !== true) WINDOWS.set(connection, windows);
  return windows;
}

export class PendingOutcomes<A extends Reporter> {
  /** The monotonic time at which a stopped worker's `drainMs` is over. */
  endsAt: number = Infinity;
  readonly #clock: Clock;
  readonly #connection: Keyspace;
  readonly #ended = new Set<A>();
  #fresh = new Map<A, Bulky>();
  readonly #batchLimit: BatchLimit;
  /** Each deferred attempt, with its last refusal. */
  readonly #deferred = new Map<A, Refusal>();
  #deferredUntil = 0;
  #successes = 0;
  #limit = TURN_MAX;
  /** A lower limit that only serves to find a refused item. Unlike `#limit`, it recovers quickly. */
  #searchLimit = Infinity;
  /** True if the last turn with items has failed. */
  #hasFailed = false;
  /** True once progress has proved to be the cause of a refusal. */
  #hasMuted = false;
  /** The largest outcome of a turn that was too large, and that turn's limit. It is sent alone. */
  #suspect: { readonly attempt: A; readonly limit: number } | undefined;
  /** Says when the next turn must be empty (I4, I5). */
  #renewsFirst: "ifDue" | "always" | undefined;
  #turnIs: "usual" | "renewal" | "deferred" = "usual";
  #sent: readonly Item<A>[] = [];
  #sentBulk = 0;
  #sentAt = 0;
  #isBehind = false;
  #isStopping = false;
  /** True once `drainMs` is over. One turn may be all that is left, so stored data does not limit it. */
  #isLate = false;
  /** True if a transfer has blocked a turn that failed, and no turn with items has succeeded since. */
  #wasBlocked = false;
  /** True if the latest turn certainly waits behind a transfer, and is not one itself. */
  #isBehindTransfer = false;
  /** The traffic of each item in the latest turn. */
  #traffic: readonly Traffic[] = [];
  /** True if the latest turn was sized to pass a transfer. */
  #passes = false;
  /** Set once such a turn has succeeded. */
  #hasPassed = false;
  /** True while the last turns of others pass a transfer that has ended (I8). */
  #awaitsGroup = false;
  readonly #windows: TurnWindows;
  /** The place in a window for the next `count` outcomes. */
  #place: (Passer & { readonly window: SendWindow | PassingGroups }) | undefined;

  constructor(clock: Clock, connection: Keyspace) {
    this.#windows = turnWindows(clock, connection);
    this.#clock = clock;
    this.#connection = connection;
    this.#batchLimit = new BatchLimit(clock);
  }

  /** The number of outcomes. */
  get size(): number {
    return this.#ended.size;
  }

  get isFull(): boolean {
    return this.#deferred.size >= DEFERRED_MAX || this.lacksRoom;
  }

  get lacksRoom(): boolean {
    return this.#awaitsGroup || (this.#place !== undefined && this.#place.flight === undefined);
  }

  /** The monotonic time before which a hurry would not help. */
  get fullUntil(): number {
    return this.#isLate ? -Infinity : this.#windows.uploads.fullUntil;
  }

  /** True while the connection's own turns explain a wait. See `OwnUploads`. */
  get isMoving(): boolean {
    return this.#clock.monotonicMs() < this.#windows.uploads.freeUntil(this.endsAt);
  }

  /** True if outcomes wait for the passing turns of other workers. */
  get waitsToPass(): boolean {
    return this.#awaitsGroup || (this.lacksRoom && this.#place?.window === this.#windows.passing);
  }

  /** True if the next turn belongs to a group that passes a transfer. */
  get isInGroup(): boolean {
    return !this.lacksRoom && this.#place?.window === this.#windows.passing;
  }

  /** How long a passing turn may take. It can also wait that long for other calls. */
  get passingMs(): number {
    return this.#passes ? GROUP_MS.max : 0;
  }

  get #sendable(): [A, Bulky][] {
    const all = [...this.#fresh];
    if (this.waitsToPass) return [];
    if (this.lacksRoom) return all.filter(([, { bulk }]) => bulk === 0);
    return this.#mustHurry() ? all.filter(([, { bulk = 0 }]) => bulk <= SLOW_UPLOAD_BYTES) : all;
  }

  /** True if the turn in flight delays a small outcome of a stopped worker (I7). */
  get delaysOthers(): boolean {
    return this.#mustHurry(this.#sent[0]?.attempt);
  }

  #mustHurry(except?: A): boolean {
    if (!this.#isStopping) return false;
    return [...this.#fresh].some(
      ([attempt, { bulk = 0 }]) =>
        attempt !== except && attempt.outcome !== undefined && bulk <= SLOW_UPLOAD_BYTES,
    );
  }

  /** An estimate of how many items fit into one request. */
  get limit(): number {
    // A limit of 1 would blame a failed turn on its item.
    const most = Math.max(2, Math.ceil((this.#connection.keysMax?.() ?? Infinity) / KEYS_PER_ITEM));
    return this.#turnIs !== "usual" || (this.#suspect !== undefined && !this.#passes)
      ? 1
      : Math.min(Math.floor(this.#limit), this.#searchLimit, most);
  }

  get bulkMax(): number {
    return this.#batchLimit.bytes;
  }

  /** The time that this turn gets in addition to its usual timeout (I5). */
  get extraMs(): number {
    const [item] = this.limit === 1 ? this.#sent : [];
    if (item?.hasOutcome !== true) return 0;
    return uploadMsOf(item.attempt.outcome) + uploadMs(this.#movedBulk(item.attempt));
  }

  /** The stored data that an outcome moves. A download counts only if it may have blocked a turn. */
  #movedBulk(attempt: A): number {
    const [{ bulk = 0 }, { up }] = [attempt.task, this.#moved(attempt, true) ?? NOTHING];
    const mayDownload = this.#wasBlocked && attempt.outcome !== undefined && bulk >= LARGE_BYTES;
    return Math.max(up, mayDownload ? bulk : 0);
  }

  /** Returns undefined if the item writes no records from this client. */
  #moved({ task, outcome }: A, hasOutcome: boolean): Traffic | undefined {
    // Only a Quorate server overlaps requests. It runs the procedures.
    if (this.#connection.overlapsRequests === true) return undefined;
    const { moves, attempt, lastAttempt } = task;
    if (hasOutcome && outcome?.is === "done") return moves?.done;
    const isFinal = outcome?.is === "failed" && (outcome.final === true || attempt >= lastAttempt);
    return (hasOutcome && isFinal ? moves?.failedForGood : moves?.other) ?? NOTHING;
  }

  #pendingBulk(attempt: A): number {
    return ownBulk(attempt) + (this.#moved(attempt, true)?.up ?? 0);
  }

  /** True if the turn may pass a transfer. */
  get isSmall(): boolean {
    return this.#passes || isBelow(totalOf(this.#traffic), LARGE);
  }

  /**
   * How long a blocked turn should wait before its outcomes pass the transfer. A large turn may be
   * that transfer itself. It is Infinity if an item can never pass.
   */
  get passesAfterMs(): number {
    const freeUntil = this.#passes ? 0 : this.#windows.uploads.freeUntil(this.endsAt);
    const freeMs = Math.max(0, freeUntil - this.#sentAt);
    if (this.isSmall) return freeMs;
    const mayPass = this.#traffic.every((each) => isBelow(each, LARGE));
    const hasOutcome = this.#sent.some((item) => item.hasOutcome);
    const { up, down } = totalOf(this.#traffic);
    const ownMs = this.#isBehindTransfer ? 0 : uploadMs(Math.max(up, down));
    return mayPass && hasOutcome ? Math.max(freeMs, ownMs) : Infinity;
  }

  /** Call it while the connection is blocked during a turn. */
  noteBlocked(): void {
    this.#windows.uploads.noteBlocked();
    this.#isBehindTransfer ||= this.#windows.uploads.areBehind;
  }

  #trafficOf(item: Item<A>): Traffic {
    const [{ progress, hasOutcome, attempt }, { bulk = 0 }] = [item, sizeOfItem(item)];
    const data = [progress, hasOutcome && attempt.outcome];
    const own = this.#isStopping ? exactBulk(data, bulk) : bulk;
    const moved = this.#moved(attempt, hasOutcome) ?? (progress && this.#moved(attempt, false));
    return { up: own + (moved ? RECORD_BYTES + moved.up : 0), down: moved?.down ?? 0 };
  }

  /** The outcomes that should pass a transfer in the next turn (I7). */
  get #passing(): Passing<A>[] {
    const spare = this.#isStopping ? this.#connection.spare?.() : undefined;
    // If turns succeed without the spare connection, small ones would only wait more often.
    if (spare === undefined || (this.#hasPassed && spare.connectionError?.())) return [];
    if (this.isMoving) return [];
    const passing: Passing<A>[] = [];
    for (const [attempt, size] of this.#fresh) {
      if (attempt.outcome === undefined) continue;
      const traffic = this.#trafficOf({ attempt, progress: attempt.progress, hasOutcome: true });
      if (isBelow(traffic, LARGE) && passing.push([attempt, size, traffic]) === TURN_MAX) break;
    }
    return passing;
  }

  /** How many tasks this turn may claim. On a slow link, more would pile up outcomes. */
  get claimsMax(): number {
    return this.#isBehind ? this.#sent.length : Infinity;
  }

  /** The monotonic time at which an outcome should be sent next. */
  get dueAt(): number {
    if ((this.lacksRoom ? this.#sendable.length : this.#fresh.size) > 0) return 0;
    const deferredAt = this.#deferred.size > 0 ? this.#deferredUntil : Infinity;
    if (!(this.lacksRoom && this.#isStopping)) return deferredAt;
    return Math.min(deferredAt, this.#clock.monotonicMs() + RECHECK_MS);
  }

  /** Call it when the attempt has new progress or an outcome. */
  add(attempt: A): void {
    if (attempt.outcome !== undefined) this.#ended.add(attempt);
    if (this.#deferred.has(attempt)) return;
    // The bulk must not shrink, because only a turn with bulk frees the room that was reserved for it.
    const { bulk = 0 } = this.#fresh.get(attempt) ?? {};
    this.#fresh.set(attempt, { bulk: Math.max(bulk, this.#pendingBulk(attempt)) });
  }

  /**
   * Asks for room for the next outcomes if they are large, and calls `send` when they have it.
   * In a hurry, only those that pass a transfer wait, because renewals share their connection.
   */
  reserve(hurries: boolean, send: () => void): void {
    const passing = this.#passing;
    const passes = passing.length > 0;
    if (!passes && this.#place?.window === this.#windows.passing) this.release();
    this.#awaitsGroup = !passes && this.#isStopping && this.#windows.passing.isBusy;
    if (this.#awaitsGroup || (hurries && !passes)) return this.release();
    const window = passes ? this.#windows.passing : this.#windows.outcomes;
    if (this.#place?.window === window) return passes ? this.#windows.passing.admit() : undefined;
    this.release();
    const sizes = [...this.#fresh.values()];
    const count = this.#batchLimit.count(sizes, this.limit);
    const { up, down } = totalOf(passing.map(([, , traffic]) => traffic));
    const bytes = passes ? Math.max(up, down) : totalBulk(sizes.slice(0, count));
    if (bytes <= SMALL_BULK) return;
    const waiting = (): Traffic[] => this.#passing.map(([, , traffic]) => traffic);
    const isWanted = (): boolean => this.#place === place;
    const place = { bytes, count, window, send, waiting, isWanted };
    window.add((this.#place = place), this.#clock.monotonicMs());
  }

  /** Makes the deferred items due soon, because a stopped worker has little time left. */
  stop(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#deferredUntil = Math.min(this.#deferredUntil, this.#clock.monotonicMs() + DEFER_MS);
  }

  gather(): Promise<void> {
    return this.#windows.passing.gather();
  }

  /** Makes the next turn one without items. */
  renewFirst(): void {
    this.#renewsFirst = "always";
  }

  endDrain(): void {
    this.#isLate = true;
  }

  release(hasReply = false): void {
    this.#place?.window.remove(this.#place, hasReply);
    this.#place = undefined;
  }

  /** Returns the items for the next turn. Call `stored` or `refused` with its result. */
  take(renewAt: number, claimMs: number): readonly Item<A>[] {
    [this.#sentAt, this.#passes, this.#isBehindTransfer] = [
      this.#clock.monotonicMs(),
      false,
      false,
    ];
    this.#sent = this.#choose(renewAt);
    this.#traffic = this.#sent.map((item) => this.#trafficOf(item));
    const { uploads, passing } = this.#windows;
    passing.noteClaim(claimMs);
    uploads.end(this);
    // An outcome that is too large to pass a transfer is itself one.
    const isMedium =
      (this.#sentBulk > SMALL_BULK || !this.isSmall) &&
      this.#traffic.every((each) => isBelow(each, LARGE));
    // A small turn between them also shows that the connection moves.
    const isBetween = this.#isStopping && this.isSmall && this.isMoving;
    if ((isMedium || isBetween) && !this.#passes)
      uploads.begin(this, isMedium ? this.#sentBulk : 0, this.#connection.spare?.() !== undefined);
    return this.#sent;
  }

  #choose(renewAt: number): readonly Item<A>[] {
    const when = this.#renewsFirst;
    [this.#renewsFirst, this.#turnIs] = [undefined, "usual"];
    if (when === "always" || (when === "ifDue" && this.#sentAt >= renewAt)) {
      this.#turnIs = "renewal";
      [this.#isBehind, this.#sentBulk] = [true, 0];
      return [];
    }
    const isDue = this.#deferred.size > 0 && this.#sentAt >= this.#deferredUntil;
    const passing = this.lacksRoom ? [] : this.#passing;
    this.#passes = passing.length > 0;
    const [due] = isDue && !this.#passes ? this.#deferred.keys() : [];
    const oldest =
      due && this.#pendingBulk(due) > SLOW_UPLOAD_BYTES && this.#mustHurry() ? undefined : due;
    if (oldest !== undefined) this.#turnIs = "deferred";
    const fresh = this.#passes ? passing : oldest === undefined ? this.#sendable : [];
    const sizes = fresh.map(([, size]) => size);
    const most = Math.min(this.limit, this.#place?.flight ? this.#place.count : Infinity);
    const limited = this.#isLate ? fresh.map(([attempt]) => ({ bulk: ownBulk(attempt) })) : sizes;
    // The group of a passing turn has already limited its bytes.
    const count = this.#passes
      ? Math.min(most, fresh.length)
      : this.#batchLimit.count(limited, most);
    this.#isBehind = count < Math.min(sizes.length, this.limit);
    this.#sentBulk = totalBulk(sizes.slice(0, count));
    const attempts = oldest === undefined ? fresh.slice(0, count).map(([a]) => a) : [oldest];
    // A refusal of this turn would be blamed on its item, so progress goes without its outcome.
    const isAlone = this.limit === 1;
    return attempts.map((attempt) => {
      const { progress, outcome } = attempt;
      return { attempt, progress, hasOutcome: outcome !== undefined && !(isAlone && progress) };
    });
  }

  stored(claimed: readonly Bulky[], usedSpare: boolean): void {
    const bulk = Math.max(this.#sentBulk, totalBulk(claimed));
    const tookMs = this.#clock.monotonicMs() - this.#sentAt;
    this.#batchLimit.note(bulk, tookMs, true, this.#isStopping ? STOP_TURN_MS : 0);
    this.#hasPassed ||= this.#passes;
    if (this.#passes && this.#place)
      this.#windows.passing.noteStored(this.#place, totalOf(this.#traffic), this.#sentAt);
    this.#windows.uploads.end(this, usedSpare ? undefined : tookMs);
    if (this.#passes || this.#sentBulk > 0) this.release(!this.#isStopping || tookMs < QUICK_MS);
    this.#successes++;
    this.#turnIs = "usual";
    this.#limit = Math.min(TURN_MAX, this.#limit * GROWTH);
    for (const { attempt, progress, hasOutcome } of this.#sent) {
      if (attempt.progress === progress) attempt.progress = undefined;
      if (hasOutcome) this.drop(attempt);
      else if (attempt.outcome && !attempt.progress && this.#fresh.has(attempt))
        this.#fresh.set(attempt, { bulk: this.#pendingBulk(attempt) });
      else this.#requeue(attempt);
    }
    if (this.#sent.length > 0)
      [this.#searchLimit, this.#hasFailed, this.#wasBlocked] = [
        2 * this.#searchLimit,
        false,
        false,
      ];
    if (this.#fresh.size === 0) this.#searchLimit = Infinity;
  }

  /** Forgets an outcome that is stored. */
  drop(attempt: A): void {
    this.#remove(attempt);
    this.#ended.delete(attempt);
  }

  /** Returns true if the next turn is different, so that it can follow at once. */
  refused(error: QuorateError, wasBlocked: boolean): boolean {
    const [{ code }, { limit }, turnIs] = [error, this, this.#turnIs];
    this.#turnIs = "usual";
    if (this.#passes) this.#windows.passing.noteFailure();
    this.#windows.uploads.end(this);
    if (turnIs !== "deferred") this.release();
    this.#batchLimit.note(0, this.#clock.monotonicMs() - this.#sentAt, false);
    const isRefused = code === "QUOTA" || !isTransient(error);
    if (turnIs === "renewal") {
      this.#renewsFirst = isRefused ? undefined : "always";
      return isRefused;
    }
    const [first, second] = this.#sent;
    this.#wasBlocked ||= wasBlocked;
    const movedBulk = this.#sent.reduce((sum, { attempt }) => sum + this.#movedBulk(attempt), 0);
    const isBulky = totalBulk(this.#sent.map(sizeOfItem)) + movedBulk > SMALL_BULK;
    const mayBeLarge = !isRefused && isBulky && (limit === 1 || this.#hasFailed || wasBlocked);
    this.#hasFailed ||= first !== undefined;
    this.#renewsFirst = mayBeLarge ? "always" : isRefused || isBulky ? "ifDue" : undefined;
    // On backends where each read is a round trip, a turn with many items may always time out.
    const isTooMuch = exceedsLimit(error) || code === "TIMEOUT";
    if (limit >= 2 && (isTooMuch || mayBeLarge || (isRefused && second !== undefined))) {
      if (mayBeLarge || code === "TOO_LARGE") this.#isolateLargest();
      if (isTooMuch || code === "QUOTA") this.#limit /= 2;
      else this.#searchLimit = Math.ceil(this.#sent.length / 2);
      return isRefused;
    }
    if (first === undefined || !(isRefused || mayBeLarge)) return false;
    const goesOn = this.#blame(first, error);
    if (this.#isStopping && !first.hasOutcome && !first.attempt.progress) this.#muteEnded(error);
    return goesOn;
  }

  /** A stopped worker has no time to try each log alone. */
  #muteEnded(error: QuorateError): void {
    this.release();
    for (const attempt of this.#ended) {
      if (attempt.progress === undefined) continue;
      attempt.muteProgress(error);
      this.#requeue(attempt);
    }
  }

  /** Gives up an item that can never be stored, and returns true. Defers any other. */
  #blame({ attempt, hasOutcome }: Item<A>, error: QuorateError): boolean {
    const [{ code, failure }, isLarge] = [error, exceedsLimit(error)];
    const hasData = attempt.outcome?.is === "done" && attempt.outcome.data !== undefined;
    // If other turns succeed between its failures, the item itself is the cause.
    const [successes, last] = [this.#successes, this.#deferred.get(attempt)];
    const isRepeat = last !== undefined && successes > last.successes;
    const repeats = (last?.repeats ?? 0) + Number(isRepeat);
    const isCause = isRepeat && (isTransient(error) ? repeats === REPEATS_MAX : code === last.code);
    const now = this.#clock.monotonicMs();
    // An item that fails alone says nothing about how many others fit.
    if (attempt === this.#suspect?.attempt) this.#limit = this.#suspect.limit;
    const holdsBack =
      attempt.outcome !== undefined && (isRepeat || (this.#hasMuted && !isTransient(error)));
    if (!hasOutcome && (isLarge || isCause || holdsBack)) {
      this.#hasMuted = true;
      attempt.muteProgress(error);
    } else if (hasOutcome && hasData && (isLarge || (isCause && code === "PERMISSION_DENIED")))
      attempt.fail(unstorableResult(isLarge ? "it is too large" : failure.what));
    else {
      if (isCause && isTransient(error) && code !== "QUOTA") attempt.warnOfUnsent(error);
      // An empty turn shows whether the backend refuses everything.
      if (!hasOutcome && !this.#hasMuted) this.#renewsFirst = "always";
      // An item that keeps timing out leaves most of the time to the others.
      const share = this.#isStopping ? 0 : 1 + Math.min(repeats, REPEATS_MAX);
      const restMs = Math.max(DEFER_MS, share * (now - this.#sentAt));
      // A stream of new refusals must not postpone the older ones.
      if (last !== undefined || this.#deferred.size === 0) this.#deferredUntil = now + restMs;
      this.#remove(attempt);
      this.#deferred.set(attempt, { code, successes, repeats });
      return !hasOutcome && last === undefined && !isTransient(error);
    }
    this.#requeue(attempt);
    return true;
  }

  /** Moves the largest outcome to the front. Halving alone would send it again at each step. */
  #isolateLargest(): void {
    const sizeOf = (attempt: A): number => ownBulk(attempt) + this.#movedBulk(attempt);
    const [attempt] = this.#sent
      .map((item) => item.attempt)
      .toSorted((a, b) => sizeOf(b) - sizeOf(a));
    if (attempt === undefined || sizeOf(attempt) <= SMALL_BULK) return;
    this.#suspect = { attempt, limit: this.#limit };
    this.#fresh = new Map([[attempt, { bulk: this.#pendingBulk(attempt) }], ...this.#fresh]);
  }

  /** Moves what is left of an attempt behind the others, so that frequent progress starves none. */
  #requeue(attempt: A): void {
    this.#remove(attempt);
    if (attempt.progress !== undefined || attempt.outcome !== undefined) this.add(attempt);
  }

  #remove(attempt: A): void {
    if (attempt === this.#suspect?.attempt) this.#suspect = undefined;
    if (!this.#fresh.delete(attempt)) this.#deferred.delete(attempt);
  }
}

function ownBulk({ outcome, progress }: Reporter): number {
  return bulkOf(outcome) + bulkOf(progress);
}

function sizeOfItem({ attempt, progress, hasOutcome }: Item<Reporter>): Bulky {
  return { bulk: bulkOf(progress) + (hasOutcome ? bulkOf(attempt.outcome) : 0) };
}
