/**
 * The owner's side: it runs the group's member loop on shards, and checks requests against the
 * shards that this process serves.
 *
 * Invariants:
 * - I1 A request is accepted only after the map has recorded this owner, and before its signal aborts.
 * - I2 A shard is released only after its callback and all its `tryRun` calls have ended.
 */
import { must } from "../../../base/assert.ts";
import { QuorateError } from "../../../base/errors.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import {
  formatValue,
  requireCallback,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import { requireId } from "../../kit/values/arguments.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import type { Work } from "../../kit/worker/worker.ts";
import { MEMBER_OPTIONS, type GroupMemberOptions, startMember } from "../group/member.ts";
import type { Ownership, UnitSource } from "../group/unit-source.ts";
import { lostDuringWork } from "../../kit/holds/lost-work.ts";
import { Announcer } from "./announcer.ts";
import { type ShardsLayout, MAP, mapRecord } from "./map.ts";
import { planShards } from "./planner.ts";
import { step, type SteppedShards } from "./procedures.ts";
import { contains, intersection, positionOf, type ShardedBy, type ShardRange } from "./ranges.ts";
import { requireKey } from "./router.ts";

/** A part of a shard's range, and the last owner that served it. That may be this process. */
export interface PreviousOwner extends ShardRange {
  readonly shard: number;
  readonly address: string;
  readonly token: number;
  /**
   * True if its callback has returned. False if it threw, so it may not have saved its data. Also
   * false if its session ended first, so it may still be running.
   */
  readonly released: boolean;
}

/** A shard that this process owns until the callback ends. Its range never changes. */
export interface OwnedShard extends ShardRange {
  /** The shard's id. */
  readonly shard: number;
  /** Greater than the token of every earlier owner of any key in the range. */
  readonly token: FencingToken;
  /**
   * Aborts when the callback should end. After REVOKED and SHUTDOWN, the shard stays owned until the
   * callback has ended. After LOST and EXPIRED, another member may own it.
   */
  readonly signal: AbortSignal;
  /** Where the data is, in the order of the ranges. A part that nobody has served is left out. */
  readonly previous: readonly PreviousOwner[];
  /** Reports whether `key` belongs to this shard. */
  readonly contains: (key: string) => boolean;
  /**
   * Call this when the data is loaded. It makes routers send requests here, and makes this process
   * the `previous` of the next owner. It resolves when `signal` has aborted and no `tryRun` is left.
   */
  readonly serve: () => Promise<void>;
  /** Throws LOST, EXPIRED or CANCELLED (all definite) unless the shard is still owned. */
  readonly assertHeld: () => void;
}

export interface ShardWorkOptions extends GroupMemberOptions<OwnedShard> {
  /** Where routers reach this process, such as `10.0.0.4:8080`. It also names the member. */
  readonly address: string;
}

/** What a request is about: a key, or a whole shard. `epoch` is that of the sender's route. */
export type ShardRequest =
  | { readonly key: string; readonly epoch: number }
  | { readonly shard: number; readonly epoch: number };

/** Nothing has happened. The sender should get a new route, and try again. */
export type NotServed = Refused<"not-owner" | "stale">;

export interface ShardOwner extends Work {
  /**
   * Checks, without I/O, that this process serves the key or shard in that epoch. The result holds
   * until the next `await`. For longer work, use `tryRun`.
   */
  check(request: ShardRequest): { readonly ok: true; readonly owned: OwnedShard } | NotServed;
  /**
   * Calls `work` if `check` passes. The shard is not released before `work` has ended. If it is lost
   * before that, throws an indefinite LOST, with the result in `error.value`.
   */
  tryRun<T>(
    request: ShardRequest,
    work: (owned: OwnedShard) => T | Promise<T>,
  ): Promise<{ readonly ok: true; readonly value: T } | NotServed>;
}

/** One ownership of a shard in this process. */
interface Tenure {
  readonly owned: OwnedShard;
  readonly by: ShardedBy;
  /** 0 until the map has recorded this owner. */
  epoch: number;
  hasEnded?: true;
  readonly requests: Set<Promise<unknown>>;
}

