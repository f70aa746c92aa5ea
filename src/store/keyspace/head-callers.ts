/**
 * Deduplicates commands on the leader by caller id and sequence number. A retried command gets its
 * original reply.
 *
 * Invariants:
 * - I1 A sequence number is evaluated at most once. A retry gets the first reply, or an error if
 *   that reply is gone.
 * - I2 An unknown caller id is refused. Using an id never registers it.
 * - I3 Only the user that registered a caller id can get its replies.
 * - I4 Logged replies and cached replies each have a limit in bytes, for all callers together.
 *
 * The reply of a command that failed or changed nothing is only cached. Suppose that such a command
 * is delayed on an old connection, while the client retries over a new one and acts on the reply.
 * The original must not take effect when it arrives. Memory is enough to prevent that, because the
 * old connection ends with this process. The cache does not cover commands that another member
 * forwards after a leader change.
 *
 * Source: Lee et al., RIFL (SOSP 2015) §3–4.
 */
import { fail, failure, type Failure } from "../../base/errors.ts";
import type { Identity } from "../../contract/auth.ts";
import {
  CALLER_WINDOW_MAX,
  type CallerStamp,
  type Command,
  type Reply,
} from "../../contract/requests.ts";
import { ownerOf, type Authority } from "./auth/authority.ts";
import type { Base } from "./base.ts";
import { Callers, type Caller, type StoredReply } from "./callers.ts";
import type { MetaChange } from "./effects.ts";
import type { Overlay } from "./overlay.ts";

/**
 * The interval at which a caller's activity is logged. After this long without a logged command,
 * the caller's next command is logged even if it changes nothing. This keeps the caller from being
 * closed as idle.
 */
const ACTIVITY_RECORD_MS = 30_000;
/** The maximum number of callers in one trim, so that it fits into a log entry. */
const TRIMMED_AT_ONCE = 4_096;

export class HeadCallers {
  readonly #base: Base;
  readonly #overlay: Overlay;
  readonly #authority: Authority;
  readonly #replyBytesMax: number;
  readonly #cache = new Callers();

  constructor(base: Base, overlay: Overlay, authority: Authority, replyBytesMax: number) {
    this.#replyBytesMax = replyBytesMax;
    this.#base = base;
    this.#overlay = overlay;
    this.#authority = authority;
  }

  /**
   * Looks up a command by its caller id and sequence number. Returns the stored reply if the
   * command is a retry, or an error if it is refused. Returns undefined if the command is new and
   * must be evaluated.
   */
  recall(command: Command, stamp: CallerStamp, identity: Identity): Reply | undefined {
    if (!this.#isOwner(stamp.id, identity)) {
      // A refused login owns no caller. Report the login, so that the client keeps its caller.
      const login =
        identity.kind === "refused"
          ? this.#authority.authorize(identity, { kind: "status" })
          : undefined;
      return { ok: false, failure: login ?? callerUnknown(stamp) };
    }
    const { id, sequence } = stamp;
    const stored = this.#base.callers.get(id);
    const cached = this.#cache.get(id) ?? this.#beginCache(id, stored);
    this.#cache.acknowledge(cached, stamp.firstUnacked);
    if (sequence > cached.newest && sequence >= cached.firstUnacked) {
      cached.newest = sequence;
      return checkWindow(stamp);
    }
    const known = this.#overlay.reply(id, sequence) ?? cached.replies.get(sequence);
    // The reply to a command of another kind could not be encoded.
    if (known?.request === command.kind) return known.reply;
    if (known !== undefined) return reused(stamp, "as another kind of command");
    if (sequence < cached.firstUnacked) return reused(stamp, "after it was acknowledged");
    if (sequence < Math.max(cached.trimmedBelow, stored?.trimmedBelow ?? 0))
      return { ok: false, failure: replyTrimmed(stamp) };
    return checkWindow(stamp);
  }

