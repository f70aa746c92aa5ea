/**
 * The backend side of a group of partitions. A member has either a session or a deadline.
 *
 * Invariants:
 * - I1 A member with a deadline has exactly one record in the deadline index, which deletes it.
 * - I2 The calls of a lease never change a member that has a session.
 */
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { YEAR_MS } from "../../kit/values/arguments.ts";
import {
  byPrefix,
  deadlineProcedure,
  lockProcedure,
  procedure,
} from "../../kit/records/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import { assignPartitions } from "./assignor.ts";
import { memberKey, memberRecord, readRoster, type Roster } from "./members.ts";
import { type MemberStep, memberStepFields, stepMember, type Stepped } from "./step.ts";

/** Takes one step of a member that has a session. See `stepMember`. */
export const step: Procedure<MemberStep, Stepped> = lockProcedure(
  "assignment/group/step@1",
  is.shape(memberStepFields),
  (tx, args) => stepMember(tx, args, { plan: assignPartitions }),
  byPrefix,
);

export interface LeaseStepped extends Stepped {
  readonly expiresAt: number;
  /** The number of partitions that the member has stated. */
  readonly partitions: number;
}

const { prefix, id, profile, ended } = memberStepFields;

const leaseStepSchema = is.shape({
  prefix,
  id,
  profile,
  ended,
  intent: is.oneOf("join", "stay", "leave"),
  /** How long the member lasts from now. */
  ttlMs: is.integerBetween(1, YEAR_MS),
});
export type LeaseStep = is.Read<typeof leaseStepSchema>;

/**
 * Takes one step of a member that has a deadline, and moves that deadline. The result has no `lease`
 * if there is no such member.
 */
export const leaseStep: Procedure<LeaseStep, { readonly lease?: LeaseStepped }> = lockProcedure(
  "assignment/group/lease-step@1",
  leaseStepSchema,
  (tx, args) => {
    const key = memberKey(args.prefix, args.id);
    const kv = tx.get(key);
    if (kv === undefined ? args.intent !== "join" : kv.lease !== 0n) return {};
    const stored =
      kv && (args.intent === "leave" ? memberRecord.read(kv) : memberRecord.decode(kv));
    const expiresAt = Math.ceil(tx.now + args.ttlMs);
    if (stored?.expiresAt !== undefined) {
      if (stored.expiresAt <= tx.now) return {};
      tx.cancelDeadline(stored.expiresAt, key);
    }
    const member = { prefix: args.prefix, id: args.id };
    const stepped = stepMember(tx, args, { plan: assignPartitions, expiresAt });
    if (stepped.isMember) tx.setDeadline(expiresAt, key, expire, member);
    const partitions = (stored ?? args.profile)?.partitions ?? 0;
    return { lease: { ...stepped, expiresAt, partitions } };
  },
  byPrefix,
);

type MemberName = Pick<MemberStep, "prefix" | "id">;

/** Deletes a member whose deadline has passed. That releases its partitions. */
export const expire: Procedure<MemberName, null> = deadlineProcedure(
  "assignment/group/expire@1",
  is.struct<MemberName>({ prefix, id }),
  (tx: Tx, args) => {
    const key = memberKey(args.prefix, args.id);
    const kv = tx.get(key);
    const { expiresAt = Infinity } = (kv && memberRecord.read(kv)) ?? {};
    if (expiresAt <= tx.now) tx.delete(key);
    return null;
  },
  byPrefix,
);

export type Survey = Roster & { readonly now: number };

/** Returns the members and the backend's time. Writes nothing. */
export const survey = procedure(
  "assignment/group/survey@1",
  is.shape({ prefix }),
  (tx, args): Survey => ({ ...readRoster(tx, args.prefix), now: tx.now }),
  // If it shared a commit with a step, it could not see the tokens of that step.
  (args) => `${args.prefix} survey`,
);
