/**
 * Limits the bytes that a tenant stores. Workers, deadlines and other instances of the handler also
 * change the tenant's namespace, so a running total would drift. The ledger instead scans the
 * stored keys and sums their sizes. One such scan is called a count.
 *
 * Invariants:
 * - I1 It counts again once the calls since the last count may have added an eighth of the quota.
 * - I2 New data may fill the quota. Other writes may fill twice the quota. Deletions always pass.
 * - I3 The counts that refused calls and `usage` trigger take at most a tenth of the elapsed time.
 * - I4 The history of objects is dropped if that makes room for a call.
 *
 * Cost: a count reads the namespace, and the keys of all deadlines.
 */
import { after, type Bytes, text } from "../base/bytes.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { DEADLINE_PREFIX, deadlineKey, deadlineTime } from "../contract/deadline.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { dropHistory, isHistoryKey } from "../contract/object-history.ts";
import type { KeyValue } from "../contract/requests.ts";
import { prefixEnd } from "../mechanisms/kit/values/name.ts";
import { KEY_BYTES, plannedBytesOf } from "./growth.ts";
import { KEYS_NAME } from "./idempotency.ts";
import { weigh } from "./input.ts";

/** Estimates the bytes that a call stores. Its result can make the estimate more exact. */
export type Growth<T> = (result?: T) => number;

export interface Usage {
  readonly usedBytes: number;
  readonly quotaBytes: number;
}

/**
 * The limit for each kind of write, as a multiple of the quota. A deletion needs room only for its
 * idempotency key.
 */
const ROOMS = { quota: 1, reserve: 2, deletion: 2.5 };
const QUOTA_BYTES = 64 << 20;
const PAGE_BYTES = 1 << 20;
const PAGE_KEYS = 1_000;

export class Ledger {
  readonly #layer: CommitmentLayer;
  #defaultQuota = QUOTA_BYTES;
  #counted = 0;
  /** The part of `#counted` that is the history of objects. */
  #history = 0;
  /**
   * The largest quota for which the last count is valid. A count stops early once it is far above
   * the quota, so a larger quota needs a new count.
   */
  #servesQuota = 0;
  /**
   * The counted bytes at the last refusal, or -1 if the next refusal should be logged. It is reset
   * to -1 once the tenant has freed half of its data.
   */
  #warnedAtBytes = -1;
  #idempotencyKeys = 0;
  /** Estimated bytes of running calls. `#added` covers those ended since the last count began. */
  #pending = 0;
  #added = 0;
  #restsUntil = 0;
  #counting: Promise<void> | undefined;

  constructor(layer: CommitmentLayer) {
    this.#layer = layer;
  }