  #beginCache(id: bigint, stored: Caller | undefined): Caller {
    const cached = this.#cache.open(id, 0);
    cached.firstUnacked = stored?.firstUnacked ?? 1;
    cached.newest = stored?.newest ?? 0;
    return cached;
  }

  /** Caches a reply that is not written to the log. */
  keep({ id, sequence, firstUnacked }: CallerStamp, kept: StoredReply): void {
    this.#cache.record(id, sequence, firstUnacked, kept, 0);
    for (const each of this.#cache.toTrim(this.#replyBytesMax))
      this.#cache.trim(each.id, each.newest);
  }

  /** Returns the changes that bring the logged replies back within their limit. */
  trims(): readonly MetaChange[] {
    const { callers } = this.#base;
    if (callers.replyBytes <= this.#replyBytesMax || this.#overlay.isTrimmingReplies) return [];
    const largest = callers.toTrim(this.#replyBytesMax).slice(0, TRIMMED_AT_ONCE);
    return largest.map(({ id, newest }) => ({ kind: "repliesTrimmed", id, through: newest }));
  }

  /**
   * Reports whether the caller's activity must be logged now. Otherwise a caller whose commands
   * change nothing would appear idle.
   */
  needsActivityRecord(stamp: CallerStamp, time: number): boolean {
    const known = this.#base.callers.get(stamp.id);
    return known !== undefined && time - known.lastTime > ACTIVITY_RECORD_MS;
  }

  /**
   * Registers a caller id. If the id already exists, its stored replies are kept, because this
   * request may itself be a retry.
   */
  open(id: bigint, identity: Identity): readonly MetaChange[] {
    if (this.#overlay.caller(id) === undefined) {
      const owner = ownerOf(identity);
      return [owner === "" ? { kind: "callerOpened", id } : { kind: "callerOwned", id, owner }];
    }
    this.#requireOwner(id, identity);
    return [];
  }

  close(id: bigint, identity: Identity): readonly MetaChange[] {
    if (this.#overlay.caller(id) !== undefined) this.#requireOwner(id, identity);
    this.forget(id);
    return [{ kind: "callerClosed", id }];
  }

  /** Drops the cached replies of a caller that is being closed. */
  forget(id: bigint): void {
    this.#cache.close(id);
  }

  #isOwner(id: bigint, identity: Identity): boolean {
    const owner = this.#overlay.caller(id);
    return owner !== undefined && this.#authority.owns(identity, owner);
  }

  #requireOwner(id: bigint, identity: Identity): void {
    if (this.#isOwner(id, identity)) return;
    throw fail("PERMISSION_DENIED", {
      object: `caller ${id.toString(16)}`,
      what: "was opened by another user",
      remedy: "Open a caller under another id.",
    });
  }
}

function checkWindow(stamp: CallerStamp): Reply | undefined {
  if (stamp.sequence - stamp.firstUnacked < CALLER_WINDOW_MAX) return undefined;
  return { ok: false, failure: windowFull(stamp) };
}

function callerUnknown(stamp: CallerStamp): Failure {
  return failure("CALLER_UNKNOWN", {
    object: `caller ${stamp.id.toString(16)}`,
    what: `is unknown, so command ${stamp.sequence} may or may not have taken effect`,
    remedy: "Read the state before you retry. Connect again to get a new caller.",
  });
}

function replyTrimmed(stamp: CallerStamp): Failure {
  return failure("CALLER_UNKNOWN", {
    object: `caller ${stamp.id.toString(16)}`,
    what: `had more unacknowledged replies than the store keeps, so command ${stamp.sequence} may or may not have taken effect`,
    remedy: "Read the state before you retry. Send fewer commands with large replies at a time.",
  });
}

function reused(stamp: CallerStamp, how: string): Reply {
  const object = `caller ${stamp.id.toString(16)}`;
  const what = `command ${stamp.sequence} was sent again ${how}`;
  const remedy = "Give each command a new sequence number.";
  return { ok: false, failure: failure("PROTOCOL", { object, what, remedy }) };
}

function windowFull(stamp: CallerStamp): Failure {
  return failure("OVERLOADED", {
    object: `caller ${stamp.id.toString(16)}`,
    what: `has ${CALLER_WINDOW_MAX} commands with unacknowledged replies`,
    remedy: "Wait for replies before sending more.",
  });
}
