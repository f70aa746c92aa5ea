/**
 * Registry: the live instances of a service, each with an address, metadata and health.
 *
 * - A member from `join` ends with its session, and registers again with the next one.
 * - A member from `lease` ends at a deadline, unless the call is repeated.
 *
 * Rules: REG-1 to REG-9. Source: Hunt et al., ZooKeeper (ATC 2010) §2.4 (group membership).
 */
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { requireDuration, requireId } from "../../kit/values/arguments.ts";
import { processName } from "../../kit/worker/attempt-history.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { keepingAlive } from "../../kit/object/follow.ts";
import { latestOf } from "../../kit/object/latest.ts";
import { type Listed, listItems, type ListOptions } from "../../kit/object/list.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Refused, requireGuarantee } from "../../kit/object/object.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { readDefinition, type RegistryDefinition, type RegistryOptions } from "./definition.ts";
import type { Checking, HealthCheck } from "./health-check.ts";
import { forget, lease, leave, MEMBERS } from "./procedures.ts";
import { type Joining, OwnMember, type Registration } from "./registration.ts";
import { type MemberInfo, REGISTRY, StoredRegistry } from "./stored-registry.ts";
import {
  explainView,
  followViews,
  readView,
  type RegistryExplanation,
  type View,
} from "./views.ts";

const CHECK_EVERY_MS = 5_000;
export const MEMBER_STATES = ["healthy", "unhealthy", "unreadable"] as const;

/** `meta` is required unless its type allows undefined. It has at most 4 KiB of JSON. */
export type RegistryMemberOptions<In> = CallOptions & {
  /** Identifies the member, such as `10.0.0.4:8080`. It replaces a member with the same address. */
  readonly address: string;
  /** Whether the member can take requests. Default: true. */
  readonly healthy?: boolean | undefined;
} & (undefined extends In
    ? {
        /** Describes the member to its callers. */
        readonly meta?: In;
      }
    : {
        /** Describes the member to its callers. */
        readonly meta: In;
      });

export type JoinOptions<In> = RegistryMemberOptions<In> & {
  /** Runs in this process, first before it joins. The member is unhealthy while the check fails. */
  readonly check?: HealthCheck | undefined;
  /** The pause between two checks, and the time limit of each, in ms. Default: 5,000. */
  readonly checkEveryMs?: number | undefined;
};

/** `In` is the type of the metadata that a member gives, and `Out` is its type in a view. */
export interface RegistryHandle<In = unknown, Out = In> {
  readonly name: string;
  /**
   * Adds a member until it is disposed or the connection closes. After a lost session it registers
   * again. `signal` and `timeoutMs` apply only to this call. If the call throws, the member is
   * removed in the background. Cost: 2 round trips, 1 flush and 1 watch.
   */
  join(options: JoinOptions<In>): Promise<Registration<In>>;
  /**
   * Adds a member for `ttlMs`, without a session. Repeat the call to stay: it renews the member, or
   * adds it again if it has expired. Cost: 1 round trip and 1 flush.
   */
  lease(
    options: RegistryMemberOptions<In> & {
      /** How long the member lasts, in ms. */
      readonly ttlMs: number;
    },
  ): Promise<{ readonly ok: true; readonly expiresAt: Date }>;
  /** Removes a member that `lease` has added. Cost: 1 round trip and 1 flush. */
  releaseLease(address: string, options?: CallOptions): Promise<Deleted>;
  /** Returns the current view. Cost: 1 round trip per 1,000 members. */
  view(options?: CallOptions): Promise<View<Out>>;
  /**
   * Yields the current view and then later ones, until `signal` aborts. Throws if its first read
   * fails. During an outage it yields nothing, and afterwards it continues with the current view.
   * A slow reader skips to the latest view. Cost: as `view`, and 1 watch.
   */
  views(options?: CallOptions): AsyncGenerator<View<Out>, void>;
  /** Lists the members by address. Unlike a view, the list is not a snapshot. */
  list(options?: ListOptions<MemberInfo["state"]>): AsyncGenerator<Listed<MemberInfo<Out>>, void>;
  /** Deletes a registry that has no members. Cost: 1 round trip and 1 flush. */
  delete(options?: CallOptions): Promise<Deleted | Refused<"in-use">>;
  /** Counts the members by state. Cost: as `view`. */
  explain(options?: CallOptions): Promise<RegistryExplanation>;
  /** Yields the result of `explain` for each view. */
  watch(options?: CallOptions): AsyncGenerator<RegistryExplanation, void>;
}

