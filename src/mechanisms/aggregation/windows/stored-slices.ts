/** Encodes slices as entries of the changelog. An entry is `"<start> <key>"` and `[length, state]`. */
import { asciiJson } from "../../../contract/json-data.ts";
import * as is from "../../kit/records/schema.ts";
import type { Aggregate } from "./aggregates.ts";
import type { KeyedSlice } from "./operator.ts";
import { Broken, guarded } from "./slices.ts";

const STATE_BYTES_MAX = 262_144;

/** The state is a list with an item for each aggregate. Text in its place says why it is broken. */
const ENTRY = is.tuple(is.positive, is.either(is.text, is.list(is.json)));
const ID = /^(\d{1,15}) (.*)$/s;

/** A state that cannot be stored becomes `Broken`, also in memory. */
export function encodeChanges(
  changes: ReadonlyMap<string, KeyedSlice | undefined>,
  aggregate: Aggregate<never, unknown>,
): ReadonlyMap<string, string | undefined> {
  const encode = ({ slice }: KeyedSlice): string => {
    const encoded = guarded(slice.state, () => {
      const json = asciiJson(aggregate.encode(slice.state));
      if (json.length <= STATE_BYTES_MAX) return json;
      return new Broken(`its state has ${json.length} bytes, and ${STATE_BYTES_MAX} are allowed`);
    });
    if (encoded instanceof Broken) slice.state = encoded;
    const state = encoded instanceof Broken ? asciiJson(encoded.why) : (encoded as string);
    return `[${slice.endMs - slice.startMs},${state}]`;
  };
  return new Map(Array.from(changes, ([id, each]) => [asciiJson(id), each && encode(each)]));
}

/** Throws if the entry cannot be read. */
export function decodeSlice(
  [id, value]: readonly [id: string, value: string],
  aggregate: Aggregate<never, unknown>,
): KeyedSlice {
  const [, start, key] = ID.exec(String(JSON.parse(id))) ?? [];
  const [lengthMs, stored] = ENTRY.read(JSON.parse(value)) ?? [];
  if (key === undefined || lengthMs === undefined) throw new Error("an entry is not a slice");
  const state = typeof stored === "string" ? new Broken(stored) : aggregate.decode(stored);
  return { key, slice: { startMs: Number(start), endMs: Number(start) + lengthMs, state } };
}
