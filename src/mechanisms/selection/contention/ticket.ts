/**
 * A ticket is one call's place in the queue of each of its locks. `acquire.ts` and `lease.ts`
 * decide when to join, check and leave. The ticket sends those requests.
 *
 * Each request covers all queues in one transaction. etcd refuses a transaction that writes after
 * it has read about 120 keys. On a longer queue, `#enterIfFree` and `#resize` use several requests.
 */
import { QuorateError } from "../../../base/errors.ts";
import type { CallOptions, SendOptions } from "../../../contract/keyspace.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import {
  asUrgent,
  attachObjectName,
  runProcedure,
  withObjectName,
} from "../../kit/object/object.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import type { HoldInit } from "../../kit/holds/session-hold.ts";
import { whyBlocked } from "./api.ts";
import type { QueuePosition } from "./contenders.ts";
import type { ContenderRecord } from "./layout.ts";
import { Line } from "./line.ts";
import type { Queues } from "./lock-object.ts";
import {
  check,
  detach,
  enter,
  type EnterArgs,
  extend,
  leave,
  resize,
  stamp,
} from "./procedures.ts";
import { QueueCopy } from "./queue-copy.ts";
import { waitsKey } from "./wait-records.ts";

/** The fields of a contender's record that the caller chooses. */
export interface Claim extends Pick<
  ContenderRecord,
  "label" | "slowMs" | "mode" | "weight" | "value" | "revocable" | "turnAt" | "arrived"
> {
  /**
   * A plain value that etcd programs can read. It is stored at the caller's key instead of the
   * usual JSON record.
   */
  readonly raw?: string | undefined;
  /** For a call that joins again: the time of its first join, on the backend's clock. */
  readonly since?: number | undefined;
}

/** The outcome of a successful attempt. */
export interface Acquired extends HoldInit {
  readonly claim: Claim;
}

/** Has no `expiresAt` if the keys are gone. */
interface Deadline {
  readonly expiresAt?: number | undefined;
}

type How = Pick<EnterArgs, "lease" | "queue" | "ttlMs">;

export class Ticket {
  readonly on: Queues;
  /** The end of each key, after the prefix of its lock. */
  readonly id: string;
  readonly keys: HoldInit["keys"];
  readonly #held: readonly string[] | undefined;
  /** The arguments that name the keys. */
  readonly #named: { readonly key: string; readonly others: readonly string[] | undefined };
  /** Set if a semaphore's queue was too long to read when the call joined. */
  #isLong: true | undefined;

  /** `held` has the keys of the locks named in `within`. */
  constructor(on: Queues, id: string, held?: readonly string[]) {
    this.on = on;
    this.id = id;
    this.#held = held;
    const key = on.prefix + id;
    const others = on.prefixes?.slice(1).map((prefix) => prefix + id) ?? [];
    this.keys = [key, ...others];
    this.#named = { key, others: others.length > 0 ? others : undefined };
  }

  /** The prefix of each lock, in the order of `keys`. */
  get prefixes(): readonly string[] {
    return this.on.prefixes ?? [this.on.prefix];
  }

  withId(id: string): Ticket {
    return new Ticket(this.on, id, this.#held);
  }

  /** Splits a ticket for several locks into one for the lock `at`, and one for the others. */
  split(at: number): readonly [Ticket, Ticket] {
    const part = (has: (name: string, index: number) => boolean): Queues => {
      const names = this.on.names?.filter(has) ?? [];
      const prefixes = this.prefixes.filter(has);
      return { ...this.on, names, prefixes, prefix: prefixes[0] as Queues["prefix"] };
    };
    const one = part((_, each) => each === at);
    const others = part((_, each) => each !== at);
    return [new Ticket(one, this.id, this.#held), new Ticket(others, this.id)];
  }

  /** `call` returns the options of each request. The caller may still wait for `waitMs`. */
  join(
    { raw, label, slowMs, mode, weight, value, revocable, turnAt, arrived, since }: Claim,
    { lease, queue, ttlMs }: How,
    call: () => CallOptions,
    waitMs = 0,
  ): Promise<QueuePosition> {
    const { layer, prefix, prefixes, rule, etcdName } = this.on;
    const { service, host, pid } = layer.identity;
    const record = {
      layout: 1 as const,
      service,
      host,
      pid,
      label,
      slowMs,
      mode,
      weight,
      value,
      revocable,
      with: prefixes,
      turnAt,
      arrived,
    };
    const { key, others } = this.#named;
    const held = this.#held;
    const hasCopies = this.#lines.every((line) => line !== undefined) || undefined;
    // Skip reading the queues if possible, because the read conflicts with other commits. A call
    // that can time out needs it to name the holder. A semaphore needs it to know if it is in use.
    const skipsQueues = hasCopies && waitMs === Infinity && rule.kind !== "permits";
    const args = {
      key,
      others,
      lease,
      queue,
      ttlMs,
      prefix,
      record,
      rule,
      raw,
      since,
      held,
      etcdName,
      hasCopies,
      skipsQueues,
    };
    if (rule.kind === "permits") return this.#enterSemaphore(args, rule.permits, call);
    return this.#enter(args, call);
  }

  async #enterSemaphore(
    args: EnterArgs,
    permits: number,
    call: () => CallOptions,
  ): Promise<QueuePosition> {
    const position = await this.#enter(args, call);
    if (position.queues?.[0] === null) this.#isLong = true;
    if (position.outdated !== true) return position;
    await this.#resize(permits, call);
    // Join again, and accept the stored number of permits. If another call has resized the
    // semaphore in between, that newer number wins.
    return await this.#enter({ ...args, settled: true }, call);
  }

  /** For each queue, the connection's line in it, if there is one. */
  get #lines(): readonly (Line | undefined)[] {
    const { layer, rule } = this.on;
    return this.prefixes.map((prefix) => Line.of({ layer, prefix, rule }));
  }

  #enter(args: EnterArgs, call: () => CallOptions): Promise<QueuePosition> {
    return args.queue ? this.#run(enter, args, call()) : this.#enterIfFree(args, call);
  }

