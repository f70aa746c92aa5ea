/**
 * A lock workload for a simulated cluster, built on the `selection` procedures. A client waits for
 * a lock and writes to a resource. It then releases the lock, or sometimes abandons it. Each lock
 * is held with a renewed lease or a fixed deadline.
 *
 * Each client uses its own clock to decide whether its lock is still valid. While the lock is
 * valid, the workload asserts that there is no other holder. A client relies on only part of the
 * TTL, to allow for drift. Machine clocks can drift by 10% either way, and the store's clock can
 * drift by another 10%.
 */
import { assert } from "../../../src/base/assert.ts";
import { decodeData, encodeArgs } from "../../../src/contract/json-data.ts";
import type { Procedure } from "../../../src/contract/procedure.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import { enter, leave, check } from "../../../src/mechanisms/selection/contention/procedures.ts";
import type { QueuePosition } from "../../../src/mechanisms/selection/contention/contenders.ts";
import { accepts, type Guarded } from "../../../src/mechanisms/selection/guard/guard.ts";
import type { RetryingClient } from "./retrying-client.ts";

const LOCKS = 2;
const TTL_MS = 700;
/** The fraction of the TTL that a holder relies on. */
const TRUSTED_FRACTION = 0.65;
const RULE = { kind: "first" } as const;

/** The resource that a lock protects. Writes to it may arrive late. */
export class Resource {
  #last: Guarded | undefined;

