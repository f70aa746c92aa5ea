/**
 * Keeps the reads of deadlines from filling a slow link to etcd. etcd can neither tell the size of a
 * value nor send a part of it. So a read that is slow because of its values is cancelled. Its
 * deadlines then fire in the background, where they download one value at a time.
 *
 * Invariants:
 * - I1 Each download of a large value is followed by a pause of the same length.
 * - I2 An object without a large value so far goes first, because it may only have shared a slow read.
 * - I3 A downloaded value is used only if the backend reports the same mod revision for its key.
 */
import { must } from "../base/assert.ts";
import type { Bytes } from "../base/bytes.ts";
import { failure, QuorateError } from "../base/errors.ts";
import { type Clock, sleep } from "../base/ports/clock.ts";
import { deadlineObject } from "../contract/deadline.ts";
import { type Keyspace, TIMEOUT_MS } from "../contract/keyspace.ts";
import type { Procedure, Transfer } from "../contract/procedure.ts";
import type { KeyValue, TxnOperation, TxnRequest } from "../contract/requests.ts";

const SLOW_MS = 300;
const LARGE_BYTES = 16 << 10;
const FIRING_MAX = 64;
const VALUE_TIMEOUT_MS = 30_000;
const TOO_SLOW = failure("OVERLOADED", {
  object: "a deadline",
  what: "reads large values over a slow link",
  remedy: "Fire it in the background.",
});

interface SlowObject {
  isFiring: boolean;
  /** The time that its large values have taken. */
  spentMs: number;
  /** The values of its current deadline, and of the one before. */
  values: Map<Bytes, KeyValue>;
  earlier?: ReadonlyMap<Bytes, KeyValue> | undefined;
}

/** What a procedure needs to run apart from the other deadlines. */
export type Apart = Pick<Procedure<unknown, unknown>, "contention" | "transfer">;

export function isTooSlow(error: unknown): boolean {
  return QuorateError.is(error) && error.failure.what === TOO_SLOW.what;
}

export class SlowDeadlines {
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  readonly #onFired: () => void;
  readonly #objects = new Map<string, SlowObject>();
  /** For the objects that have had a large value, and for the others. */
  readonly #lines = { large: new Line(), untried: new Line() };
  #firing = 0;

  constructor(keyspace: Keyspace, clock: Clock, onFired: () => void) {
    [this.#keyspace, this.#clock, this.#onFired] = [keyspace, clock, onFired];
    // A backend that returns from a backup can use a revision again.
    keyspace.observe(() => {
      for (const each of this.#objects.values())
        [each.values, each.earlier] = [new Map(), undefined];
    });
  }

  /** Cancels a read that takes much longer than the same read without values. See `isTooSlow`. */
  readonly inForeground: Transfer = (request, send) =>
    new Promise((resolve, reject) => {
      if (request.success.some(({ kind }) => kind !== "range")) return resolve(send(request));
      const [clock, ended] = [this.#clock, new AbortController()];
      const { signal } = ended;
      const compare = async (): Promise<void> => {
        const sentAt = clock.monotonicMs();
        await send(withoutValues(request), { signal });
        await sleep(clock, Math.max(SLOW_MS, clock.monotonicMs() - sentAt), signal);
        reject(new QuorateError(TOO_SLOW));
        ended.abort(TOO_SLOW);
      };
      const cancel = clock.after(SLOW_MS, () => void compare().catch(() => {}));
      void send(request, { signal }).then(resolve, reject).finally(cancel);
    });

  /** Reports whether the deadline `key` belongs in the background. */
  has(key: string): boolean {
    return this.#objects.has(deadlineObject(key));
  }

  /** Call it when no deadline is due. */
  forget(): void {
    for (const [name, { isFiring }] of this.#objects) if (!isFiring) this.#objects.delete(name);
  }

  /** Starts `fire`, unless too much is firing. A later poll then lists the deadline again. */
  start(key: string, fire: (apart: Apart) => Promise<unknown>): void {
    const name = deadlineObject(key);
    const object: SlowObject = this.#objects.get(name) ?? {
      isFiring: false,
      spentMs: 0,
      values: new Map(),
    };
    if (this.#objects.size > 2 * FIRING_MAX) this.forget();
    this.#objects.set(name, object);
    if (object.isFiring || this.#firing === FIRING_MAX) return;
    object.isFiring = true;
    this.#firing++;
    const spentBefore = object.spentMs;
    const end = (hasFired: boolean): void => {
      object.isFiring = false;
      this.#firing--;
      if (!hasFired) return;
      [object.values, object.earlier] = [new Map(), object.values];
      if (object.spentMs - spentBefore < SLOW_MS) this.#objects.delete(name);
      this.#onFired();
    };
    fire({ contention: () => `due slow ${name}`, transfer: this.#inBackground(object) }).then(
      () => end(true),
      () => end(false),
    );
  }

  #inBackground(object: SlowObject): Transfer {
    return async (request, send) => {
      const reply = await send(withoutValues(request), { timeoutMs: TIMEOUT_MS });
      const responses = [...reply.responses];
      const turn: Turn = {};
      try {
        for (const [at, asked] of (reply.succeeded ? request.success : request.failure).entries()) {
          const response = responses[at];
          if (asked.kind !== "range" || asked.keysOnly || response?.kind !== "range") continue;
          const kvs: KeyValue[] = [];
          for (const { key, modRevision } of response.kvs) {
            let kv = object.values.get(key) ?? object.earlier?.get(key);
            if (kv?.modRevision !== modRevision)
              kv = await this.#download(object, turn, key, asked.revision ?? reply.revision);
            object.values.set(key, kv);
            kvs.push(kv);
          }
          responses[at] = { ...response, kvs };
        }
      } catch (error) {
        // Without a pause, the waiting objects would keep the process alive during an outage.
        if (turn.end !== undefined) this.#clock.after(SLOW_MS, turn.end);
        throw error;
      }
      turn.end?.();
      return { ...reply, responses };
    };
  }

  /** A turn lasts until a value is large. */
  async #download(object: SlowObject, turn: Turn, key: Bytes, revision: number): Promise<KeyValue> {
    const end = (turn.end ??= await this.#awaitTurn(object));
    const sentAt = this.#clock.monotonicMs();
    const request = { kind: "range", key, revision, pageBytes: LARGE_BYTES } as const;
    const { kvs } = await this.#keyspace.call(request, { timeoutMs: VALUE_TIMEOUT_MS });
    const [kv, tookMs] = [must(kvs[0], "a listed key"), this.#clock.monotonicMs() - sentAt];
    if (kv.value.length < LARGE_BYTES) return kv;
    object.spentMs += tookMs;
    turn.end = undefined;
    this.#clock.after(tookMs, end);
    return kv;
  }

  async #awaitTurn({ spentMs }: SlowObject): Promise<() => void> {
    const { large, untried } = this.#lines;
    if (spentMs === 0) return await untried.join();
    const end = await large.join();
    (await untried.join())();
    return end;
  }
}

interface Turn {
  end?: (() => void) | undefined;
}

class Line {
  #last = Promise.resolve();

  /** Waits for the earlier turns, and returns the function that ends this one. */
  join(): Promise<() => void> {
    return new Promise((begin) => {
      this.#last = this.#last.then(() => new Promise<void>(begin));
    });
  }
}

function withoutValues(request: TxnRequest): TxnRequest {
  const strip = (each: TxnOperation): TxnOperation =>
    each.kind === "range" ? { ...each, keysOnly: true } : each;
  return { ...request, success: request.success.map(strip), failure: request.failure.map(strip) };
}
