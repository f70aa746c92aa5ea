/**
 * Members that have a deadline in place of a session, for clients of the HTTP protocol. Such a member
 * polls: each `extendLease` is one step, which releases, revokes and claims partitions.
 */
import { id63 } from "../../../base/ports/entropy.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { requireDuration, requireId } from "../../kit/values/arguments.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import * as is from "../../kit/records/schema.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import { type Placement, profileOf } from "./member.ts";
import { type Hold, UNITS_MAX } from "./members.ts";
import type { Partitioning } from "./partitions.ts";
import { type LeaseStep, leaseStep, type LeaseStepped } from "./procedures.ts";
import { holdsOf } from "./step.ts";

export interface GroupLeaseOptions extends Placement, CallOptions {
  /** How long the member lasts, in ms. Extend it several times within this time. */
  readonly ttlMs: number;
  /** Names the member in `explain`. Default: this process. */
  readonly label?: string | undefined;
}

export interface LeasedPartition {
  readonly partition: number;
  readonly token: FencingToken;
}

/** A member that lasts until a deadline, with all that it holds. */
export interface GroupLease {
  readonly ok: true;
  readonly id: string;
  /** By the backend's clock. */
  readonly expiresAt: Date;
  /** How many partitions the group has, as this member has stated. */
  readonly partitions: number;
  /** The partitions to work on. */
  readonly owned: readonly LeasedPartition[];
  /** The partitions to stop working on. The member holds each until it names it in `released`. */
  readonly revoked: readonly LeasedPartition[];
}

export interface ExtendGroupLeaseOptions extends CallOptions {
  /** The revoked partitions on which the work has stopped. An old token has no effect. */
  readonly released?: readonly { readonly partition: number; readonly token: number }[] | undefined;
}

/** An ended lease leaves no record, so `not-found` covers expired, released and unknown ids. */
export interface GroupLeases {
  /**
   * Joins the group for `ttlMs`, and claims the free partitions of the new member's share. After an
   * indefinite error, a member may exist until its deadline. Cost: one round trip and one flush.
   */
  lease(options: GroupLeaseOptions): Promise<GroupLease>;
  /**
   * Moves the member's deadline to `ttlMs` from now, and returns what it holds. It is safe to repeat.
   * Cost: one round trip and one flush.
   */
  extendLease(
    id: string,
    ttlMs: number,
    options?: ExtendGroupLeaseOptions,
  ): Promise<GroupLease | Refused<"not-found">>;
  /** Removes the member. Stop its work first. Cost: one round trip and one flush. */
  releaseLease(
    id: string,
    options?: CallOptions,
  ): Promise<{ readonly ok: true } | Refused<"not-found">>;
}

const releasedList = is.list(is.shape({ partition: is.count, token: is.count }), UNITS_MAX);

export function groupLeases(on: PrimitiveObject, count: Partitioning["count"]): GroupLeases {
  const run = async (
    step: Omit<LeaseStep, "prefix">,
    { signal, timeoutMs }: CallOptions,
  ): Promise<GroupLease | Refused<"not-found">> => {
    const { id } = step;
    requireId(on, "id", id);
    const why = `lease ${id} has expired, was released, or never existed`;
    const args = { ...step, prefix: on.prefix };
    const isWellFormed = /^[0-9a-f]{1,16}$/.test(id);
    const via = step.intent === "join" ? on : on.urgent;
    const { lease } = isWellFormed ? await via.run(leaseStep, args, { signal, timeoutMs }) : {};
    return lease === undefined ? { ok: false, reason: "not-found", why } : leaseOf(id, lease);
  };
  return {
    lease: async (options) => {
      requireCallOptions(on.object, options, {
        ttlMs: true,
        label: true,
        weight: true,
        zone: true,
      });
      requireDuration(on, "ttlMs", options?.ttlMs);
      const { ttlMs, label, signal, timeoutMs } = options;
      if (label !== undefined) requireId(on, "label", label);
      const own = profileOf(on, options, ttlMs);
      const partitions = await count({ signal, timeoutMs });
      const profile = { ...own, who: label ?? own.who, partitions };
      const id = id63(on.layer.entropy).toString(16);
      return (await run({ id, intent: "join", profile, ended: [], ttlMs }, options)) as GroupLease;
    },
    extendLease: async (id, ttlMs, options = {}) => {
      requireCallOptions(on.object, options, { released: true });
      requireDuration(on, "ttlMs", ttlMs);
      const released = releasedList.read(options.released ?? []);
      if (released === undefined) {
        const remedy = "Give a list of { partition, token }, such as `revoked` of the last result.";
        throw on.invalidValue("released", options.released, remedy);
      }
      const ended = released.map(({ partition, token }) => [String(partition), token] as const);
      return await run({ id, intent: "stay", ended, ttlMs }, options);
    },
    releaseLease: async (id, options = {}) => {
      requireCallOptions(on.object, options, {});
      const result = await run({ id, intent: "leave", ended: [], ttlMs: 1 }, options);
      return result.ok ? { ok: true } : result;
    },
  };
}

function leaseOf(id: string, stepped: LeaseStepped): GroupLease {
  const select = (matches: (hold: Hold) => boolean): LeasedPartition[] =>
    holdsOf(stepped)
      .filter(matches)
      .map(({ unit, token }) => ({ partition: Number(unit), token: token as FencingToken }))
      .toSorted((a, b) => a.partition - b.partition);
  return {
    ok: true,
    id,
    expiresAt: dateOf(stepped.expiresAt),
    partitions: stepped.partitions,
    owned: select(({ revokedAt }) => revokedAt === undefined),
    revoked: select(({ revokedAt }) => revokedAt !== undefined),
  };
}