  /** Attempts a write and reports whether it was accepted. */
  tryWrite(token: number, holder: string, checks: boolean): boolean {
    if (!accepts(this.#last, token, holder)) return !checks;
    this.#last = { token, holder };
    return true;
  }
}

export async function runLockWorkload(
  client: RetryingClient,
  resources: Map<string, Resource>,
): Promise<void> {
  for (let round = 1; !client.isStopped; round++) {
    const lock = `lock-${client.random.below(LOCKS)}`;
    let resource = resources.get(lock);
    if (resource === undefined) resources.set(lock, (resource = new Resource()));
    await new Ownership(client, lock, resource, round).run();
    await client.sleep(client.random.below(60));
  }
}

/** One attempt to hold a lock, from the lease grant to the release. */
class Ownership {
  readonly #client: RetryingClient;
  readonly #lock: string;
  readonly #resource: Resource;
  readonly #round: number;
  readonly #byDeadline: boolean;
  #lease = 0n;
  /** The client's lock key is certain to exist until this time, in ms. */
  #sureUntil = 0;

  constructor(client: RetryingClient, lock: string, resource: Resource, round: number) {
    this.#client = client;
    this.#lock = lock;
    this.#resource = resource;
    this.#round = round;
    this.#byDeadline = client.random.chance(1, 4);
  }

  get #prefix(): string {
    return `q/${this.#lock}/`;
  }
  get #key(): string {
    return `${this.#prefix}${this.#client.id}-${this.#round}`;
  }
  get #isSure(): boolean {
    return this.#client.nowMs < this.#sureUntil;
  }

  async run(): Promise<void> {
    const { recording } = this.#client.world;
    if (!this.#byDeadline && !(await this.#grant())) return;
    const op = recording.recordCall(`c${this.#client.id}`, { kind: "acquire", name: this.#lock });
    const entered = await this.#enter();
    const position = entered?.state === "waits" ? await this.#wait(entered) : entered;
    if (position === undefined || (position.state === "owns" && !this.#isSure))
      return recording.record({ type: "indefinite", op });
    if (position.state !== "owns") return recording.record({ type: "definite", op });
    const place = Number(position.created);
    const token = position.tokenBase + place;
    recording.recordResult(op, { token, place });
    await this.#hold(token);
    await this.#release(token, place);
  }

  /** Returns the time from which the client measures the TTL. */
  #ttlStart(sentAt: number): number {
    return this.#client.world.rules.countsFromRequest ? sentAt : this.#client.nowMs;
  }

  async #grant(): Promise<boolean> {
    this.#lease = BigInt(this.#client.id) * 1_000_000n + BigInt(this.#round);
    const sentAt = this.#client.nowMs;
    const granted = { kind: "leaseGrant", id: this.#lease, ttlMs: TTL_MS } as const;
    if ((await this.#client.execute(granted)) === undefined) return false;
    this.#sureUntil = this.#ttlStart(sentAt) + TTL_MS * TRUSTED_FRACTION;
    return true;
  }

  async #renew(): Promise<void> {
    if (this.#byDeadline) return;
    const sentAt = this.#client.nowMs;
    const reply = await this.#client.send({ kind: "leaseKeepAlive", id: this.#lease });
    const left = reply?.ok === true && "ttlMs" in reply.response ? reply.response.ttlMs : 0;
    if (left <= 0) this.#sureUntil = 0;
    else
      this.#sureUntil = Math.max(
        this.#sureUntil,
        this.#ttlStart(sentAt) + TTL_MS * TRUSTED_FRACTION,
      );
  }

  async #run<A, R>(procedure: Procedure<A, R>, args: A): Promise<R | undefined> {
    const given = encodeArgs(args, procedure.name);
    const response = await this.#client.execute({
      kind: "run",
      procedure: procedure.name,
      args: given,
    });
    return response !== undefined && "result" in response
      ? (decodeData(response.result as Bytes) as R)
      : undefined;
  }

  async #enter(): Promise<QueuePosition | undefined> {
    const sentAt = this.#client.nowMs;
    const entered = await this.#run(enter, {
      prefix: this.#prefix,
      key: this.#key,
      lease: String(this.#lease),
      record: { layout: 1, service: "swarm", host: "", pid: this.#client.id },
      rule: RULE,
      // Do not queue with a fixed deadline, because the deadline could pass during the wait.
      queue: !this.#byDeadline,
      ttlMs: this.#byDeadline ? TTL_MS : undefined,
    });
    if (this.#byDeadline) this.#sureUntil = this.#ttlStart(sentAt) + TTL_MS * TRUSTED_FRACTION;
    return entered;
  }

  /** Polls until the client holds the lock, loses its place in the queue or gives up. */
  async #wait({ created }: QueuePosition): Promise<QueuePosition | undefined> {
    const { random, world } = this.#client;
    for (let left = 2 + random.below(30); left > 0 && !this.#client.isStopped; left--) {
      await this.#client.sleep(10 + random.below(60));
      if (random.chance(2, 3)) await this.#renew();
      const args = { prefix: this.#prefix, key: this.#key, created: Number(created), rule: RULE };
      const found = await this.#run(check, args);
      if (found === undefined || found.state === "owns") return found;
      if (found.state !== "absent") continue;
      if (world.rules.rechecksQueue || found.waiting > 0) return found;
      // The injected bug: the client assumes that it holds the lock because no waiter is ahead of
      // it.
      this.#sureUntil = this.#client.nowMs + TTL_MS * TRUSTED_FRACTION;
      return { ...found, state: "owns", created };
    }
    await this.#run(leave, { key: this.#key, created: Number(created) });
    return { state: "refused", created: 0, tokenBase: 0, now: 0, waiting: 0 };
  }

  /**
   * Writes to the resource as long as the client is certain that it holds the lock. Sometimes makes
   * one late write after that.
   */
  async #hold(token: number): Promise<void> {
    const { random } = this.#client;
    for (let left = 1 + random.below(8); left > 0 && this.#isSure; left--) {
      this.#act(token);
      await this.#client.sleep(random.below(120));
      if (random.chance(1, 2)) await this.#renew();
      if (this.#isSure) this.#act(token);
    }
    // Simulate a write that is delayed because the holder was paused.
    if (random.chance(1, 4)) {
      await this.#client.sleep(random.below(1_500));
      await this.#write(token);
    }
  }

  #act(token: number): void {
    const { acted } = this.#client.world.facts;
    const last = acted.get(this.#lock) ?? 0;
    assert(
      token >= last,
      `${this.#lock}: c${this.#client.id} believes it holds the lock with token ${token}, but token ${last} was already used`,
    );
    acted.set(this.#lock, token);
    this.#write(token).catch(() => {});
  }

  async #write(token: number): Promise<void> {
    const { world, random } = this.#client;
    const holder = this.#key;
    const call = { kind: "guarded", resource: this.#lock, token, holder } as const;
    const op = world.recording.recordCall(`c${this.#client.id}`, call);
    await this.#client.sleep(random.below(40));
    const accepted = this.#resource.tryWrite(token, holder, world.rules.resourceChecks);
    world.recording.recordResult(op, { accepted });
  }

  async #release(token: number, created: number): Promise<void> {
    const { recording } = this.#client.world;
    // Sometimes abandon the lock, as a crashed client would, and let it expire.
    if (this.#client.random.chance(1, 4)) return;
    const call = { kind: "release", name: this.#lock, token } as const;
    const op = recording.recordCall(`c${this.#client.id}`, call);
    const released = await this.#run(leave, { key: this.#key, created });
    if (released === undefined) recording.record({ type: "indefinite", op });
    else recording.recordResult(op, { held: released.left });
  }
}
