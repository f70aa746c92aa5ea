/**
 * Caches large values, so that reading an unchanged one again transfers only its revisions.
 *
 * Invariant: a cached value is used only if the backend reports the same mod revision for its key.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../contract/requests.ts";

const LARGE_BYTES = 32 << 10;
const BYTES_MAX = 16 << 20;

export class LargeValues {
  readonly #keyspace: Pick<Keyspace, "observe">;
  /** The least recently used comes first. */
  readonly #known = new Map<Bytes, KeyValue>();
  #bytes = 0;
  #isObserving = false;

  constructor(keyspace: Pick<Keyspace, "observe">) {
    this.#keyspace = keyspace;
  }

  /** Returns `request`, or one without the value if that is cached. Pass its reply to `fill`. */
  shorten(request: RangeRequest): RangeRequest {
    const isKnown = request.end === undefined && this.#known.has(request.key);
    return isKnown ? { ...request, keysOnly: true } : request;
  }

  /** Returns the reply with its value. Returns undefined if the key must be read again. */
  fill(
    { key, end, keysOnly }: RangeRequest,
    kvs: readonly KeyValue[],
  ): readonly KeyValue[] | undefined {
    if (end !== undefined) return kvs;
    const [[kv], known] = [kvs, this.#known.get(key)];
    if (keysOnly !== true || kv === undefined) {
      this.set(key, kv);
      return kvs;
    }
    const filled =
      known?.modRevision === kv.modRevision ? { ...kv, value: known.value } : undefined;
    this.set(key, filled);
    return filled && [filled];
  }

  /** Records a state of `key`. Only its value and its mod revision count. */
  set(key: Bytes, kv: KeyValue | undefined): void {
    this.#forget(key);
    if (kv === undefined || kv.value.length < LARGE_BYTES) return;
    // A backend that returns from a backup can use a revision again.
    if (!this.#isObserving) this.#keyspace.observe(() => this.#trim(0));
    this.#isObserving = true;
    this.#known.set(key, kv);
    this.#bytes += kv.value.length;
    this.#trim(BYTES_MAX);
  }

  #trim(bytesMax: number): void {
    for (const key of this.#known.keys()) {
      if (this.#bytes <= bytesMax) return;
      this.#forget(key);
    }
  }

  #forget(key: Bytes): void {
    this.#bytes -= this.#known.get(key)?.value.length ?? 0;
    this.#known.delete(key);
  }
}
