/**
 * The atomic steps of a partition's owner. Each can be repeated after a lost reply.
 *
 * A worker commits behind its handlers, so the store cannot tell which event killed a process.
 * `lost` narrows that down. It counts the workers that ended without handing the partition over:
 *
 * - From 2, the owner commits after every event, so the stored position is that of the suspect.
 * - At 3, the suspect runs alone in its worker, for a time that doubles with each further loss.
 * - An attempt that ends lowers the count to 2. An owner that has passed all suspects clears it.
 *
 * Those workers may have been idle, or busy with other events, so `lost` fails nothing. `suspect`
 * counts the workers that were lost while one event ran alone.
 *
 * Invariants:
 * - I1 Each failed attempt is recorded once.
 * - I2 An event becomes a dead letter in the step that moves the position past it.
 * - I3 A lost worker counts only against the event that it had marked as running alone.
 */
import { storeEpoch } from "../../../../contract/epoch.ts";
import type { Tx } from "../../../../contract/procedure.ts";
import {
  type AttemptRecord,
  LOST_BEFORE_ALONE,
  withAttempt,
} from "../../../kit/worker/attempt-history.ts";
import * as is from "../../../kit/records/schema.ts";
import { readHead, requirePartition } from "../log.ts";
import { readSettings } from "../policy.ts";
import type { StoredEvent } from "../segment.ts";
import {
  firstRedriven,
  type Letter,
  markRedriven,
  readLetter,
  storedEvent,
  takeLetter,
  writeLetter,
} from "./letters.ts";
import {
  advanced,
  checkFence,
  type Effort,
  type Fence,
  type Fenced,
  fenceFields,
  openPosition,
  type PositionRecord,
  readGroup,
  writePosition,
  readPosition,
  type Stall,
  stallSchema,
  type Suspect,
} from "./positions.ts";
import { countFor, writeProgress } from "./counts.ts";

export const LOST_BEFORE_SUSPECT: number = LOST_BEFORE_ALONE + 1;

const ALONE_MS_MIN = 60_000;
export const ALONE_MS_MAX: number = 64 * ALONE_MS_MIN;

/** The time is limited because a handler may hang. It doubles, because an event may kill slowly. */
export function aloneMsOf(suspect: Suspect | undefined): number {
  return Math.min(ALONE_MS_MIN * 2 ** (suspect?.doublings ?? 0), ALONE_MS_MAX);
}

/** An attempt that has failed. Without `attempt`, it does not count against the event. */
const failed = is.shape({
  attempt: is.optional(is.positive),
  by: is.shortText,
  durationMs: is.between(0, 1e12),
  error: is.shortText,
  stack: is.optional(is.shortText),
});
export type FailedAttempt = is.Read<typeof failed>;

/** `position` is the owner's: the events before it are done. */
type Progress = Fence & { readonly position: number };

/** A number is the position of the event that is about to run alone. */
export type Running = "shared" | "closed" | number;

export type OwnerStep =
  | (Fence & { readonly do: "open"; readonly isWorker: boolean })
  | (Progress & {
      readonly do: "commit";
      readonly running?: Running | undefined;
      /** True if the owner has handled every event that an earlier worker may have begun. */
      readonly hasPassedSuspects?: boolean | undefined;
    })
  /** From an owner that was replaced after it had marked an event. It has finished it, or never began. */
  | (Progress & { readonly do: "survive"; readonly at: number; readonly isDone: boolean })
  | (Progress & { readonly do: "stall"; readonly stall?: Stall | undefined })
  /** Commits a position that a client has named, and checks that the event before it exists. */
  | (Progress & { readonly do: "ack" })
  /** Counts the events in [from, until), which retention has removed. */
  | (Progress & { readonly do: "miss"; readonly from: number; readonly until: number })
  | (Progress & {
      readonly do: "fail";
      readonly at: number;
      readonly failed: FailedAttempt;
      /** True if the worker's schema has refused the payload. */
      readonly isRefused?: boolean | undefined;
      /** The pause before the next attempt. Without it and `letter`, the partition stops. */
      readonly delayMs?: number | undefined;
      /** True if the partition counts as stopped, although a next attempt follows. */
      readonly isStuck?: boolean | undefined;
      readonly isSnoozed?: boolean | undefined;
      readonly letter?: StoredEvent | undefined;
    })
  | (Progress & { readonly do: "take"; readonly at: number })
  | (Progress & {
      readonly do: "settle";
      readonly at: number;
      readonly outcome: "done" | "failed" | "release";
      readonly failed?: FailedAttempt | undefined;
    });

/** What an owner must know after a step. */
export interface Standing {
  readonly position: number;
  readonly generation: number;
  readonly lost: number;
  readonly suspect?: Suspect | undefined;
  /** True if the step has found its events done already. */
  readonly isDuplicate: boolean;
  readonly failing?: Failing | undefined;
  readonly refusalFailedAt?: number | undefined;
  /** The position of a dead letter that waits for an attempt. A commit does not look for one. */
  readonly redriven?: number | undefined;
  /** Only from `open`. */
  readonly opened?:
    | {
        readonly version: number;
        readonly isCompacted: boolean;
        readonly tokenBase: number;
        readonly epoch: number;
        readonly effort?: Effort | undefined;
      }
    | undefined;
  /** Only from `take`. */
  readonly letter?: Letter | undefined;
}