/** Checks the arguments and starts a member. Throws INVALID. */
export function startOwner(
  on: PrimitiveObject,
  layout: ShardsLayout | undefined,
  callback: (owned: OwnedShard) => unknown,
  options: ShardWorkOptions,
): ShardOwner {
  requireKnownOptions(on.object, options ?? {}, { ...MEMBER_OPTIONS, address: true });
  requireCallback(on.object, callback);
  requireId(on, "address", options?.address);
  const { address, ...memberOptions } = options;
  const tenures = new Tenures(on);
  /** The token of each shard whose callback has thrown, until the backend knows. */
  const failed = new Map<number, number>();
  const source: UnitSource<OwnedShard, SteppedShards> = {
    unitName: "shard",
    follows: "",
    prepare: async () => ({ meta: address }),
    step: async (args, call) => {
      const more = { failed: [...failed], layout: args.intent === "join" ? layout : undefined };
      const stepped = await on.run(step, { ...args, ...more }, call);
      const held = new Set(stepped.holds.map(({ unit, token }) => `${unit} ${token}`));
      for (const [shard, token] of more.failed)
        if (!held.has(`${shard} ${token}`) && failed.get(shard) === token) failed.delete(shard);
      return stepped;
    },
    plannerOf: (keys) => {
      const kv = keys.get(MAP);
      const map = kv && mapRecord.decode(kv);
      return (members) => planShards(map, members);
    },
    argumentOf: (ownership, stepped) => tenures.begin(ownership, stepped),
    overlapping: (unit, stepped) => tenures.overlapping(claimOf(unit, stepped)),
  };
  const run = async (owned: OwnedShard): Promise<void> => {
    try {
      await callback(owned);
    } catch (error) {
      // The callback of a lost session can end after that of a later ownership.
      failed.set(owned.shard, Math.max(owned.token, failed.get(owned.shard) ?? 0));
      throw error;
    } finally {
      await tenures.end(owned);
    }
  };
  return {
    done: startMember(on, source, run, memberOptions).done,
    check: (request) => {
      const found = tenures.find(request);
      return "owned" in found ? { ok: true, owned: found.owned } : found;
    },
    tryRun: async (request, work) => {
      requireCallback(on.object, work);
      const found = tenures.find(request);
      if (!("owned" in found)) return found;
      const running = runOwned(found.owned, work);
      found.requests.add(running);
      return { ok: true, value: await running.finally(() => found.requests.delete(running)) };
    },
  };
}

async function runOwned<T>(
  owned: OwnedShard,
  work: (owned: OwnedShard) => T | Promise<T>,
): Promise<T> {
  const value = await work(owned);
  try {
    owned.assertHeld();
  } catch (loss) {
    throw QuorateError.is(loss) ? lostDuringWork(loss, value) : loss;
  }
  return value;
}

function claimOf(unit: string, { claims }: SteppedShards): SteppedShards["claims"][number] {
  const claim = claims.find(({ id }) => String(id) === unit);
  return must(claim, "a step describes each new claim");
}

/** The ownerships of one member whose callbacks or requests are running. */
class Tenures {
  readonly #on: PrimitiveObject;
  readonly #announcer: Announcer;
  readonly #all = new Map<OwnedShard, Tenure>();

  constructor(on: PrimitiveObject) {
    this.#on = on;
    this.#announcer = new Announcer(on);
  }

  begin({ unit, token, signal, assertHeld }: Ownership, stepped: SteppedShards): OwnedShard {
    const { id: shard, start, end, previous } = claimOf(unit, stepped);
    const { by = "key" } = stepped;
    const serve = async (): Promise<void> => {
      tenure.epoch = await this.#announcer.announce(shard, token, signal);
      if (!signal.aborted) await new Promise<void>((resolve) => void onAbort(signal, resolve));
      await Promise.allSettled(tenure.requests);
    };
    const owned: OwnedShard = {
      ...{ shard, start, end, token, signal, serve, assertHeld },
      previous: previous.map(({ epoch: _epoch, ...owner }) => owner),
      contains: (key) => {
        requireKey(this.#on, key);
        return contains(owned, positionOf(by, key));
      },
    };
    const tenure: Tenure = { owned, by, epoch: 0, requests: new Set() };
    this.#all.set(owned, tenure);
    return owned;
  }

  /** Refuses further requests, and waits for those that have begun. */
  async end(owned: OwnedShard): Promise<void> {
    const tenure = must(this.#all.get(owned), "a tenure ends once");
    tenure.hasEnded = true;
    await Promise.allSettled(tenure.requests);
    this.#all.delete(owned);
  }

  /** Returns the ids of the shards that have keys in `range`. */
  overlapping(range: ShardRange): string[] {
    const found = [...this.#all.keys()].filter((owned) => intersection(owned, range) !== undefined);
    return found.map(({ shard }) => String(shard));
  }

  /** Cost: O(shards of this member). */
  find(request: ShardRequest): Tenure | NotServed {
    const { key, shard, epoch } = (request ?? {}) as Partial<
      Record<"key" | "shard" | "epoch", never>
    >;
    if (!Number.isSafeInteger(epoch) || (typeof key !== "string" && !Number.isSafeInteger(shard)))
      throw this.#on.invalid(
        `a request has key ${formatValue(key)}, shard ${formatValue(shard)} and epoch ${formatValue(epoch)}`,
        "Give { key, epoch } or { shard, epoch }, with the numbers of the sender's route.",
      );
    let position: string | undefined;
    for (const tenure of this.#all.values()) {
      const { owned, by } = tenure;
      const isAsked =
        typeof key === "string"
          ? contains(owned, (position ??= positionOf(by, key)))
          : owned.shard === shard;
      // Reading `aborted` checks the clock, so a process that was paused refuses at once.
      if (!isAsked || tenure.epoch === 0 || tenure.hasEnded || owned.signal.aborted) continue;
      if (tenure.epoch === epoch) return tenure;
      const why = `the route has epoch ${epoch}, but shard ${owned.shard} has epoch ${tenure.epoch}`;
      return { ok: false, reason: "stale", why };
    }
    const what = typeof key === "string" ? "the key" : `shard ${shard}`;
    return { ok: false, reason: "not-owner", why: `this member does not serve ${what}` };
  }
}
