/**
 * The router: a copy of the shard map in this process, which finds the owner of a key without I/O.
 * It may be stale. That is safe, because owners check each request.
 *
 * Invariants:
 * - I1 After the first read, no error ends the following, and the last known map stays in use.
 * - I2 The routes of a range cover it exactly once, even if some parts have no owner.
 * - I3 A router does not keep the process alive.
 */
import { Backoff } from "../../../base/ports/backoff.ts";
import { idle } from "../../../base/ports/clock.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import { relatedObject, type PrimitiveObject, type Refused } from "../../kit/object/object.ts";
import { isTemporary } from "../../kit/object/retry-waiting.ts";
import { SHARDS } from "./map.ts";
import { indexOf, isBoundary, positionOf, type ShardRange, within } from "./ranges.ts";
import { followSnapshots, type ShardInfo, type View, viewOf } from "./view.ts";

/** Where to send a request. Send `epoch` with it, for the owner's check. */
export type Route =
  | { readonly ok: true; readonly shard: number; readonly address: string; readonly epoch: number }
  | Refused<"no-owner">;

/** Like a `ShardRange`. Without `start`, it begins at the first key. */
export type ShardBounds = { readonly [Side in keyof ShardRange]?: string | undefined };

export interface ShardRouter extends AsyncDisposable {
  /** The last known shards, in the order of their ranges. Empty until the map is created. */
  readonly shards: readonly ShardInfo[];
  /** The revision of the store at which `shards` was current. */
  readonly revision: number;
  /** Set while the map is out of date for a reason other than an outage, such as a revoked permission. */
  readonly problem: string | undefined;
  /** Returns the owner of `key`. While its shard moves there is none: try again after a pause. */
  route(key: string): Route;
  /**
   * Cuts a range into one part for each shard, for a query that they all must answer. The default is
   * all keys. Hashes do not keep the order of keys, so with `by: "hash"` a range is one of hashes.
   */
  routeRange(range?: ShardBounds): readonly (Route & ShardRange)[];
  /** Stops following. The router keeps its last map. Disposal does the same. */
  stop(): void;
}

/** Throws INVALID unless `key` is text. */
export function requireKey(on: PrimitiveObject, key: unknown): void {
  if (typeof key !== "string") throw on.invalidValue("key", key, "Give text.");
}

/** Returns the shard of `key`, or undefined if there is no map. */
export function shardOf({ map, shards }: View, key: string): ShardInfo | undefined {
  return map && shards[indexOf(shards, positionOf(map.by, key))];
}

function routeTo(shard: ShardInfo | undefined): Route {
  if (shard === undefined)
    return { ok: false, reason: "no-owner", why: "there is no shard map yet" };
  const { id, state, address, epoch } = shard;
  if (state === "serving" && address !== undefined && epoch !== undefined)
    return { ok: true, shard: id, address, epoch };
  return { ok: false, reason: "no-owner", why: `shard ${id} is ${state}` };
}

export class Router implements ShardRouter {
  problem: string | undefined;
  readonly #on: PrimitiveObject;
  readonly #stop = new AbortController();
  #view: View;

  /** Follows the map from `first` on, until `signal` aborts or the connection closes. */
  constructor({ layer, name }: PrimitiveObject, first: View, signal: CallOptions["signal"]) {
    this.#on = relatedObject({ ...layer, clock: idle(layer.clock) }, SHARDS, name);
    this.#view = first;
    const following = layer.anySignal([signal, layer.closing, this.#stop.signal]);
    void this.#follow(following.signal).finally(following.stop);
  }

  get shards(): readonly ShardInfo[] {
    return this.#view.shards;
  }

  get revision(): number {
    return this.#view.revision;
  }

  route(key: string): Route {
    requireKey(this.#on, key);
    return routeTo(shardOf(this.#view, key));
  }

  routeRange(given: ShardBounds = {}): readonly (Route & ShardRange)[] {
    requireKnownOptions(this.#on.object, given, { start: true, end: true });
    const { map, shards } = this.#view;
    const range = { start: given.start ?? "", end: given.end };
    for (const bound of [range.start, range.end ?? ""]) {
      requireKey(this.#on, bound);
      if (map?.by === "hash" && bound !== "" && !isBoundary("hash", bound))
        throw this.#on.invalid(
          `is sharded by hash, and ${formatValue(bound)} is not a hash`,
          "Give no range: every shard has keys of every range.",
        );
    }
    if (map === undefined) return [{ ...routeTo(undefined), ...range }];
    return within(shards, range).map((part) => ({
      ...routeTo(part),
      start: part.start,
      end: part.end,
    }));
  }

  stop(): void {
    this.#stop.abort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.stop();
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const on = this.#on;
    for (const backoff = new Backoff(on.layer); !signal.aborted; await backoff.pause(signal))
      try {
        // `followSnapshots` waits out outages and compactions by itself, after its first read.
        for await (const snapshot of followSnapshots(on, { signal })) {
          if (signal.aborted) return;
          this.#view = viewOf(on, snapshot);
          this.problem = undefined;
          backoff.reset();
        }
      } catch (error) {
        if (signal.aborted || isTemporary(error) || this.problem === errorText(error)) continue;
        this.problem = errorText(error);
        const logger = on.layer.logger ?? on.layer.standardError;
        warn(on, `a router keeps the map of revision ${this.revision}`, this.problem, logger);
      }
  }
}