  async #enterIfFree(args: EnterArgs, call: () => CallOptions): Promise<QueuePosition> {
    try {
      return await this.#run(enter, args, call());
    } catch (error) {
      if (!QuorateError.is(error, "TOO_MANY_OPERATIONS")) throw error;
    }
    // The call could acquire, but the queue is too long for one etcd transaction. Join the queue,
    // and leave it if the call would have to wait.
    const joined = await this.#run(enter, { ...args, queue: true }, call());
    if (joined.state !== "waits") return joined;
    try {
      const position = await this.check(Number(joined.created), true, call());
      if (position.state === "owns") return position;
      await this.leave(Number(joined.created), call());
      return { ...position, state: "refused" };
    } catch (error) {
      // The key may still be in the queue. An indefinite error makes the caller remove it.
      throw asIndefinite(error);
    }
  }

  async #resize(permits: number, call: () => CallOptions): Promise<void> {
    const args = { prefix: this.on.prefix, permits };
    try {
      return void (await this.#run(resize, args, call()));
    } catch (error) {
      if (!QuorateError.is(error, "TOO_MANY_OPERATIONS")) throw error;
    }
    const youngestHolder = async (revision?: number): Promise<number> => {
      const { holders } = await withObjectName(this.on, QueueCopy.read(this.on, call(), revision));
      return [...holders.values()].at(-1)?.created ?? 0;
    };
    const kept = await youngestHolder();
    const { revision } = await runProcedure(this.on, resize, { ...args, kept }, call());
    // A waiter may have become a holder between the read and the change.
    const last = await youngestHolder(revision - 1);
    if (last > kept) await this.#run(resize, { ...args, kept: last }, call());
  }

  /** Reads the current position. Without `whole`, it does not read a long queue. */
  check(created: number, whole: boolean, call: CallOptions): Promise<QueuePosition> {
    const { prefix, rule, etcdName } = this.on;
    const args = { ...this.#named, created, prefix, rule, held: this.#held, etcdName, whole };
    return this.#run(check, args, asUrgent(call)).catch((error: unknown) => {
      if (args.held === undefined || !QuorateError.is(error, "TOO_LARGE")) throw error;
      // The call may be healthy, so it waits without the deadlock search (DLK-4).
      return this.#run(check, { ...args, held: undefined }, asUrgent(call));
    });
  }

  /**
   * Deletes the keys with the create revision `created`. 0 matches any revision. "lease" matches
   * only keys with a deadline.
   */
  leave(created: number | "lease", call?: CallOptions): Promise<{ readonly left: boolean }> {
    const { prefix, rule } = this.on;
    const which = created === "lease" ? { created: 0, onlyLease: true } : { created };
    const waits = this.#held?.map((each) => waitsKey(each, this.id));
    const semaphore = rule.kind === "permits" ? prefix : undefined;
    const { key, others } = this.#named;
    const isLong = this.#isLong;
    // Without a revision, this request may undo a join in flight, and must stay behind that join in
    // the send queue. A release has a revision, and passes the joins.
    const options = which.created === 0 ? call : asUrgent(call);
    return this.#run(leave, { key, others, ...which, waits, semaphore, isLong }, options);
  }

  detach(created: number, ttlMs: number, call: CallOptions): Promise<Deadline> {
    return this.#run(detach, { ...this.#named, created, ttlMs }, asUrgent(call));
  }

  stamp(created: number, heldMs: number): Promise<null> {
    return this.#run(stamp, { ...this.#named, created, heldMs });
  }

  extend(ttlMs: number, call?: CallOptions): Promise<Deadline> {
    return this.#run(extend, { ...this.#named, ttlMs }, asUrgent(call));
  }

  whyBlocked(position: QueuePosition): string {
    const name = this.on.names?.[position.at ?? 0];
    return (name === undefined ? "" : `${name}: `) + whyBlocked(position);
  }

  async #run<A, R>(procedure: Procedure<A, R>, args: A, call: SendOptions = {}): Promise<R> {
    const { keyspace, prefix } = this.on.layer;
    const { signal, timeoutMs, priority } = call;
    try {
      return (await keyspace.run(procedure, args, { signal, timeoutMs, priority, prefix })).result;
    } catch (error) {
      throw attachObjectName(this.on, error);
    }
  }
}
