/**
 * Shards: a stored map that divides keys into ranges, each with one owner. Ranges split, merge and
 * move while the service runs. Source: Adya et al., Slicer (OSDI 2016).
 */
import { utf8 } from "../../../base/bytes.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { requireId } from "../../kit/values/arguments.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { keepingAlive } from "../../kit/object/follow.ts";
import {
  decodeCursor,
  encodeCursor,
  type Listed,
  type ListOptions,
  requireListOptions,
} from "../../kit/object/list.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  attachObjectName,
  objectOf,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import type { Accepted, Deleted } from "../../kit/object/results.ts";
import type { Change } from "./changes.ts";
import { defineShards, type ShardsDefinition, type ShardsOptions } from "./definition.ts";
import { explainShards, type ShardsExplanation } from "./explanation.ts";
import { SHARDS } from "./map.ts";
import { type OwnedShard, type ShardOwner, type ShardWorkOptions, startOwner } from "./owner.ts";
import * as procedures from "./procedures.ts";
import { comparePositions } from "./ranges.ts";
import { requireKey, Router, shardOf, type ShardRouter } from "./router.ts";
import {
  followSnapshots,
  readView,
  SHARD_STATES,
  type ShardInfo,
  type ShardState,
  type View,
  viewOf,
} from "./view.ts";

/** `left` and `right` are the ids of the new shards. */
export type Split =
  | { readonly ok: true; readonly left: number; readonly right: number }
  | Refused<"not-found" | "outside" | "too-many">;
/** `id` is that of the new shard. */
export type Merged =
  | { readonly ok: true; readonly id: number }
  | Refused<"not-found" | "not-adjacent">;

export interface ShardsChange {
  readonly revision: number;
  readonly shards: readonly ShardInfo[];
}

/**
 * The methods that change the map return when the change is stored, and the members carry it out
 * afterwards. Each costs one round trip and one flush, and is safe to repeat after an indefinite
 * error. A repeated `split` or `merge` returns "not-found", because the old ids are gone.
 */
export interface ShardsHandle {
  readonly name: string;
  /**
   * Joins as a member, and calls `callback` once for each shard that it gets. The callback loads the
   * data, awaits `serve()`, and returns to release the shard. The first member creates the map.
   */
  work(callback: (owned: OwnedShard) => unknown, options: ShardWorkOptions): ShardOwner;
  /** Reads the map, and follows it until `signal` aborts. Cost: two round trips and one watch. */
  router(options?: CallOptions): Promise<ShardRouter>;
  /** Stores the first map, unless there is one. Only needed to change it before a member starts. */
  create(options?: CallOptions): Promise<Accepted>;
  /** Replaces a shard by two. The second starts at `boundary`: for hashes, by default the middle. */
  split(
    id: number,
    options?: CallOptions & {
      /**
       * Where the second shard starts. Required for a map by key. Default: the middle of the hashes.
       */
      readonly boundary?: string | undefined;
    },
  ): Promise<Split>;
  /** Replaces two neighbours by one shard. */
  merge(id: number, other: number, options?: CallOptions): Promise<Merged>;
  /**
   * Moves a shard to the member at the address `to`, and pins it there. While that member is gone or
   * drained, others serve the shard. Shards that come from a split or merge inherit the pin.
   */
  move(
    id: number,
    options: CallOptions & {
      /** The address of the member. */
      readonly to: string;
    },
  ): Promise<Accepted | Refused<"not-found" | "no-member">>;
  /** Lets the members balance a shard again that `move` has pinned. */
  unpin(id: number, options?: CallOptions): Promise<Accepted | Refused<"not-found">>;
  /** Moves all shards away from an address. It gets none until `undrain`, even after a restart. */
  drain(
    address: string,
    options?: CallOptions,
  ): Promise<Accepted | Refused<"not-found" | "no-member">>;
  /** Lets a drained address get shards again. */
  undrain(address: string, options?: CallOptions): Promise<Accepted | Refused<"not-found">>;
  /** Returns the shard of `key`, or undefined if there is no map. Cost: one round trip. */
  locate(key: string, options?: CallOptions): Promise<ShardInfo | undefined>;
  /** Lists the shards in the order of their ranges. Cost: one round trip. */
  list(options?: ListOptions<ShardState>): AsyncGenerator<Listed<ShardInfo>, void>;
  /** Deletes the map. It is refused while there are members. */
  delete(options?: CallOptions): Promise<Deleted | Refused<"in-use">>;
  /** Yields the shards, and again after each change. A slow reader skips to the latest. */
  watch(options?: CallOptions): AsyncGenerator<ShardsChange, void>;
  /** Returns the shards and the members. Cost: one round trip. */
  explain(options?: CallOptions): Promise<ShardsExplanation>;
}

