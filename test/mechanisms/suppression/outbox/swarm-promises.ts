/** What the guides promise of an outbox, checked against what its users see. */
import type { JobFacts, JobInfo, OutboxHandle } from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";
import type { Sending } from "./swarm-program.ts";
import { checkCounts } from "../../swarm/counts.ts";

/** A message whose `publish` was accepted or is under way. Its payload is its index. */
export interface Sent extends Sending {
  readonly id: string;
  readonly sentAt: number;
  token: number;
  runs: number;
  isDelivered?: boolean;
  cancelledAt?: number;
  /** Set once an operator may have retried the message, which takes it out of its order. */
  wasRetried?: boolean;
  /** These two hold since the latest retry. */
  wasSeenFailed?: boolean;
  wasTold?: boolean;
}

export class Promises {
  readonly sent: Sent[] = [];
  pausedAt = Infinity;
  readonly #world: World;
  readonly #box: OutboxHandle<number>;

  constructor(world: World, box: OutboxHandle<number>) {
    [this.#world, this.#box] = [world, box];
  }

  /** Call this when a handler starts, or a caller has claimed a message. */
  began(given: JobFacts & { payload: number }): Sent {
    const { id, payload, token, key, attempt, maxAttempts, addedAt } = given;
    const [world, message] = [this.#world, this.sent[payload] as Sent];
    const isAfter = (atMs = Infinity): boolean => world.now() > atMs + world.slackMs;
    world.check("same-id", id === message.id, () => `${message.id} came as ${id}`);
    world.check("rollback-sends-nothing", message.tx !== "rollback", () => id);
    const lost = maxAttempts - (message.attempts ?? Number.MAX_SAFE_INTEGER);
    const isItsTime =
      Number(addedAt) + world.slackMs >= message.sentAt &&
      Number(addedAt) <= world.now() + world.slackMs;
    const isTrue = key === message.key && isItsTime && lost >= 0 && lost < attempt;
    world.check("facts-are-true", isTrue, () => JSON.stringify(given));
    world.check("tokens-grow", token > message.token, () => id);
    world.check("pause-starts-nothing", !isAfter(this.pausedAt), () => id);
    world.check("cancelled-never-starts", !isAfter(message.cancelledAt), () => id);
    world.check("end-is-final", message.wasSeenFailed !== true, () => `${id} runs again`);
    [message.token, message.runs] = [token, message.runs + 1];
    if (message.key !== undefined) this.#checkOrder(message, payload).catch(() => {});
    return message;
  }

  async #checkOrder({ id, key }: Sent, index: number): Promise<void> {
    const before = this.sent.slice(0, index).findLast((m) => m.key === key && m.tx !== "rollback");
    if (before === undefined) return;
    const state = (await this.#box.get(before.id))?.state ?? "failed";
    // "Later jobs can pass a job … that has failed for good" (queue.md).
    const holds = state === "failed" || mayBeRequeued(before);
    this.#world.check("key-order", holds, () => `${id} began while ${before.id} is ${state}`);
  }

  /** Call this when `onError` says that a message has failed for good. */
  told(payload: number): void {
    const message = this.sent[payload] as Sent;
    message.wasTold = true;
    // "A final failure reaches `onError` at least once" (queue.md), so also after a retry.
    if (message.wasRetried !== true) message.wasSeenFailed = true;
  }

  /** Call this before an operator retries a message. */
  retries(message: Sent): void {
    Object.assign(message, { wasRetried: true, wasSeenFailed: false });
  }

  /** Lists the messages, and compares them with what their publishers and relays were told. */
  async look(): Promise<readonly JobInfo<number>[]> {
    const [world, found] = [this.#world, new Map<string, JobInfo<number>>()];
    const failedBefore = this.sent.filter(({ wasSeenFailed }) => wasSeenFailed);
    for await (const info of this.#box.list()) found.set(info.id, info);
    for (const message of this.sent) {
      const [{ id, tx, isDelivered, cancelledAt }, info] = [message, found.get(message.id)];
      world.check("rollback-sends-nothing", tx !== "rollback" || info === undefined, () => id);
      // "A cancelled job is deleted when its handler ends" (workers.md).
      const isLeaving = info === undefined || info.state === "running";
      world.check("cancel-deletes", cancelledAt === undefined || isLeaving, () => id);
      if (cancelledAt !== undefined || tx === "rollback") continue;
      world.check("nothing-is-lost", info !== undefined || isDelivered === true, () => id);
      const isFailed = info?.state === "failed";
      const what = (): string => `${id} had failed, and is now ${info?.state ?? "delivered"}`;
      world.check("end-is-final", isFailed || !failedBefore.includes(message), what);
      if (!isFailed) continue;
      message.wasSeenFailed = true;
      const [{ attempts, lostClaims }, limit = Infinity] = [info, message.attempts];
      // "A job fails after `max(attempts, 3)` lost claims" (workers.md).
      const hasCause = attempts - lostClaims >= limit || lostClaims >= Math.max(limit, 3);
      world.check("failure-has-cause", hasCause, () => JSON.stringify(info));
    }
    await checkCounts(world, "outbox/o/");
    for (const { id, state } of await this.#box.lastEnded()) {
      const { isDelivered = false } = this.sent.find((each) => each.id === id) ?? {};
      world.check("last-ends-are-true", state !== "done" || isDelivered, () => id);
    }
    return [...found.values()];
  }

  /** Returns the messages that a receiver would accept, and that have not ended. */
  async overdue(timeoutMs: number): Promise<readonly string[]> {
    const open = (await this.look()).filter(({ state }) => state !== "failed");
    // "From its fifth lost claim, a job or message with attempts left is delayed" (queue.md).
    for (const { id, state, lostClaims, error } of open)
      if (state === "delayed" && lostClaims >= 5 && error?.includes("stopped reporting"))
        await this.#box.retry(id);
    const neverEnds = ({ payload }: JobInfo<number>): boolean => {
      const { ms = 0, attempts } = this.sent[payload ?? 0] as Sent;
      return attempts === undefined && (ms === "for ever" || ms >= timeoutMs);
    };
    // "A message is retried indefinitely, about once a minute, and later messages with its key wait"
    // (outbox.md).
    const isBlocked = ({ key, payload = 0 }: JobInfo<number>, at: number): boolean => {
      const ahead = mayBeRequeued(this.sent[payload] as Sent) ? open : open.slice(0, at);
      return key !== undefined && ahead.some((info) => info.key === key && neverEnds(info));
    };
    return open.filter((info, at) => !neverEnds(info) && !isBlocked(info, at)).map(({ id }) => id);
  }

  untold(): readonly string[] {
    // "If you cancel a failed job first, its failure may not be reported" (queue.md).
    return this.sent
      .filter((m) => m.wasSeenFailed && m.wasTold !== true && m.cancelledAt === undefined)
      .map(({ id }) => id);
  }
}

/** Only a message with a limit on its attempts can fail for good. */
function mayBeRequeued({ wasRetried, attempts }: Sent): boolean {
  return wasRetried === true && attempts !== undefined;
}
