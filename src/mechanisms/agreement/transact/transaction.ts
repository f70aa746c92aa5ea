/**
 * One attempt of a transaction. It reads a snapshot, buffers its writes, and collects the compares
 * that make its commit conditional.
 *
 * Invariants:
 * - I1 Every read sees the revision of the first read, plus the writes made before the read began.
 * - I2 If all compares hold, every read would return the same entries again.
 *
 * Source: Kung and Robinson, "On Optimistic Methods for Concurrency Control" (1981).
 */
import { after, type Bytes, text } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { scanEnd } from "../../../contract/range.ts";
import type {
  Compare,
  RangeRequest,
  RangeResponse,
  TxnOperation,
} from "../../../contract/requests.ts";
import type { Name } from "../../kit/values/name.ts";
import { encodeKey, encodeValue, pageRequest, type KvRangeOptions } from "../../kv/kv.ts";

/** A key with its value. It has no revision, because the commit checks every read by itself. */
export interface TransactionEntry {
  readonly key: string;
  readonly value: string;
}

export interface TransactionPage {
  /** The entries, sorted by key in byte order. */
  readonly entries: readonly TransactionEntry[];
  /** True if `limit` truncated the result. */
  readonly more: boolean;
}

/**
 * The keys of `q.kv` at one revision, plus this transaction's own writes. Every method throws
 * INVALID after the callback has ended.
 */
export interface Transaction {
  /** Returns the entry for `key`, or undefined if it does not exist. Cost: one round trip. */
  get(key: Name): Promise<TransactionEntry | undefined>;
  /**
   * Returns the keys that start with `prefix`. A key that another client adds to the part that was
   * read is a conflict too. Cost: one round trip.
   */
  range(
    keys: { readonly prefix: string },
    options?: Pick<KvRangeOptions, "limit" | "after">,
  ): Promise<TransactionPage>;
  /** Writes `value` when the transaction commits. Does no I/O. */
  put(key: Name, value: string): void;
  /** Deletes `key` when the transaction commits. Does no I/O. */
  delete(key: Name): void;
}

export const OBJECT = "transaction";

export class Attempt {
  readonly #layer: CommitmentLayer;
  readonly #send: (request: RangeRequest) => Promise<RangeResponse>;
  /** The last write to each key. Undefined stands for a delete. */
  readonly #writes = new Map<Bytes, Bytes | undefined>();
  /** The revision of each key that was read, or 0 if it did not exist. */
  readonly #keysRead = new Map<Bytes, number>();
  readonly #rangesRead: Compare[] = [];
  #snapshot: Promise<number> | undefined;
  #hasEnded = false;
  /** True if a read failed because the backend cannot serve the snapshot. A new attempt can. */
  hasLostSnapshot = false;

  constructor(layer: CommitmentLayer, send: (request: RangeRequest) => Promise<RangeResponse>) {
    this.#layer = layer;
    this.#send = send;
  }

  /** The object for the callback. */
  readonly transaction: Transaction = {
    get: (key) => this.#get(key),
    range: (keys, options) => this.#range(keys, options),
    put: (key, value) => this.#write(key, encodeValue(value)),
    delete: (key) => this.#write(key, undefined),
  };

  get compares(): readonly Compare[] {
    // The compare of a range sees only keys that exist. The compares of its keys see deletes.
    const keys = Array.from(this.#keysRead, ([key, value]): Compare => ({
      key,
      result: "equal",
      target: { kind: "mod", value },
    }));
    return [...keys, ...this.#rangesRead];
  }

  get writes(): readonly TxnOperation[] {
    return Array.from(this.#writes, ([key, value]) =>
      value === undefined ? { kind: "deleteRange", key } : { kind: "put", key, value },
    );
  }

  end(): void {
    this.#hasEnded = true;
  }

  async #get(name: Name): Promise<TransactionEntry | undefined> {
    this.#requireOpen();
    const key = encodeKey(this.#layer, name);
    let value = this.#writes.get(key);
    if (!this.#writes.has(key)) {
      const [kv] = (await this.#read({ kind: "range", key })).kvs;
      this.#keysRead.set(key, kv?.modRevision ?? 0);
      value = kv?.value;
    }
    return value === undefined ? undefined : this.#entryOf(key, value);
  }

  async #range(
    ...[keys, options = {}]: Parameters<Transaction["range"]>
  ): Promise<TransactionPage> {
    this.#requireOpen();
    requireKnownOptions(OBJECT, options, { limit: true, after: true });
    const request = pageRequest(this.#layer, keys, options);
    const { key, end, limit = 0 } = request;
    if (end === undefined)
      throw invalid(`was given ${formatValue(keys)} as a range`, "Give { prefix }, or use get.");
    const upper = scanEnd(end);
    const own = [...this.#writes].filter(
      ([each]) => each >= key && (upper === undefined || each < upper),
    );
    // Read past the keys that this transaction deleted, and one key more, which decides `more`.
    const deleted = own.filter(([, value]) => value === undefined).length;
    const fetched = limit === 0 ? 0 : limit + deleted + 1;
    const { kvs, revision } = await this.#read({ ...request, limit: fetched });
    const last = kvs[fetched - 1];
    this.#rangesRead.push({
      key,
      end: last === undefined ? end : after(last.key),
      result: "less",
      target: { kind: "mod", value: revision + 1 },
    });
    for (const kv of kvs) this.#keysRead.set(kv.key, kv.modRevision);
    const entries = [...new Map([...kvs.map((kv) => [kv.key, kv.value] as const), ...own])]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .flatMap(([each, value]) => (value === undefined ? [] : [this.#entryOf(each, value)]));
    const more = limit > 0 && entries.length > limit;
    return { entries: more ? entries.slice(0, limit) : entries, more };
  }

  #write(name: Name, value: Bytes | undefined): void {
    this.#requireOpen();
    this.#writes.set(encodeKey(this.#layer, name), value);
  }

  /** Reads at the snapshot, and returns the snapshot's revision in the response. */
  async #read(request: RangeRequest): Promise<RangeResponse> {
    if (this.#snapshot === undefined) {
      const first = this.#send(request);
      this.#snapshot = first.then(({ revision }) => revision);
      await this.#snapshot;
      return await first;
    }
    const revision = await this.#snapshot;
    try {
      return { ...(await this.#send({ ...request, revision })), revision };
    } catch (error) {
      if (QuorateError.is(error, "COMPACTED") || QuorateError.is(error, "FUTURE_REVISION"))
        this.hasLostSnapshot = true;
      throw error;
    }
  }

  #entryOf(key: Bytes, value: Bytes): TransactionEntry {
    return { key: text(key.slice(this.#layer.prefix.length) as Bytes), value: text(value) };
  }

  #requireOpen(): void {
    if (this.#hasEnded)
      throw invalid("was used after its callback had ended", "Await all work in the callback.");
  }
}

function invalid(what: string, remedy: string): QuorateError {
  return fail("INVALID", { object: OBJECT, what, remedy });
}
