/**
 * A client's copy of one queue, which it keeps current with watch events. Each change takes
 * constant time, because a key that is created later is younger, and a holder is never preempted.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions, WatchEvent } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { contenderUnder, oldestFirst, type Stored } from "./contenders.ts";
import { decodeRecord, isContender } from "./layout.ts";
import { decodePermits, permitsKey } from "./permits.ts";
import { type Contender, findBlocker, type Rule } from "./rules.ts";

/** One queue. Its prefix has no namespace. A stored number of permits replaces that of `rule`. */
export interface QueueName {
  readonly layer: CommitmentLayer;
  readonly prefix: string;
  readonly rule: Rule;
}

interface Entry extends Contender {
  kv: Stored;
}

export class QueueCopy {
  /** Oldest first, by their keys without the namespace. */
  readonly holders: Map<string, Entry> = new Map();
  readonly waiters: Map<string, Entry> = new Map();
  rule: Rule;
  revision: number;
  readonly #name: QueueName;
  /** The total weight of the holders. */
  #taken = 0;
  /** The contenders with `turnAt` for this queue, and the revisions of their first joins. */
  readonly #turns = new Map<string, number>();

  /** `kvs` are all keys of the queue at `revision`, without the namespace. */
  constructor(name: QueueName, kvs: readonly Stored[], revision: number) {
    [this.#name, this.rule, this.revision] = [name, name.rule, revision];
    for (const kv of kvs.toSorted(oldestFirst)) this.#put(kv);
    this.#admit();
  }

  /** Reads the queue as it is now, or as it was at `revision`. Cost: one round trip. */
  static async read(name: QueueName, call: CallOptions, revision?: number): Promise<QueueCopy> {
    const { keyspace, prefix: namespace } = name.layer;
    const key = (namespace + name.prefix) as Bytes;
    const range = { key, end: prefixEnd(key), revision, skipCount: true };
    const reply = await keyspace.call({ kind: "range", ...range }, call);
    const kvs = reply.kvs.map((kv) => ({ ...kv, key: kv.key.slice(namespace.length) as Bytes }));
    return new QueueCopy(name, kvs, revision ?? reply.revision);
  }

  /**
   * Reports whether `holder` must let an older `q.locks` call pass. That call has yielded, reached
   * the front of this queue, and joined again behind `holder` (MUL-9).
   */
  owesTurn(holder: Entry): boolean {
    if (this.#turns.size === 0) return false;
    const own = decodeRecord(holder.kv).arrived ?? holder.created;
    return [...this.#turns.values()].some((arrived) => arrived < own);
  }

  get(key: string): Entry | undefined {
    return this.holders.get(key) ?? this.waiters.get(key);
  }

  /** Applies the events of whole revisions. Returns the keys that changed or became holders. */
  apply(events: readonly WatchEvent[]): readonly string[] {
    const changed = events.map(({ kind, kv }) => {
      const key = kv.key.slice(this.#name.layer.prefix.length) as Bytes;
      if (kind === "put") this.#put({ ...kv, key });
      else this.#delete(key);
      this.revision = kv.modRevision;
      return key;
    });
    return [...changed, ...this.#admit()];
  }

  #put(kv: Stored): void {
    const { prefix } = this.#name;
    if (this.rule.kind === "permits" && kv.key === permitsKey(prefix))
      this.rule = decodePermits(kv) ?? this.rule;
    if (!isContender(prefix as Bytes, kv.key)) return;
    const known = this.get(kv.key);
    if (known !== undefined) known.kv = kv;
    else this.waiters.set(kv.key, { ...contenderUnder(this.rule, kv), kv });
    // The search for the text saves parsing each record.
    if (this.rule.kind !== "first" || !kv.value.includes('"turnAt"')) return;
    const { turnAt, arrived = Infinity } = decodeRecord(kv);
    if (turnAt === prefix) this.#turns.set(kv.key, arrived);
  }

  #delete(key: string): void {
    this.#taken -= this.holders.get(key)?.weight ?? 0;
    this.holders.delete(key);
    this.waiters.delete(key);
    this.#turns.delete(key);
  }

  #admit(): readonly string[] {
    const admitted: string[] = [];
    for (const next of this.waiters.values()) {
      // To the first waiter, all holders together are like one contender.
      const [first] = this.holders.values();
      const byAge = first === undefined ? [next] : [{ ...first, weight: this.#taken }, next];
      if (findBlocker(this.rule, byAge, byAge.length - 1) !== undefined) break;
      this.waiters.delete(next.key);
      this.holders.set(next.key, next);
      this.#taken += next.weight;
      admitted.push(next.key);
    }
    return admitted;
  }
}
