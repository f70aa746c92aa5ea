/**
 * Keeps one member in a registry. It follows the member's key, and writes it again whenever it is
 * missing, out of date, or attached to a lost session.
 *
 * Invariants:
 * - I1 After `join` has returned, only `leave` or closing the connection ends the registration.
 * - I2 Only the first write replaces another member with the same address. So two live processes
 *   with one address do not take it from each other in turns.
 * - I3 Every write carries the whole latest state. Repeating a version changes nothing.
 */
import { QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Session } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { TimeLimit } from "../../agreement/time-limit.ts";
import { processName } from "../../kit/worker/attempt-history.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import { follow } from "../../kit/object/follow.ts";
import { type Refused, withObjectName } from "../../kit/object/object.ts";
import { notFound } from "../../kit/object/results.ts";
import { retryRelease, undoLateJoin } from "../../kit/holds/retry-release.ts";
import { asIndefinite, isTemporary } from "../../kit/object/retry-waiting.ts";
import { toSessionError } from "../session/session-error.ts";
import { type Checking, repeatCheck, runCheck } from "./health-check.ts";
import { leave, memberKey, memberRecord, type Place, register } from "./procedures.ts";
import type { StoredRegistry } from "./stored-registry.ts";

export interface MemberChange<In> extends CallOptions {
  /** Replaces all metadata. */
  readonly meta?: In | undefined;
  /** A member is healthy while this is true and its check passes. */
  readonly healthy?: boolean | undefined;
}

/** A member of this process. It keeps the process alive until it leaves. */
export interface Registration<In = unknown> extends AsyncDisposable {
  readonly ok: true;
  readonly address: string;
  /** Why the member may be missing from the healthy members of a view, if that is known. */
  readonly problem: string | undefined;
  /**
   * Changes the given fields. Returns `replaced` while a newer member has the address, and
   * `not-found` after `leave`. Cost: 1 round trip and 1 flush.
   *
   * Errors: INVALID and TOO_LARGE (definite). Any other error is indefinite, because the change is
   * kept and stored when the backend returns.
   */
  update(
    change: MemberChange<In>,
  ): Promise<{ readonly ok: true } | Refused<"replaced" | "not-found">>;
  /**
   * Leaves the registry. Disposal does the same. Waits at most a second for the backend, and then
   * retries in the background. Idempotent, and never throws.
   */
  leave(): Promise<void>;
}

export interface Joining {
  readonly address: string;
  /** In its stored form. */
  readonly meta: unknown;
  readonly healthy: boolean;
  readonly checking: Checking | undefined;
}

const REPLACED = "a newer member has the same address";

export class OwnMember implements Registration {
  readonly ok = true;
  readonly address: string;
  readonly #on: StoredRegistry<unknown>;
  readonly #place: Place;
  readonly #holder: string;
  readonly #leaving = new AbortController();
  #meta: unknown;
  #healthy: boolean;
  #checkFailure: string | undefined;
  /** Why the stored member is missing or out of date. */
  #absence: string | undefined;
  #version = 0;
  /** The number of writes whose outcome is unknown. */
  #unanswered = 0;
  /** Settles when the metadata of all earlier updates has been validated. */
  #updates: Promise<unknown> = Promise.resolve();
  /** The session of the last write. */
  #session: Session | undefined;
  /** A member that still serves keeps its key in a lost session, until a new one has taken it. */
  readonly #sessionUses: (() => void)[] = [];
  /** Makes the loop read the key again. */
  #reread = new AbortController();
  #left: Promise<void> | undefined;
  #stopKeepingAlive = (): void => {};

  private constructor(on: StoredRegistry<unknown>, { address, meta, healthy }: Joining) {
    this.#on = on;
    this.address = address;
    this.#place = { prefix: on.prefix, address };
    this.#holder = randomId(on.layer.entropy);
    this.#meta = meta;
    this.#healthy = healthy;
  }

  static async join(
    on: StoredRegistry<unknown>,
    joining: Joining,
    call: CallOptions,
  ): Promise<Registration> {
    const member = new OwnMember(on, joining);
    const { checking } = joining;
    if (checking !== undefined)
      await TimeLimit.run(on, { ...call, timeoutMs: call.timeoutMs ?? Infinity }, async (limit) => {
        limit.waitingFor = "its first check";
        member.#noteCheck(await limit.race(() => runCheck(on, checking, limit.signal)));
      });
    await member.#write(call, true).catch((error: unknown) => {
      if (member.#unanswered > 0) void member.leave();
      else for (const end of member.#sessionUses) end();
      throw error;
    });
    const { signal, stop } = on.layer.anySignal([on.layer.stopping, member.#leaving.signal]);
    member.#stopKeepingAlive = on.layer.keepProcessAlive();
    // Closing waits for running callbacks. The member must get no new requests meanwhile.
    void member.#stayRegistered(signal).finally(() => {
      stop();
      void member.leave();
    });
    if (checking !== undefined) void member.#stayChecked(checking, signal);
    return member;
  }

  get problem(): string | undefined {
    const failure = this.#checkFailure;
    return this.#absence ?? (failure === undefined ? undefined : `its check failed: ${failure}`);
  }