  /**
   * Runs a call. Throws QUOTA (definite) if what it stores does not fit. A call is not new data if
   * `isStored` finds its record.
   */
  async run<T>(
    growth: Growth<T>,
    room: keyof typeof ROOMS,
    given: number | undefined,
    call: () => Promise<T>,
    isStored?: () => Promise<boolean>,
  ): Promise<T> {
    const bytes = growth();
    const quota = (): number => given ?? this.#defaultQuota;
    const stored = (): number => this.#counted + this.#pending;
    const fits = (freed = 0): boolean => stored() - freed + bytes <= ROOMS[room] * quota();
    if (!fits() && this.#hasRested()) await this.#countOnce(quota);
    while (this.#isStale(quota())) await this.#countOnce(quota);
    // Try twice, because the first try may join a running count that does not drop history.
    for (let counts = 0; counts < 2 && !fits() && fits(this.#history); counts++)
      await this.#countOnce(quota, "without history");
    // Other calls can end during this read and make the count stale, so check everything again.
    if (!fits() && room === "quota" && isStored !== undefined)
      return await this.run(growth, (await isStored()) ? "reserve" : room, given, call);
    if (!fits()) {
      const what = `stores ${stored()} bytes, and ${bytes} more would exceed its quota of ${quota()}`;
      const { prefix, logger = this.#layer.standardError } = this.#layer;
      if (this.#warnedAtBytes < 0) logger?.warn(`protocol: the tenant "${text(prefix)}" ${what}`);
      this.#warnedAtBytes = this.#counted;
      throw fail("QUOTA", { object: "this tenant", what, remedy: this.#remedy(room) });
    }
    this.#pending += bytes;
    try {
      const result = await call();
      // What a call returns is often stored too: the partitions of a member, or the result for a key.
      this.#added += weigh(JSON.stringify(result ?? null)) + growth(result) - bytes;
      return result;
    } finally {
      this.#pending -= bytes;
      this.#added += bytes;
    }
  }

  /** Returns the stored bytes and the quota. */
  async usage(given: number | undefined): Promise<Usage> {
    const quota = (): number => given ?? this.#defaultQuota;
    if (this.#hasRested() || this.#isStale(quota())) await this.#countOnce(quota);
    return { usedBytes: this.#counted, quotaBytes: quota() };
  }

  #isStale(quota: number): boolean {
    return this.#servesQuota < quota || this.#added > quota / 8;
  }

  #countOnce(quota: () => number, how?: "without history"): Promise<void> {
    return (this.#counting ??= this.#count(quota, how).finally(() => (this.#counting = undefined)));
  }

  #hasRested(): boolean {
    return this.#layer.clock.monotonicMs() >= this.#restsUntil;
  }

  #remedy(room: keyof typeof ROOMS): string {
    if (room === "deletion") return "Send this request without an Idempotency-Key.";
    const remedy = "Finish work or delete data, or ask the operator to raise quotaBytes.";
    if (this.#idempotencyKeys === 0) return remedy;
    return `${remedy} The results of ${this.#idempotencyKeys} idempotency keys count too, until they expire.`;
  }

  async #count(quota: () => number, how?: "without history"): Promise<void> {
    const { keyspace, prefix, clock } = this.#layer;
    const [beganAt, added] = [clock.monotonicMs(), this.#added];
    const { quotaBytes } = await keyspace.call({ kind: "status", isBrief: true });
    this.#defaultQuota = Math.ceil(quotaBytes / 16) || QUOTA_BYTES;
    if (how === "without history") await dropHistory(keyspace, prefix);
    let [bytes, history, idempotencyKeys] = [0, 0, 0];
    for await (const kv of this.#scan(prefix, false)) {
      const size = KEY_BYTES + kv.key.length + weigh(kv.value);
      bytes += size + plannedBytesOf(kv);
      if (isHistoryKey(kv.key)) history += size;
      if (kv.key.slice(0, -1).includes(`/o/${KEYS_NAME}/`)) idempotencyKeys++;
      if (bytes > ROOMS.deletion * quota()) break;
    }
    // A deadline lies outside the namespace, and can outlast its object. Its value repeats its key.
    for await (const { key } of this.#scan(DEADLINE_PREFIX, true))
      if (key.startsWith(deadlineKey(deadlineTime(key), prefix)))
        bytes += KEY_BYTES + 2 * key.length;
    const now = clock.monotonicMs();
    [this.#counted, this.#history, this.#restsUntil] = [bytes, history, now + 10 * (now - beganAt)];
    this.#servesQuota = bytes > ROOMS.deletion * quota() ? quota() : Infinity;
    if (bytes < this.#warnedAtBytes / 2) this.#warnedAtBytes = -1;
    this.#added -= added;
    this.#idempotencyKeys = idempotencyKeys;
  }

  async *#scan(prefix: Bytes, keysOnly: boolean): AsyncGenerator<KeyValue, void> {
    const range = { kind: "range", end: prefixEnd(prefix), keysOnly, skipCount: true } as const;
    for (let [key, limit] = [prefix, 4]; ;) {
      const read = (limit: number) =>
        this.#layer.keyspace.call({ ...range, key, limit, bytesMax: 8 * PAGE_BYTES });
      const { kvs, more } = await read(limit).catch((error: unknown) => {
        if (QuorateError.is(error, "TOO_LARGE")) return read(1);
        // The handler's own user may lack the permission to read the deadlines.
        if (keysOnly && QuorateError.is(error, "PERMISSION_DENIED"))
          return { kvs: [], more: false, count: 0, revision: 0 };
        throw error;
      });
      yield* kvs;
      const last = kvs.at(-1);
      if (!more || last === undefined) return;
      const bytes = kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length, 0);
      key = after(last.key);
      limit = Math.min(Math.ceil(kvs.length * Math.min(4, PAGE_BYTES / bytes)), PAGE_KEYS);
    }
  }
}
