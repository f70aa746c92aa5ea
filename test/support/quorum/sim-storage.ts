/** The storage of one replica in virtual time. It can be slow, fail, and be restored from a backup. */
import type { Bytes } from "../../../src/base/bytes.ts";
import { fail } from "../../../src/base/errors.ts";
import { type Clock, sleep } from "../../../src/base/ports/clock.ts";
import type { OnCommitment } from "../../../src/contract/layer.ts";
import type { KeyValue, RangeRequest, TxnRequest } from "../../../src/contract/requests.ts";

export interface Write {
  /** The time until the write is durable, and from then until its acknowledgement. */
  readonly flushMs: number;
  readonly ackMs: number;
  /** The write reports an indefinite error, before or after it takes effect. */
  readonly fails?: "before" | "after" | undefined;
}

export class SimStorage {
  kvs: Map<Bytes, KeyValue> = new Map();
  nextWrite: () => Write = () => ({ flushMs: 1, ackMs: 0 });
  readMs = 0;
  #revision = 1;

  /** Connects a process. When its clock stops, its unflushed writes are lost. */
  connect(clock: Clock): OnCommitment {
    const call = async (request: RangeRequest | TxnRequest): Promise<unknown> => {
      if (request.kind !== "range") return await this.#txn(request, clock);
      if (this.readMs > 0) await sleep(clock, this.readMs);
      return this.#range(request);
    };
    const keyspace = { guarantee: { consistency: "linearizable" }, call };
    return { commitment: { keyspace, prefix: "" } } as unknown as OnCommitment;
  }

  #range({ key, end, limit }: RangeRequest): unknown {
    if (end === undefined) return { kvs: [this.kvs.get(key) ?? []].flat() };
    const all = [...this.kvs.values()].filter((kv) => kv.key >= key && kv.key < end);
    const kvs = all.sort((a, b) => (a.key < b.key ? -1 : 1)).slice(0, limit);
    return { kvs, more: kvs.length < all.length, revision: this.#revision };
  }

  async #txn({ compare, success }: TxnRequest, clock: Clock): Promise<unknown> {
    const { flushMs, ackMs, fails } = this.nextWrite();
    await sleep(clock, flushMs);
    const succeeded = compare.every(
      ({ key, target }) => (this.kvs.get(key)?.modRevision ?? 0) === target.value,
    );
    const revision = ++this.#revision;
    for (const write of succeeded && fails !== "before" ? success : []) {
      if (write.kind === "deleteRange") this.kvs.delete(write.key);
      if (write.kind !== "put") continue;
      const { key, value } = write;
      this.kvs.set(key, { key, value, modRevision: revision } as KeyValue);
    }
    await sleep(clock, ackMs);
    if (fails === undefined) return { succeeded, revision };
    throw fail("TIMEOUT", { object: "storage", what: "did not answer", remedy: "Try again." });
  }
}