export interface Failing {
  readonly position: number;
  readonly failures: number;
  /** Absent if the event is not retried. */
  readonly retryInMs?: number | undefined;
  /** For how long the schemas of workers have refused the payload, if they have. */
  readonly refusedForMs?: number | undefined;
}

const position = is.count;

export const ownerStep: is.Schema<OwnerStep> = is.variants<OwnerStep, "do", keyof Fence>(
  "do",
  fenceFields,
  {
    open: { isWorker: is.flag },
    commit: {
      position,
      running: is.optional(is.either(is.oneOf("shared", "closed"), position)),
      hasPassedSuspects: is.optional(is.flag),
    },
    survive: { position, at: position, isDone: is.flag },
    stall: { position, stall: is.optional(stallSchema) },
    ack: { position },
    miss: { position, from: position, until: position },
    fail: {
      position,
      at: is.integerBetween(0, Number.MAX_SAFE_INTEGER - 1),
      failed,
      isRefused: is.optional(is.flag),
      delayMs: is.optional(is.durationMs),
      isStuck: is.optional(is.flag),
      isSnoozed: is.optional(is.flag),
      letter: is.optional(storedEvent),
    },
    take: { position, at: position },
    settle: {
      position,
      at: position,
      outcome: is.oneOf("done", "failed", "release"),
      failed: is.optional(failed),
    },
  },
);

type Step<Do extends OwnerStep["do"]> = OwnerStep & { readonly do: Do };

/** `open` returns `reset` if the group has not started. Only `ack` returns `not-found`. */
export function stepOwner(tx: Tx, step: OwnerStep): Standing | Fenced | "not-found" {
  // A dead letter is new data. On a full store, its partition waits for room.
  if (step.do !== "fail" || step.letter === undefined) tx.useReserve("work");
  if (step.do === "open") return open(tx, step);
  // The outcome of a letter counts even if the partition has moved meanwhile.
  if (step.do === "settle") settle(tx, step);
  if (step.do === "survive") survive(tx, step);
  if (step.do === "stall") storeStall(tx, step);
  // The caller of `ack` keeps no revision, so its generation includes the store's epoch.
  const fence =
    step.do === "ack" ? { ...step, generation: step.generation - storeEpoch(tx) } : step;
  const stored = checkFence(tx, fence);
  if (typeof stored === "string") return stored;
  if (step.do === "ack" && step.position > readHead(tx, step.prefix, step.partition).next)
    return "not-found";
  let next = advanced(stored, step.position);
  const [isDuplicate, doneUntil] = [next === stored, next.position];
  if (step.do === "commit") next = marked(next, step);
  else if (step.do === "miss") next = withGap(next, step);
  else if (step.do === "fail") next = fail(tx, next, step);
  if (next !== stored || step.do === "settle")
    writeProgress(tx, step, stored.position, next, Number(next.position > doneUntil));
  const standing = standingOf(tx, next, isDuplicate);
  if (step.do !== "take" && step.do !== "settle") return standing;
  const letter = step.do === "take" ? takeLetter(tx, { ...step, position: step.at }) : undefined;
  return { ...standing, letter, redriven: firstRedriven(tx, step) };
}

function open(tx: Tx, step: Step<"open">): Standing | Fenced {
  const group = readGroup(tx, step);
  if (group === undefined) return "reset";
  const settings = readSettings(tx, step.prefix);
  requirePartition("topic", step.partition, settings?.partitions ?? group.starts.length);
  const stored = openPosition(tx, step, group, step.isWorker ? takenOver : undefined);
  if (stored === "stale-token") return stored;
  const isCompacted = settings?.retention.keepDeletedMs !== undefined;
  return {
    ...standingOf(tx, stored, false),
    redriven: step.isWorker ? firstRedriven(tx, step) : undefined,
    opened: {
      version: group.version,
      isCompacted,
      tokenBase: tx.tokenBase,
      epoch: storeEpoch(tx),
      effort: stored.effort,
    },
  };
}

/** Counts the previous worker as lost unless it has handed the partition over. */
function takenOver(stored: PositionRecord): PositionRecord {
  const { running, lost = 0, suspect, token } = stored;
  if (running === undefined) return { ...stored, running: "shared" };
  return {
    ...stored,
    running: "shared",
    lost: Math.min(lost + 1, LOST_BEFORE_SUSPECT),
    suspect: suspect && {
      ...suspect,
      doublings: (suspect.doublings ?? 0) + 1,
      ...(running === "alone" && { lost: suspect.lost + 1, token }),
    },
  };
}

