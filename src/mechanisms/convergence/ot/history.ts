/**
 * What a server knows of a text: its content, and its latest operations. An update of the document
 * is one entry as JSON, and a snapshot is a history as JSON.
 *
 * Invariants:
 * - I1 `entries` are the last entries of the log up to `position`, without a gap.
 * - I2 A snapshot has these entries too, so a compaction does not cut off the clients that are typing.
 */
import { fromArray, text as textOf, toArray, utf8 } from "../../../base/bytes.ts";
import { fail, type QuorateError } from "../../../base/errors.ts";
import { type OtEntry, sizeOf } from "../../../structures/convergence/ot/client.ts";
import { apply, isOperation, isText } from "../../../structures/convergence/ot/text.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import type { DocumentSnapshot, LoadedDocument } from "../document/handle.ts";

/** The limit of a text, and of the entries that are kept. */
export const SIZE_MAX: number = 4 * 2 ** 20;
/** The entries may exceed the text by this much, so that a small text has a small snapshot. */
const EXTRA_SIZE_MAX = 2 ** 20;
const CLIENT_LENGTH_MAX = 64;

export function encode(value: OtEntry | Pick<History, "text" | "entries">): Uint8Array {
  return toArray(utf8(JSON.stringify(value)));
}

function parse(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(textOf(fromArray(bytes)));
  } catch {
    return undefined;
  }
}

/** Returns a copy with only the fields of an entry, or undefined if `given` is not one. */
export function toEntry(given: unknown): OtEntry | undefined {
  const { client, sequence, operation } = Object(given) as OtEntry;
  const hasAuthor = isText(client) && client.length <= CLIENT_LENGTH_MAX;
  const isEntry = hasAuthor && Number.isSafeInteger(sequence) && isOperation(operation);
  return isEntry ? { client, sequence, operation: [...operation] } : undefined;
}

function damaged({ object }: PrimitiveObject, what: string): QuorateError {
  const remedy = "Check whether another program uses this name for another format.";
  return fail("DAMAGED", { object, what, remedy });
}

function requireEntry(on: PrimitiveObject, given: unknown): OtEntry {
  const entry = toEntry(given);
  if (entry === undefined) throw damaged(on, "has an update that is not an operation on a text");
  return entry;
}

export function decodeEntry(on: PrimitiveObject, update: Uint8Array): OtEntry {
  return requireEntry(on, parse(update));
}

export function decodeSnapshot(
  on: PrimitiveObject,
  { bytes, position }: DocumentSnapshot,
): Pick<History, "text" | "entries"> {
  const { text, entries } = Object(parse(bytes)) as History;
  if (!isText(text) || !Array.isArray(entries) || entries.length > position)
    throw damaged(on, "has a snapshot that is not a text");
  return { text, entries: entries.map((each) => requireEntry(on, each)) };
}

export class History {
  readonly generation: number;
  position = 0;
  text = "";
  readonly entries: OtEntry[] = [];
  readonly #entriesMax: number;
  #size = 0;

  constructor(generation: number, entriesMax: number) {
    this.generation = generation;
    this.#entriesMax = entriesMax;
  }

  /** Returns the entries after `position`, or undefined if some of them are no longer kept. */
  after(position: number): readonly OtEntry[] | undefined {
    const first = this.entries.length - (this.position - position);
    return first < 0 ? undefined : this.entries.slice(first);
  }

  /** Adds the next entry. `text` is its result. */
  push(entry: OtEntry, text: string): void {
    [this.position, this.text] = [this.position + 1, text];
    this.entries.push(entry);
    this.#size += sizeOf(entry.operation);
    const sizeMax = Math.min(SIZE_MAX, text.length + EXTRA_SIZE_MAX);
    while (this.entries.length > this.#entriesMax || this.#size > sizeMax)
      this.#size -= sizeOf(this.entries.shift()?.operation ?? []);
  }

  /** Adds what was read after `position`. */
  extend(on: PrimitiveObject, { snapshot, updates }: LoadedDocument): this {
    if (snapshot !== undefined) {
      const { text, entries } = decodeSnapshot(on, snapshot);
      [this.position, this.text] = [snapshot.position - entries.length, text];
      [this.entries.length, this.#size] = [0, 0];
      for (const entry of entries) this.push(entry, text);
    }
    for (const update of updates) {
      const entry = decodeEntry(on, update);
      try {
        this.push(entry, apply(this.text, entry.operation));
      } catch {
        throw damaged(on, `has an operation at position ${this.position + 1} that does not fit`);
      }
    }
    return this;
  }
}