  async update(change: MemberChange<unknown>): ReturnType<Registration["update"]> {
    const on = this.#on;
    requireCallOptions(on.object, change, { meta: true, healthy: true });
    const { meta, healthy, ...call } = change ?? {};
    if (healthy !== undefined) on.requireHealth(healthy);
    // A schema can be asynchronous. Updates still apply in the order of their calls.
    const updating = this.#updates.then(() => (meta === undefined ? undefined : on.toStored(meta)));
    this.#updates = updating.catch(() => {});
    const checked = await updating;
    if (this.#left !== undefined) return notFound(`member ${this.address}: it has left`);
    if (meta !== undefined) this.#meta = checked;
    this.#healthy = healthy ?? this.#healthy;
    return (await this.#publish(call))
      ? { ok: true }
      : { ok: false, reason: "replaced", why: REPLACED };
  }

  leave(): Promise<void> {
    return (this.#left ??= this.#leave());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.leave();
  }

  async #leave(): Promise<void> {
    this.#leaving.abort();
    for (const end of this.#sessionUses.splice(0)) end();
    const [{ layer }, session] = [this.#on, this.#session];
    const remove = (): Promise<boolean> =>
      this.#on.run(leave, { ...this.#place, holder: this.#holder });
    if (session !== undefined) {
      // A write without a reply could still arrive, and bring the member back.
      if (this.#unanswered > 0) undoLateJoin(layer, session, remove);
      await retryRelease(layer, session, remove);
    }
    this.#stopKeepingAlive();
  }

  /** Writes a change. If that fails, the loop takes over. */
  async #publish(call: CallOptions): Promise<boolean> {
    // The stored member is out of date from now on, even if no session can be opened.
    this.#version++;
    try {
      return await this.#write(call, false);
    } catch (error) {
      this.#reread.abort();
      throw asIndefinite(error);
    }
  }

  async #write(call: CallOptions, takesOver: boolean): Promise<boolean> {
    const [on, { signal }] = [this.#on, call];
    const time = new CallTime(on.layer.clock, call, 0);
    const session = await withObjectName(on, on.layer.session(signal, time.requestTimeoutMs));
    if (this.#left !== undefined) return true;
    if (session !== this.#session) {
      this.#version++;
      this.#sessionUses.push(session.retain());
    }
    this.#session = session;
    const args = {
      ...this.#place,
      meta: this.#meta,
      healthy: this.#healthy && this.#checkFailure === undefined,
      by: processName(on),
      lease: String(session.lease),
      holder: this.#holder,
      version: this.#version,
      takesOver,
    };
    this.#unanswered++;
    try {
      const isOwn = await on.run(register, args, { signal, timeoutMs: time.requestTimeoutMs });
      this.#unanswered--;
      if (session === this.#session)
        for (const end of this.#sessionUses.splice(0, this.#sessionUses.length - 1)) end();
      return isOwn;
    } catch (error) {
      if (QuorateError.is(error) && error.outcome === "definite") this.#unanswered--;
      throw toSessionError(session, error);
    }
  }

  async #stayRegistered(stop: AbortSignal): Promise<void> {
    const backoff = new Backoff(this.#on.layer);
    while (!stop.aborted) {
      try {
        await this.#followKey(await this.#on.layer.session(stop), stop);
      } catch (error) {
        const isMoved = QuorateError.is(error, "MOVED");
        if (!stop.aborted) this.#noteAbsence(errorText(error), !isTemporary(error), isMoved);
      }
      if (this.#absence === undefined) backoff.reset();
      await backoff.pause(stop);
    }
  }

  /** Repairs the key after each change, until the session is lost or another write has failed. */
  async #followKey(session: Session, stop: AbortSignal): Promise<void> {
    this.#reread = new AbortController();
    const following = this.#on.layer.anySignal([stop, session.signal, this.#reread.signal]);
    const { signal } = following;
    try {
      for await (const { kv, isRead } of follow(this.#on, memberKey(this.#place), { signal })) {
        const state = this.#stateOf(kv, session, isRead === true);
        if (state === "stale") this.#version++;
        const isOwn =
          state === "current" || (state !== "replaced" && (await this.#write({}, false)));
        this.#noteAbsence(isOwn ? undefined : REPLACED, true);
      }
    } finally {
      following.stop();
    }
    if (!stop.aborted) session.signal.throwIfAborted();
  }

  #stateOf(kv: KeyValue | undefined, { lease }: Session, isRead: boolean): KeyState {
    if (kv === undefined) return "behind";
    const stored = memberRecord.read(kv);
    if (stored?.holder !== this.#holder) return "replaced";
    if (kv.lease !== lease) return (stored.version ?? 0) < this.#version ? "behind" : "stale";
    // A watch also delivers earlier writes of this member. Repairing those would never end.
    return isRead && stored.version !== this.#version ? "behind" : "current";
  }

  async #stayChecked(checking: Checking, stop: AbortSignal): Promise<void> {
    for await (const failure of repeatCheck(this.#on, checking, stop))
      if (this.#noteCheck(failure)) this.#publish({}).catch(() => {});
  }

  /** Records the result of a check. Reports whether the member's health has changed. */
  #noteCheck(failure: string | undefined): boolean {
    const hasChanged = (failure === undefined) !== (this.#checkFailure === undefined);
    this.#checkFailure = failure;
    if (hasChanged && failure !== undefined)
      warn(this.#on, `the health check of ${this.address} failed`, failure);
    return hasChanged;
  }

  #noteAbsence(absence: string | undefined, isWorthLogging: boolean, isUrgent = false): void {
    const { logger = isUrgent ? this.#on.layer.standardError : undefined } = this.#on.layer;
    if (absence !== undefined && absence !== this.#absence && isWorthLogging)
      warn(this.#on, `${this.address} is not registered, and will join again`, absence, logger);
    this.#absence = absence;
  }
}

/**
 * A key that is `behind` lacks the latest write, which may have arrived since the read. A `stale`
 * key has that write with another lease, so only a new version replaces it.
 */
type KeyState = "current" | "behind" | "stale" | "replaced";
