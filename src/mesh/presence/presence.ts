/**
 * Presence: who is in a room, as entries that go with the member that tracks them.
 *
 * Invariants:
 * - I1 Applying each change of `watch()`, its leaves first, gives what `list()` returns.
 * - I2 A slow watcher holds at most the entries that it was told of, and those that exist now.
 *
 * Rules: PRES-1 to PRES-6.
 */
import { fail } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { plural } from "../../base/plural.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { JSON_REMEDY, toJsonData, type JsonOf } from "../../contract/json-data.ts";
import {
  explanationOf,
  joinFacts,
  type Explanation,
} from "../../mechanisms/kit/methods/explanation.ts";
import type { Name } from "../../mechanisms/kit/values/name.ts";
import type { Refused } from "../../mechanisms/kit/object/object.ts";
import { notFound, type Accepted } from "../../mechanisms/kit/object/results.ts";
import {
  validateAtOnce,
  type StandardSchema,
} from "../../mechanisms/kit/values/standard-schema.ts";
import { invalid } from "../../structures/arguments.ts";
import type { Synced, SyncOptions } from "../anti-entropy/replicator.ts";
import { requireSchema } from "../arguments.ts";
import type { HasPeers } from "../peers.ts";
import { replicationOf, shortName, type Replication } from "../replication.ts";
import { subscribe } from "../subscribe.ts";
import { META_LENGTH_MAX, type PresenceTable, type Stored } from "./table.ts";

export interface PresenceOptions<In, Out> {
  /** A synchronous Standard Schema. An entry of another member that it refuses is left out. */
  readonly meta?: StandardSchema<In, Out> | undefined;
}

/** One connection, tab or device. */
export interface PresenceEntry<Meta = unknown> {
  /** What was tracked, such as a user id. Many entries may have the same key. */
  readonly key: string;
  /** Unique in the mesh. `update` keeps it. */
  readonly id: string;
  readonly meta: Meta;
  /** The name of the member that tracks the entry. */
  readonly member: string;
}

/** Apply `leaves` first. An updated entry is in both lists, with the same `id`. */
export interface PresenceChange<Meta = unknown> {
  readonly joins: readonly PresenceEntry<Meta>[];
  readonly leaves: readonly PresenceEntry<Meta>[];
}

/** An entry of this member. Disposing it calls `untrack`. */
export interface Tracked<In = unknown> extends Disposable, AsyncDisposable {
  readonly id: string;
  /** Replaces the metadata. */
  update(meta: In): { readonly ok: true } | Refused<"not-found">;
  /** Removes the entry. It never throws. */
  untrack(): Accepted;
}

export interface PresenceExplanation extends Explanation<"presence", never, never> {
  readonly keys: number;
  readonly entries: number;
  /** The entries that the schema refuses. */
  readonly unreadable: number;
}

