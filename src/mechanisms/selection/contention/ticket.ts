/**
 * A ticket is one call's place in a lock's queue. `acquire.ts` decides when to join, check and
 * leave. The ticket sends those requests.
 *
 * Releasing a lock wakes at most two waiters. Releasing a semaphore wakes every waiter.
 */
import type { CallOptions, ProcedureResult } from "../../../contract/keyspace.ts";
import type { Session } from "../../../contract/layer.ts";
import type { CallTime } from "../../kit/call-time.ts";
import { type PrimitiveObject, runProcedure } from "../../kit/object.ts";
import type { HoldInit } from "../../kit/session-hold.ts";
import { whyBlocked } from "./api.ts";
import type { QueuePosition } from "./contenders.ts";
import { contenderKey, type ContenderRecord } from "./layout.ts";
import type { LockObject } from "./lock-object.ts";
import { permitsKey } from "./permits.ts";
import { check, enter, type EnterArgs, leave, resize } from "./procedures.ts";
import { awaitSuccession, type Wait } from "./succession.ts";
import { waitsKey } from "./wait-records.ts";
import { predecessorTrigger, type Trigger } from "./wake-up.ts";

/** The fields of a contender's record that the caller chooses. */
export interface Claim extends Pick<
  ContenderRecord,
  "label" | "mode" | "weight" | "value" | "revocable"
> {
  /**
   * A plain value that etcd programs can read. It is stored at the caller's key instead of the
   * usual JSON record.
   */
  readonly raw?: string | undefined;
}

/** One attempt to acquire, in one session. */
export interface Attempt {
  readonly on: Pick<PrimitiveObject, "layer" | "object">;
  readonly session: Session;
  readonly claim: Claim;
  /** The keys of the locks named in `within`. */
  readonly held: readonly string[] | undefined;
  /** If false, the call joins only if it gets the lock at once. */
  readonly mayWait: boolean;
  readonly time: CallTime;
  readonly signal: AbortSignal | undefined;
}

/** The outcome of a successful attempt. */
export interface Acquired extends HoldInit {
  readonly claim: Claim;
}

export type PositionReply = ProcedureResult<QueuePosition>;

export interface Ticket {
  /** The contender's key in each queue. */
  readonly keys: HoldInit["keys"];
  join(): Promise<PositionReply>;
  /**
   * Waits until the position `last` may have changed. Returns true if events prove that the waiter
   * holds the lock, and false if it must run `check`.
   */
  awaitChange(last: PositionReply, wait: Wait): Promise<boolean>;
  /** Reads the current position. `created` is the create revision of the keys. */
  check(created: number, signal: AbortSignal): Promise<PositionReply>;
  /** Deletes the keys if their create revision is `created`. 0 matches any revision. */
  leave(created: number): Promise<unknown>;
  whyBlocked(position: QueuePosition): string;
}

/** Runs `enter`. First stores the caller's number of permits, if a semaphore has another number. */
export async function enterQueue(
  on: LockObject,
  args: EnterArgs,
  time: CallTime,
  signal: AbortSignal | undefined,
): Promise<PositionReply> {
  const { prefix, rule } = on;
  const call = (): CallOptions => ({ signal, timeoutMs: time.requestTimeoutMs });
  const reply = await runProcedure(on, enter, args, call());
  if (reply.result.outdated !== true || rule.kind !== "permits") return reply;
  await runProcedure(on, resize, { prefix, permits: rule.permits }, call());
  // Join again, and accept the stored number of permits. If another call has resized the
  // semaphore in between, that newer number wins.
  return await runProcedure(on, enter, { ...args, settled: true }, call());
}

/** A place in the queue of one object. `q.locks` uses a `MultiTicket` instead. */
export class SingleTicket implements Ticket {
  readonly keys: readonly [string];
  readonly #on: LockObject;
  readonly #attempt: Attempt;

  /** `key` replaces the key that is derived from the session. */
  constructor(on: LockObject, attempt: Attempt, key?: string) {
    const { session } = attempt;
    this.keys = [key ?? contenderKey(on.prefix, session.lease, session.nextHold())];
    this.#on = on;
    this.#attempt = attempt;
  }

  async join(): Promise<PositionReply> {
    const [key] = this.keys;
    const { layer, prefix, rule, etcdName } = this.#on;
    const { session, claim, held, mayWait, time, signal } = this.#attempt;
    const { raw, ...fields } = claim;
    const record = { layout: 1 as const, ...layer.identity, ...fields };
    const lease = session.lease.toString();
    const within = held && { held, places: [{ prefix, key }], rule };
    const args = { prefix, key, lease, record, rule, queue: mayWait, raw, within, etcdName };
    return await enterQueue(this.#on, args, time, signal);
  }

  async awaitChange({ result, revision }: PositionReply, wait: Wait): Promise<boolean> {
    const { ahead } = result;
    // A waiter that holds other locks needs `check`, which detects deadlocks.
    if (ahead !== undefined && this.#attempt.held === undefined)
      return await awaitSuccession(this.#on, { key: this.keys[0], ahead, revision }, wait);
    await wait(this.#triggers(result), revision);
    return false;
  }

  /** Returns the events that can change a position. With none, the waiter checks again at once. */
  #triggers({ behind }: QueuePosition): readonly Trigger[] {
    const { prefix, rule } = this.#on;
    if (behind === undefined) return [];
    if (rule.kind !== "permits") return [predecessorTrigger(behind)];
    // Any release, or a higher limit, can provide the missing permits.
    return [{ key: prefix, isPrefix: true, without: "put" }, { key: permitsKey(prefix) }];
  }

  async check(created: number, signal: AbortSignal): Promise<PositionReply> {
    const { prefix, rule, etcdName } = this.#on;
    const args = { key: this.keys[0], created, prefix, rule, held: this.#attempt.held, etcdName };
    const timeoutMs = this.#attempt.time.requestTimeoutMs;
    return await runProcedure(this.#on, check, args, { signal, timeoutMs });
  }

  leave(created: number): Promise<unknown> {
    const [key] = this.keys;
    const { prefix, rule } = this.#on;
    const { session, held } = this.#attempt;
    const waits = held?.map((each) => waitsKey(each, key.slice(prefix.length)));
    const semaphore = rule.kind === "permits" ? prefix : undefined;
    const options = { timeoutMs: session.ttlMs };
    return runProcedure(this.#on, leave, { key, created, waits, semaphore }, options);
  }

  whyBlocked(position: QueuePosition): string {
    return whyBlocked(position);
  }
}
