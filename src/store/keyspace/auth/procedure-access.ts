/**
 * What a running procedure may touch. A client's call has the permissions of its user. A deadline
 * has the permissions that were stored in its record, so it outlives the user who set it.
 *
 * Invariants:
 * - I1 A deadline never has more permissions than the call or deadline that set it.
 * - I2 A deadline cannot write to the deadline index directly, because it could then choose its permissions.
 * - I3 A deadline that starts new work names its user, and fails while that user does not exist.
 */
import { printable, type Bytes } from "../../../base/bytes.ts";
import { fail, failure, type Failure } from "../../../base/errors.ts";
import type { Identity, KeyRange } from "../../../contract/auth.ts";
import {
  DEADLINE_PREFIX,
  type DeadlineRecord,
  type DeadlineScope,
} from "../../../contract/deadline.ts";
import type { DeleteRangeRequest, PutRequest, RangeRequest } from "../../../contract/requests.ts";
import { prefixRange } from "../../../contract/range.ts";
import type { Authority, LeaseKeys, Rights } from "./authority.ts";
import { Intervals } from "./intervals.ts";
import type { AuthView } from "./users.ts";

export type KeyOperation = RangeRequest | PutRequest | DeleteRangeRequest;

export interface ProcedureAccess {
  /** The user whose permissions these are. */
  readonly user: string | undefined;
  /** Returns an error if the procedure may not perform `operation`. */
  authorize(operation: KeyOperation): Failure | undefined;
  /** Returns the permissions below `prefix`, or undefined if they cover all of it. */
  scopeWithin(prefix: Bytes): DeadlineScope | undefined;
}

export function userAccess(authority: Authority, identity: Identity): ProcedureAccess {
  const checkedLeases = new Set<bigint>();
  return {
    user: identity.kind === "user" ? identity.name : undefined,
    authorize: (operation) => authority.authorize(identity, operation, checkedLeases),
    scopeWithin: (prefix) => clip(authority.rights(identity), prefix),
  };
}

/** Returns the access of the deadline that is stored under `recordKey`. */
export function deadlineAccess(
  recordKey: Bytes,
  { prefix, scope, user }: DeadlineRecord,
  { users, leaseKeys }: { readonly users: AuthView; readonly leaseKeys: LeaseKeys },
): ProcedureAccess {
  if (user !== undefined && users.user(user) === undefined) throw userDeleted(user);
  const rights = scope && { read: new Intervals(scope.read), write: new Intervals(scope.write) };
  const may = (access: keyof Rights, range: KeyRange): boolean =>
    range.key.startsWith(prefix) && (rights?.[access].covers(range) ?? true);
  const ownLeases = new Set<bigint>();
  const mayPut = ({ key, lease = 0n }: PutRequest): boolean => {
    if (key.startsWith(DEADLINE_PREFIX) || !may("write", { key })) return false;
    // A new key on a stranger's lease would stop the stranger from renewing that lease.
    if (lease === 0n || ownLeases.has(lease)) return true;
    const attached = [...leaseKeys(lease)];
    if (attached.every((each) => may("write", { key: each }))) ownLeases.add(lease);
    return ownLeases.has(lease) || attached.includes(key);
  };
  const allows = (operation: KeyOperation): boolean => {
    if (operation.kind === "put") return mayPut(operation);
    if (operation.key === recordKey && operation.end === undefined) return true;
    return may(operation.kind === "range" ? "read" : "write", operation);
  };
  return {
    user,
    authorize: (operation) => (allows(operation) ? undefined : outOfScope(operation)),
    scopeWithin: (below) => clip(rights, below),
  };
}

function clip(rights: Rights | undefined, prefix: Bytes): DeadlineScope | undefined {
  if (rights === undefined) return undefined;
  const all = prefixRange(prefix);
  if (rights.read.covers(all) && rights.write.covers(all)) return undefined;
  return { read: rights.read.within(all), write: rights.write.within(all) };
}

function userDeleted(user: string): Error {
  return fail("PERMISSION_DENIED", {
    object: `user ${user}`,
    what: "has been deleted, so the schedules of that user are paused",
    remedy: "Resume the schedule as another user, or delete it.",
  });
}

function outOfScope({ kind, key }: KeyOperation): Failure {
  return failure("PERMISSION_DENIED", {
    object: `key ${printable(key)}`,
    what: `may not be ${kind === "range" ? "read" : "written"} by the user who set this deadline`,
    remedy: "Delete the deadline, and repeat the call as a user who has the permission.",
  });
}
