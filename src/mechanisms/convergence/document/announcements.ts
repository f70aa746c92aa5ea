/**
 * Small values beside a document, such as cursors. They are keys of the connection's session.
 *
 * Invariants:
 * - I1 A connection changes only its own keys. So a server that withdraws an id late cannot remove
 *   what another server has announced since.
 * - I2 If several connections announce one id, readers get the latest value.
 */
import { type Bytes, fromArray, text, toArray } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue, TxnOperation } from "../../../contract/requests.ts";
import { isByteArray } from "../../../structures/arguments.ts";
import { followRange } from "../../kit/object/follow.ts";
import { type PrimitiveObject, withObjectName } from "../../kit/object/object.ts";
import { requireSize } from "./blobs.ts";
import { ANNOUNCEMENTS } from "./layout.ts";
import { commit, keyOf } from "./requests.ts";
import { batched } from "./batches.ts";

const VALUE_BYTES_MAX = 16_384;
const ID_LENGTH_MAX = 200;
const IDS_PER_BATCH = 64;
/** The batch ends earlier if its callers give up. */
const REPEAT_MS_MAX = 60_000;

type Item = readonly [id: string, value: Bytes | undefined];

const sendInBatch = batched<Item, void>({
  joins: ([first]) => {
    const ids = new Set([first]);
    return ([id]) => ids.add(id).size <= IDS_PER_BATCH;
  },
  send: async (on, items, delivery) => {
    for (let isFirst = true; ; isFirst = false) {
      const session = await withObjectName(on, on.layer.session(delivery.signal));
      const { lease } = session;
      // Of several values for one id, only the last is sent.
      const success = [...new Map(items)].map(([id, value]): TxnOperation => {
        const key = keyOf(on, `${ANNOUNCEMENTS}${lease.toString(36)}/${id}`);
        return value === undefined
          ? { kind: "deleteRange", key }
          : { kind: "put", key, value, lease };
      });
      try {
        // The request only sets and deletes keys of this session, so it is safe to repeat.
        await delivery.send(REPEAT_MS_MAX, (options) => commit(on, { success }, options));
        return [];
      } catch (error) {
        if (!isFirst || !QuorateError.is(error, "LEASE_NOT_FOUND")) throw error;
        session.markExpired();
      }
    }
  },
});

export async function announce(
  on: PrimitiveObject,
  id: string,
  value: Uint8Array | undefined,
  options: CallOptions = {},
): Promise<void> {
  requireCallOptions(on.object, options, {});
  if (typeof id !== "string" || id.length > ID_LENGTH_MAX || /^$|\p{Surrogate}/u.test(id)) {
    const remedy = `Give well-formed text of 1 to ${ID_LENGTH_MAX} characters.`;
    throw on.invalid("was given an invalid id to announce", remedy);
  }
  if (value !== undefined && !isByteArray(value)) {
    const remedy = "Give a Uint8Array, or undefined to withdraw it.";
    throw on.invalid(`was given ${formatValue(value)} to announce`, remedy);
  }
  requireSize(on, "an announcement", value?.length ?? 0, VALUE_BYTES_MAX);
  await sendInBatch(on, [id, value && fromArray(value)], options);
}

/** Yields all announcements by id, and again after each change. An unchanged value keeps its array. */
export async function* followAnnouncements(
  on: PrimitiveObject,
  call: CallOptions,
): AsyncGenerator<ReadonlyMap<string, Uint8Array>, void> {
  const { length } = keyOf(on, ANNOUNCEMENTS);
  /** In the order of their revisions, so that the latest value of an id comes last. */
  const byKey = new Map<string, readonly [id: string, value: Uint8Array]>();
  const put = ({ key, value }: KeyValue): void => {
    byKey.set(key, [text(key.slice(key.indexOf("/", length) + 1) as Bytes), toArray(value)]);
  };
  for await (const update of followRange(on, ANNOUNCEMENTS, call)) {
    if (update.kind === "current") {
      byKey.clear();
      update.kvs.toSorted((a, b) => a.modRevision - b.modRevision).forEach(put);
    } else {
      for (const { kind, kv } of update.events) {
        byKey.delete(kv.key);
        if (kind === "put") put(kv);
      }
    }
    yield new Map(byKey.values());
  }
}