/**
 * Returns a handle for a shard map, without I/O. A handle without options uses the stored map. Throws
 * INVALID for an invalid name or option.
 */
export function shards(
  on: OnCommitment,
  given: ShardsDefinition | Name,
  options?: ShardsOptions,
): ShardsHandle {
  const definition = isDefinition("shards", given, options)
    ? (given as ShardsDefinition)
    : defineShards(given as Name, options);
  const object = objectOf(on, SHARDS, definition.name);
  const { prefix } = object;
  const { layout } = definition;
  const read = async (call: CallOptions = {}): Promise<View> => {
    requireCallOptions(object.object, call, {});
    const view = await readView(object, call);
    try {
      if (view.map !== undefined) procedures.requireSameKind(view.map.by, layout?.by);
    } catch (error) {
      throw attachObjectName(object, error);
    }
    return view;
  };
  return {
    name: object.name,
    ...changesOf(object),
    work: (callback, work) => startOwner(object, layout, callback, work),
    router: async (call) => new Router(object, await read(call), call?.signal),
    create: async (call) => {
      if (layout !== undefined)
        return await object.run(procedures.create, { prefix, layout }, call);
      throw object.invalid("has no options to create it from", 'Give by: "hash" or by: "key".');
    },
    locate: async (key, call) => {
      requireKey(object, key);
      return shardOf(await read(call), key);
    },
    list: (list = {}) => listShards(object, list, read),
    delete: (call) => object.run(procedures.remove, { prefix }, call),
    async *watch(call = {}) {
      requireCallOptions(object.object, call, {});
      let last: string | undefined;
      for await (const snapshot of keepingAlive(object.layer, followSnapshots(object, call))) {
        const { revision, shards } = viewOf(object, snapshot);
        const state = JSON.stringify(shards);
        if (state !== last) yield { revision, shards };
        last = state;
      }
    },
    explain: async (call) => explainShards(object, await read(call)),
  };
}

type Changes = Pick<ShardsHandle, "split" | "merge" | "move" | "unpin" | "drain" | "undrain">;

function changesOf(on: PrimitiveObject): Changes {
  /** `R` has the reasons that `applyChange` gives for this kind of change. */
  async function send<R extends string>(change: Change, call: CallOptions | undefined) {
    for (const [name, value] of Object.entries(change))
      if (name === "id" || name === "other") on.requireCount(name, value);
      else if (name === "to" || name === "address") requireId(on, name, value);
    const result = await on.run(procedures.change, { prefix: on.prefix, change }, call);
    return result.ok ? result : (result as Refused<R>);
  }
  async function accept<R extends string>(change: Change, call: CallOptions | undefined) {
    const result = await send<R>(change, call);
    return result.ok ? { ok: result.ok, duplicate: result.duplicate } : result;
  }
  return {
    split: async (id, options = {}) => {
      requireCallOptions(on.object, options, { boundary: true });
      const { boundary, ...call } = options;
      if (boundary !== undefined && typeof boundary !== "string")
        throw on.invalidValue("boundary", boundary, "Give text.");
      const result = await send<"not-found" | "outside" | "too-many">(
        { do: "split", id, boundary },
        call,
      );
      if (!result.ok) return result;
      const [left = 0, right = 0] = result.created;
      return { ok: true, left, right };
    },
    merge: async (id, other, call) => {
      const result = await send<"not-found" | "not-adjacent">({ do: "merge", id, other }, call);
      return result.ok ? { ok: true, id: result.created[0] ?? 0 } : result;
    },
    move: async (id, options) => {
      requireCallOptions(on.object, options, { to: true });
      const { to, ...call } = options ?? {};
      return await accept({ do: "move", id, to }, call);
    },
    unpin: (id, call) => accept({ do: "unpin", id }, call),
    drain: (address, call) => accept({ do: "drain", address }, call),
    undrain: (address, call) => accept({ do: "undrain", address }, call),
  };
}

/** A cursor is the start of a shard, so a listing continues in the right place after a split. */
async function* listShards(
  on: PrimitiveObject,
  options: ListOptions<ShardState>,
  read: (call: CallOptions) => Promise<View>,
): AsyncGenerator<Listed<ShardInfo>, void> {
  requireListOptions(on, options, SHARD_STATES);
  const { state, limit, after, ...call } = options;
  const last = decodeCursor(after);
  if (after !== undefined && last === undefined)
    throw on.invalidValue("after", after, "Give the cursor of a shard.");
  const wanted = (await read(call)).shards
    .filter((shard) => last === undefined || comparePositions(shard.start, last) > 0)
    .filter((shard) => shard.state === (state ?? shard.state));
  for (const shard of wanted.slice(0, limit))
    yield { ...shard, cursor: encodeCursor(utf8(shard.start)) };
}