function marked(stored: PositionRecord, step: Step<"commit">): PositionRecord {
  const lost = step.hasPassedSuspects === true ? undefined : stored.lost;
  if (typeof step.running === "number") {
    const isKnown = stored.suspect?.position === step.running;
    const suspect = isKnown ? stored.suspect : { position: step.running, lost: 0 };
    return { ...stored, running: "alone", lost, suspect };
  }
  const running = step.running === "closed" ? undefined : (step.running ?? stored.running);
  return running === stored.running && lost === stored.lost ? stored : { ...stored, running, lost };
}

/** Leaves the position alone, because only the present owner may move it. */
function survive(tx: Tx, step: Step<"survive">): void {
  const group = readGroup(tx, step);
  const stored = group && readPosition(tx, step, group);
  if (stored?.generation !== step.generation || stored.suspect?.position !== step.at) return;
  const { suspect } = stored;
  if (step.isDone) writePosition(tx, step, { ...stored, suspect: { ...suspect, isDone: true } });
  else if (suspect.token === step.token) {
    const lost = Math.max(0, suspect.lost - 1);
    writePosition(tx, step, { ...stored, suspect: { ...suspect, lost, token: undefined } });
  }
}

/** Ignores the generation, because an owner learns of a reset only after its handler has ended. */
function storeStall(tx: Tx, step: Step<"stall">): void {
  const group = readGroup(tx, step);
  const stored = group && readPosition(tx, step, group);
  if (stored?.token === step.token) writePosition(tx, step, { ...stored, stall: step.stall });
}

function withGap(stored: PositionRecord, { from, until }: Step<"miss">): PositionRecord {
  const count = until - Math.max(from, stored.missedUntil ?? 0);
  if (count <= 0) return stored;
  const gap = (stored.gap ?? 0) + Math.max(0, Math.min(count, until - stored.position));
  return { ...stored, missed: (stored.missed ?? 0) + count, missedUntil: until, gap };
}

function fail(tx: Tx, stored: PositionRecord, step: Step<"fail">): PositionRecord {
  const { at, failed: ended, delayMs, letter: event, group, partition } = step;
  const before = stored.tries?.position === at ? stored.tries : undefined;
  const { failures = 0, history = [], refusedAt = tx.now } = before ?? {};
  const { attempt, error } = ended;
  if (at < stored.position || (attempt !== undefined && attempt !== failures + 1)) return stored;
  const retryAt = delayMs === undefined ? undefined : tx.now + delayMs;
  const { isStuck, isSnoozed } = step;
  const tries = { position: at, failures, history, error, retryAt, isStuck, isSnoozed };
  if (attempt === undefined)
    return { ...stored, tries: step.isRefused === true ? { ...tries, refusedAt } : tries };
  const counted = {
    failures: attempt,
    history: withAttempt(history, recordOf(tx, attempt, ended)),
  };
  // The worker has lived to report the attempt, so the next one need not run alone.
  const lost = stored.lost && Math.min(stored.lost, LOST_BEFORE_ALONE);
  if (event === undefined) return { ...stored, lost, tries: { ...tries, ...counted } };
  writeLetter(tx, { ...step, position: at }, { group, partition, event, ...counted });
  const refusalFailedAt = step.isRefused === true ? tx.now : stored.refusalFailedAt;
  const lastLetter = Math.max(at, stored.lastLetter ?? 0);
  return advanced({ ...stored, lost, refusalFailedAt, lastLetter }, at + 1);
}

function settle(tx: Tx, step: Step<"settle">): void {
  const at = { ...step, position: step.at };
  const letter = readLetter(tx, at);
  if (letter === undefined) return;
  if (step.outcome === "done") {
    countFor(tx, step, { done: 1 });
    return writeLetter(tx, at, undefined);
  }
  // The partition may have another owner by now, which must learn of the letter.
  if (step.outcome === "release") return markRedriven(tx, at, letter);
  const failures = letter.failures + 1;
  if (step.failed?.attempt !== failures) return;
  const history = withAttempt(letter.history, recordOf(tx, failures, step.failed));
  writeLetter(tx, at, { ...letter, failures, history });
  countFor(tx, step, { failed: 1 });
}

function recordOf({ now }: Tx, attempt: number, ended: FailedAttempt): AttemptRecord {
  const { by, durationMs, error, stack } = ended;
  return { attempt, by, startedAt: now - Math.round(durationMs), endedAt: now, error, stack };
}

function standingOf({ now }: Tx, stored: PositionRecord, isDuplicate: boolean): Standing {
  const { generation, lost = 0, suspect, tries, refusalFailedAt } = stored;
  const failing = tries && {
    position: tries.position,
    failures: tries.failures,
    retryInMs: tries.retryAt === undefined ? undefined : Math.max(0, tries.retryAt - now),
    refusedForMs: tries.refusedAt === undefined ? undefined : now - tries.refusedAt,
  };
  return {
    position: stored.position,
    generation,
    lost,
    suspect,
    isDuplicate,
    failing,
    refusalFailedAt,
  };
}