/** Only `sync` waits for the network. The other methods use this member's copy. */
export interface Presence<In = unknown, Out = JsonOf<In>> {
  /**
   * Adds an entry until `untrack`, or until this member leaves or dies. `key` has at most 256
   * characters, and `meta` at most 4,096 as JSON. Throws INVALID, QUOTA or CLOSED.
   */
  track(key: string, ...meta: undefined extends In ? [meta?: In] : [meta: In]): Tracked<In>;
  /** Returns the entries of `key`, sorted by `id`. The list is empty if the key is not present. */
  get(key: string): PresenceEntry<Out>[];
  /** Returns the entries of each key that is present. */
  list(): Map<string, PresenceEntry<Out>[]>;
  /**
   * Yields all entries as `joins`, and then the changes. Changes are combined while the loop's body
   * runs. It ends when `signal` aborts or this member leaves.
   */
  watch(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<PresenceChange<Out>, void>;
  /** Compares all rooms with every member of the view. Cost: at least one round trip to each. */
  sync(options?: SyncOptions): Promise<Synced>;
  /** Describes the room as this member sees it. Does no I/O. */
  explain(): PresenceExplanation;
}

/** Returns the presence of the room `name`. Does no I/O. */
export function presence<In = unknown, Out = JsonOf<In>>(
  on: HasPeers,
  name: Name,
  options: PresenceOptions<In, Out> = {},
): Presence<In, Out> {
  const room = shortName("presence", name);
  const object = `presence ${room}`;
  const replication = replicationOf(object, on);
  const { peers, presence: table } = replication;
  requireKnownOptions(object, options, { meta: true });
  const schema = options.meta as StandardSchema<unknown, Out> | undefined;
  if (schema !== undefined) requireSchema(object, "meta", schema);
  table.replicator.start();

  const parsed = new WeakMap<Stored, PresenceEntry<Out>[]>();
  const parse = (entries: Iterable<Stored>): PresenceEntry<Out>[] =>
    [...entries].flatMap((stored) => {
      if (!parsed.has(stored)) parsed.set(stored, parseEntry(stored, schema));
      return parsed.get(stored) ?? [];
    });
  const requireKey = (key: unknown): string => {
    if (typeof key === "string") return key;
    throw invalid(object, "the key", key, "a string");
  };
  const get = (key: string): PresenceEntry<Out>[] =>
    parse(table.entriesByKey(room).get(key) ?? []).toSorted((a, b) => (a.id < b.id ? -1 : 1));
  const list = (): Map<string, PresenceEntry<Out>[]> => {
    const keys = [...table.entriesByKey(room).keys()].toSorted();
    return new Map(keys.map((key) => [key, get(key)] as const).filter(([, all]) => all.length > 0));
  };

  return {
    track: (key, ...[meta]) => {
      const content = { room, key: shortName(object, requireKey(key)) };
      const textOf = (given: unknown): string => {
        table.replicator.requireMember(object);
        return metaText(object, given, schema);
      };
      const { slot, serial } = table.add(object, { ...content, meta: textOf(meta) });
      return trackedOf(idOf(peers.me, serial), (next) =>
        table.write(slot, next && { ...content, serial, meta: textOf(next.meta) }),
      );
    },
    get: (key) => get(requireKey(key)),
    list,
    watch: (given = {}) => {
      requireKnownOptions(object, given, { signal: true });
      return watch(replication, room, parse, given.signal);
    },
    sync: (given) => table.replicator.sync(object, given),
    explain: () => {
      const present = list();
      const entries = [...present.values()].flat().length;
      const unreadable = allIn(table, room).length - entries;
      const summary = `${plural(present.size, "key")} on ${plural(entries, "connection")}`;
      const trouble = joinFacts(
        unreadable > 0 && `${unreadable} refused by the schema`,
        table.refused > 0 && `${plural(table.refused, "malformed change")} from other members`,
      );
      const explanation = explanationOf("presence", { name: room }, summary, trouble);
      return { ...explanation, keys: present.size, entries, unreadable };
    },
  };
}

function trackedOf<In>(id: string, write: (next?: { readonly meta: In }) => void): Tracked<In> {
  let isTracked = true;
  const untrack = (): Accepted => {
    const duplicate = !isTracked;
    isTracked = false;
    if (!duplicate) write();
    return { ok: true, duplicate };
  };
  return {
    id,
    update: (meta) => {
      if (!isTracked) return notFound(`entry ${id}`);
      write({ meta });
      return { ok: true };
    },
    untrack,
    [Symbol.dispose]: () => void untrack(),
    [Symbol.asyncDispose]: async () => void untrack(),
  };
}

function watch<Meta>(
  { peers, presence: table }: Replication,
  room: string,
  parse: (entries: Iterable<Stored>) => PresenceEntry<Meta>[],
  signal: AbortSignal | undefined,
): AsyncGenerator<PresenceChange<Meta>, void> {
  const joins = new Set(allIn(table, room));
  const leaves = new Set<Stored>();
  const listen = (push: (changed: true) => void): Cancel => {
    push(true);
    return table.listen(room, (left, joined) => {
      if (left !== undefined && !joins.delete(left)) leaves.add(left);
      if (joined !== undefined) joins.add(joined);
      push(true);
    });
  };
  let isFirst = true;
  return subscribe({ listen, unreadMax: 1, closing: peers.signal, signals: [signal] }, () => {
    const change = { joins: parse(joins), leaves: parse(leaves) };
    const isNews = isFirst || change.joins.length + change.leaves.length > 0;
    isFirst = false;
    joins.clear();
    leaves.clear();
    return isNews ? [change] : [];
  });
}

function metaText(object: string, meta: unknown, schema: StandardSchema | undefined): string {
  const refuse = (what: string, remedy: string): Error => fail("INVALID", { object, what, remedy });
  const data = toJsonData(meta, "meta");
  if ("problem" in data) throw refuse(data.problem, JSON_REMEDY);
  const checked = validateAtOnce(schema, data.value);
  if ("problem" in checked)
    throw refuse(`meta is invalid: ${checked.problem}`, "Give what a synchronous schema accepts.");
  const text = JSON.stringify(data.value) ?? "";
  if (text.length <= META_LENGTH_MAX) return text;
  const remedy = `Give at most ${META_LENGTH_MAX}, and look up the rest by the key.`;
  throw refuse(`meta has ${text.length} characters as JSON`, remedy);
}

/** Returns no entry if the metadata is not JSON, or if the schema refuses it or throws. */
function parseEntry<Meta>(
  { key, serial, meta, owner }: Stored,
  schema: StandardSchema<unknown, Meta> | undefined,
): PresenceEntry<Meta>[] {
  try {
    const checked = validateAtOnce(schema, meta === "" ? undefined : JSON.parse(meta));
    if ("problem" in checked) return [];
    return [{ key, id: idOf(owner, serial), meta: checked.value, member: owner.name }];
  } catch {
    return [];
  }
}

function allIn(table: PresenceTable, room: string): Stored[] {
  return [...table.entriesByKey(room).values()].flatMap((entries) => [...entries]);
}

function idOf({ name, startId }: Stored["owner"], serial: number): string {
  return `${name}/${startId}/${serial}`;
}
