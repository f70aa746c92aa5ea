/**
 * Appends updates. The concurrent calls to one document become one entry, and the entries of many
 * documents share a request. Source: the idempotent producer of Kafka (KIP-98).
 *
 * Invariants:
 * - I1 After a temporary error, the same entry is sent again with the same sequence number.
 * - I2 No entry is repeated after the backend may have forgotten its writer.
 * - I3 After an attempt with an unknown outcome, every error is indefinite.
 */
import { toBase64 } from "../../../base/base64.ts";
import { type Bytes, fromArray } from "../../../base/bytes.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import { epochOf, latestSkip } from "../../../contract/epoch.ts";
import { TIMEOUT_MS } from "../../../contract/keyspace.ts";
import { isByteArray } from "../../../structures/arguments.ts";
import type { BatchDelivery } from "../../kit/object/batch-delivery.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { requireSize, withBlob } from "./blobs.ts";
import type { Appended, AppendOptions } from "./handle.ts";
import * as layout from "./layout.ts";
import { append, type AppendOutcome, type AppendStep, KEEP_WRITER_MS } from "./procedures.ts";
import { orDeleted } from "./read.ts";
import { batched } from "./batches.ts";

const REPEAT_MS_MAX = KEEP_WRITER_MS / 2;
/** The store refuses this, and returns the current position. */
const NO_SUCH_SKIP = Number.MAX_SAFE_INTEGER;

interface Item extends Pick<AppendStep, "generation" | "ifPosition" | "count"> {
  readonly packed: Uint8Array;
  /** The epoch in which the call began. */
  readonly epoch: number;
}

/** Throws INVALID unless `given` is a whole number from 0. */
export function requireWhole(on: PrimitiveObject, name: string, given: unknown): void {
  if (Number.isSafeInteger(given) && (given as number) >= 0) return;
  throw on.invalidValue(name, given, "Give the number that load() returned.");
}

export async function appendUpdates(
  on: PrimitiveObject,
  given: Uint8Array | readonly Uint8Array[],
  options: AppendOptions = {},
): Promise<Appended> {
  requireCallOptions(on.object, options, { ifPosition: true, generation: true });
  const { generation, ifPosition } = options;
  if (generation !== undefined) requireWhole(on, "generation", generation);
  if (ifPosition !== undefined) requireWhole(on, "ifPosition", ifPosition);
  const updates: readonly unknown[] = Array.isArray(given) ? [...given] : [given];
  if (updates.length === 0 || !updates.every(isByteArray)) {
    const remedy = "Give a Uint8Array, or an array of at least one.";
    const wrong = formatValue(updates.find((update) => !isByteArray(update)));
    throw on.invalid(`was given ${updates.length === 0 ? "nothing" : wrong} to append`, remedy);
  }
  requireSize(on, "an append", layout.packedBytes(updates));
  const packed = layout.packUpdates(updates);
  // Each page is a round trip, so a fixed limit would never let a large update reach a far backend.
  const { signal, timeoutMs = TIMEOUT_MS * layout.pageCount({ bytes: packed.length }) } = options;
  const item = { packed, count: updates.length, generation, ifPosition, epoch: epochOf(on.layer) };
  return await sendInBatch(on, item, { signal, timeoutMs });
}

const sendInBatch = batched<Item, Appended>({
  joins: (first) => {
    let bytes = first.packed.length;
    return ({ packed, generation, ifPosition }) =>
      (ifPosition ?? first.ifPosition) === undefined &&
      generation === first.generation &&
      (bytes += packed.length) <= layout.ENTRY_BYTES_MAX;
  },
  send: async (on, items, delivery) => {
    const { signal } = delivery;
    const [{ packed, generation, ifPosition, epoch }] = items;
    const count = items.reduce((sum, item) => sum + item.count, 0);
    const send = (entry: AppendStep["entry"]): Promise<AppendOutcome> =>
      sendInEpoch(on, epoch, { prefix: on.prefix, generation, ifPosition, count, entry }, delivery);
    const inline = (): Bytes => items.map((item) => fromArray(item.packed)).join("") as Bytes;
    const storing =
      packed.length <= layout.ENTRY_BYTES_MAX
        ? send(toBase64(inline()))
        : withBlob(on, { bytes: packed }, { signal }, send, ({ refused }) => refused === undefined);
    const outcome = await orDeleted(on, generation, { signal }, storing, (now) => {
      return {
        generation: now.generation,
        position: now.head.position,
        refused: "deleted" as const,
      };
    });
    if (outcome.refused !== undefined) return items.map(() => refusal(outcome));
    let position = outcome.position - count;
    return items.map((item) => {
      return { ok: true, position: (position += item.count), generation: outcome.generation };
    });
  },
});

function refusal({ refused = "conflict", generation, position }: AppendOutcome): Appended {
  const why = refused === "deleted" ? "was deleted" : `is at position ${position}`;
  return { ok: false, reason: refused, why, generation, position };
}

/** Refuses an append with `ifPosition` if the store has lost writes since `epoch`. */
async function sendInEpoch(
  on: PrimitiveObject,
  epoch: number,
  entry: Omit<AppendStep, "writer" | "sequence">,
  delivery: BatchDelivery,
): Promise<AppendOutcome> {
  if (!entry.ifPosition) return await sendOnce(on, entry, delivery);
  for (;;) {
    const skips = on.layer.keyspace.status().lineage?.skips;
    const isLost = epoch !== epochOf(on.layer);
    const ifSkip = isLost ? NO_SUCH_SKIP : skips && latestSkip(skips);
    const outcome = await sendOnce(on, { ...entry, ifSkip }, delivery);
    if (isLost || outcome.refused !== "conflict" || outcome.position !== entry.ifPosition)
      return outcome;
    // A read shows whether the new skip has lost anything that this client has seen.
    await on.read(on.key(layout.HEAD), { signal: delivery.signal });
  }
}

/** The identity under which a connection appends. */
class Writer {
  id: string | undefined;
  sequence = 0;
}

function sendOnce(
  on: PrimitiveObject,
  entry: Omit<AppendStep, "writer" | "sequence">,
  delivery: BatchDelivery,
): Promise<AppendOutcome> {
  const { keyspace, state, entropy } = on.layer;
  // In an edge runtime, batches overlap. Each is then a writer of its own.
  const writer = keyspace.spansRequests === true ? new Writer() : state.of(Writer);
  writer.id ??= randomId(entropy);
  const step = { ...entry, writer: writer.id, sequence: ++writer.sequence };
  return delivery.send(REPEAT_MS_MAX, (options, isRepeat) =>
    on.step(append, isRepeat ? { ...step, isRepeat } : step, options),
  );
}