/** Returns the handle of a registry. Does no I/O. Throws INVALID for an invalid name or option. */
export function registry<In, Out>(
  on: OnCommitment,
  definition: RegistryDefinition<In, Out>,
): RegistryHandle<In, Out>;
export function registry<In, Out = In>(
  on: OnCommitment,
  name: Name,
  options: { readonly meta: StandardSchema<In, Out> },
): RegistryHandle<In, Out>;
export function registry<T = unknown>(
  on: OnCommitment,
  name: Name,
  options?: RegistryOptions,
): RegistryHandle<T, JsonOf<T>>;
export function registry(
  on: OnCommitment,
  given: RegistryDefinition | Name,
  options?: RegistryOptions,
): RegistryHandle {
  const definition = isDefinition("registry", given, options)
    ? (given as RegistryDefinition)
    : readDefinition(given as Name, options);
  const stored = new StoredRegistry(on, definition);
  const { object, prefix } = stored;
  requireGuarantee(stored.layer, REGISTRY.requires, object);
  const view: RegistryHandle["view"] = async (call = {}) => {
    requireCallOptions(object, call, {});
    return await readView(stored, call);
  };
  async function* views(call: CallOptions = {}): AsyncGenerator<View, void> {
    requireCallOptions(object, call, {});
    yield* keepingAlive(
      stored.layer,
      latestOf(stored.layer, call, (each) => followViews(stored, each)),
    );
  }
  return {
    name: stored.name,
    view,
    views,
    join: async (member) => {
      requireCallOptions(object, member, { ...MEMBER, check: true, checkEveryMs: true });
      const joining = {
        ...(await readMember(stored, member)),
        checking: readCheck(stored, member),
      };
      const { signal, timeoutMs } = member;
      return await OwnMember.join(stored, joining, { signal, timeoutMs });
    },
    lease: async (member) => {
      requireCallOptions(object, member, { ...MEMBER, ttlMs: true });
      const args = { ...(await readMember(stored, member)), prefix, by: processName(stored) };
      const { ttlMs, signal, timeoutMs } = member;
      requireDuration(stored, "ttlMs", ttlMs);
      // Not urgent: this call also joins, and a burst of joins would delay real renewals.
      const atMs = await stored.run(lease, { ...args, ttlMs }, { signal, timeoutMs });
      return { ok: true, expiresAt: dateOf(atMs) };
    },
    releaseLease: async (address, call) => {
      requireId(stored, "address", address);
      const existed = await stored.run(leave, { prefix, address }, call);
      return deleteResult(`member ${address} with a deadline in ${object}`, existed);
    },
    list: (listing = {}) =>
      listItems(stored, listing, {
        states: MEMBER_STATES,
        part: MEMBERS,
        paging: { limit: 128, isSnapshot: false },
        read: (kvs) => Promise.all(kvs.map((kv) => stored.parse(kv))),
      }),
    delete: async (call) => {
      const outcome = await stored.run(forget, { prefix }, call);
      if (outcome !== "in-use") return deleteResult(object, outcome === "deleted");
      return { ok: false, reason: outcome, why: `${object} still has members: stop them first` };
    },
    explain: async (call) => explainView(stored, await view(call)),
    async *watch(call) {
      for await (const each of views(call)) yield explainView(stored, each);
    },
  };
}

const MEMBER = { address: true, meta: true, healthy: true } as const;

async function readMember(
  stored: StoredRegistry<unknown>,
  given: RegistryMemberOptions<unknown> | undefined,
): Promise<Omit<Joining, "checking">> {
  const { address, meta, healthy = true } = given ?? {};
  requireId(stored, "address", address);
  stored.requireHealth(healthy);
  return { address: address as string, meta: await stored.toStored(meta), healthy };
}

function readCheck(
  stored: StoredRegistry<unknown>,
  { check, checkEveryMs }: JoinOptions<unknown>,
): Checking | undefined {
  if (check === undefined && checkEveryMs === undefined) return undefined;
  if (typeof check !== "function")
    throw stored.invalidValue("check", check, "Give a function, such as db.ping.");
  const everyMs = checkEveryMs ?? CHECK_EVERY_MS;
  requireDuration(stored, "checkEveryMs", everyMs);
  return { check, everyMs };
}
