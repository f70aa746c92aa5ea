/**
 * `GET /v1/status`: the health of the store.
 *
 * Invariants:
 * - I1 Only a caller who may read every key sees totals and members. Totals would show the activity
 *   of other namespaces.
 * - I2 Without `usage`, it needs no leader, so it can report that there is none.
 */
import * as z from "zod";
import { QuorateError } from "../base/errors.ts";
import {
  ALARM_KINDS,
  type AlarmKind,
  OPEN_END,
  type StatusResponse,
} from "../contract/requests.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import type { Grant } from "./access.ts";
import type { Ledger, Usage } from "./ledger.ts";
import { largestParts, type Part } from "./usage.ts";

interface Member {
  readonly id: string;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly learner: boolean;
}

interface Store {
  readonly version: string;
  readonly revision: number;
  readonly keys: number;
  readonly leases: number;
  readonly usedBytes: number;
  readonly quotaBytes?: number | undefined;
  readonly leader?: string | null | undefined;
  readonly term?: number | undefined;
  readonly members?: readonly Member[] | undefined;
  readonly executor?: string | undefined;
}

export interface Status {
  readonly ok: true;
  readonly at: Date;
  readonly alarms: readonly AlarmKind[];
  readonly store?: Store | undefined;
  readonly tenant?: Usage | undefined;
  readonly largest?: readonly Part[] | undefined;
}

const member = is.object({
  id: z.string(),
  name: z.string(),
  clientUrls: z.array(z.string()),
  learner: z.boolean(),
});

export const statusSchema: z.ZodType<Status> = is.ok({
  at: is.instant.describe("the backend's time"),
  alarms: z.array(z.enum(ALARM_KINDS)),
  store: is
    .object({
      version: z.string(),
      revision: is.count,
      keys: is.count,
      leases: is.count,
      usedBytes: is.count.describe("data and history"),
      quotaBytes: is.count.optional(),
      leader: z
        .string()
        .nullable()
        .optional()
        .describe("a member's id, or null if there is no leader"),
      term: is.count.optional(),
      members: z.array(member).optional().describe("only on a server that is a member itself"),
      executor: z
        .string()
        .optional()
        .describe("on PostgreSQL and Redis: the client that commits for all"),
    })
    .optional()
    .describe("only for a caller who may read every key, outside any namespace"),
  tenant: is
    .object({ usedBytes: is.count, quotaBytes: is.count })
    .optional()
    .describe("with `usage`, for a tenant: what counts against its quota"),
  largest: z
    .array(
      is.object({
        kind: z.string().describe("a primitive, or namespace"),
        name: z.string().optional().describe("absent for the sum of the kind's other objects"),
        keys: is.count,
        bytes: is.count.describe("estimated from samples, without history"),
      }),
    )
    .optional()
    .describe("with `usage`: what takes the most space in this namespace"),
});

export async function readStatus(on: Grant, withUsage: boolean, ledger?: Ledger): Promise<Status> {
  const [status, seesAll] = await Promise.all([
    on.commitment.keyspace.call({ kind: "status" }),
    mayReadAll(on),
  ]);
  return {
    ok: true,
    at: new Date(status.time),
    alarms: status.alarms,
    store: seesAll ? storeOf(status, on) : undefined,
    tenant: withUsage ? await ledger?.usage(on.tenant?.quotaBytes) : undefined,
    largest: withUsage ? await largestParts(on) : undefined,
  };
}

async function mayReadAll({ commitment: { prefix, keyspace } }: Grant): Promise<boolean> {
  if (prefix !== "") return false;
  const everything = { key: OPEN_END, end: OPEN_END, limit: 1, keysOnly: true, skipCount: true };
  try {
    await keyspace.call({ kind: "range", ...everything, consistency: "serializable" });
    return true;
  } catch (error) {
    if (QuorateError.is(error, "PERMISSION_DENIED")) return false;
    throw error;
  }
}

function storeOf(status: StatusResponse, on: Grant): Store {
  const { version, revision, keys, leases, bytes, quotaBytes, leader, term, executor } = status;
  const hex = (id: bigint | number): string => BigInt.asUintN(64, BigInt(id)).toString(16);
  const members = on
    .members?.()
    .map(({ id, name, clientUrls, learner }) => ({ id: hex(id), name, clientUrls, learner }));
  // PostgreSQL and Redis have no members, and so no leader that could be missing.
  const cluster = status.memberId !== 0n && {
    leader: leader === 0n ? null : hex(leader),
    term,
    members,
  };
  return {
    version,
    revision,
    keys,
    leases,
    usedBytes: bytes,
    quotaBytes: quotaBytes || undefined,
    executor,
    ...cluster,
  };
}
