/**
 * Authorization. Every access to a key is checked here, against the state that the operation runs
 * on. For commands, that state includes uncommitted changes. For queries and watches, it is the
 * committed state.
 *
 * Rules (etcd v3, `apply_auth.go`):
 * - A compare, a range, a watch and a request for previous values need read permission.
 * - A put and a delete need write permission.
 * - A user needs write permission on all keys of a lease to renew it, revoke it or attach a key to
 *   it.
 * - A transaction needs the permissions of both branches.
 * - Maintenance needs the root role.
 * - The union of the user's permissions must cover the requested range.
 *
 * Invariants:
 * - I1 An operation is denied unless a rule allows it.
 * - I2 Cached permissions belong to the current version of the users and roles (the auth revision).
 *
 * Stricter than etcd:
 * - A put in a transaction needs the same permissions as a single put.
 * - Listing leases needs read permission on every key.
 * - Only root may put a key under `due/`. Those keys are deadlines, and state the
 *   permissions of those calls.
 *
 * Cost: checking a lease is linear in the number of its keys. A request checks each lease once.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Failure } from "../../../base/errors.ts";
import { ROOT, type Identity, type KeyRange } from "../../../contract/auth.ts";
import { DEADLINE_END, DEADLINE_PREFIX } from "../../../contract/deadline.ts";
import {
  OPEN_END,
  type AuthShowRequest,
  type PutRequest,
  type Request,
  type TxnOperation,
  type TxnRequest,
} from "../../../contract/requests.ts";
import { Intervals } from "./intervals.ts";
import { missingPermission, rootRequired, authStale, unauthenticated } from "./errors.ts";
import type { AuthView, User } from "./users.ts";

/** An operation to authorize: a request, a watch or a server-only action. */
export type Operation =
  | Request
  | ({ readonly kind: "watch" } & KeyRange)
  /** Store maintenance or a membership change. */
  | { readonly kind: "maintain" }
  /** Reads information that is open to every authenticated user. */
  | { readonly kind: "attend" };

/** A role or permission that an operation requires. */
type Requirement =
  | { readonly kind: "root" }
  | { readonly kind: "user" }
  | { readonly kind: "self"; readonly of: AuthShowRequest }
  | ({ readonly kind: "read" | "write" } & KeyRange);

const ROOT_NEEDED: Requirement = { kind: "root" };
const USER_NEEDED: Requirement = { kind: "user" };
const EVERY_KEY: KeyRange = { key: OPEN_END, end: OPEN_END };

/** The union of a user's permissions. */
export interface Rights {
  readonly read: Intervals;
  readonly write: Intervals;
}

/** Returns the keys attached to a lease. */
export type LeaseKeys = (id: bigint) => Iterable<Bytes>;

export class Authority {
  readonly #view: AuthView;
  readonly #leaseKeys: LeaseKeys;
  #rights = new Map<string, Rights>();
  /** The version of the users and roles from which `#rights` was computed. */
  #revision = 0;

  constructor(view: AuthView, leaseKeys: LeaseKeys) {
    this.#view = view;
    this.#leaseKeys = leaseKeys;
  }

  /**
   * Returns an error if `identity` may not perform `operation`. The operations of one request share
   * `checkedLeases`.
   */
  authorize(
    identity: Identity,
    operation: Operation,
    checkedLeases?: Set<bigint>,
  ): Failure | undefined {
    if (this.#isExempt(identity)) return undefined;
    const user = this.#user(identity, isAdministration(operation));
    if ("code" in user) return user;
    if (user.roles.includes(ROOT)) return undefined;
    const leaseKeys: LeaseKeys = (id) => {
      if (checkedLeases?.has(id) === true) return [];
      (checkedLeases ??= new Set()).add(id);
      return this.#leaseKeys(id);
    };
    for (const need of needsOf(operation, leaseKeys)) {
      const refused = this.#checkRequirement(user, need, operation.kind);
      if (refused !== undefined) return refused;
    }
    return undefined;
  }

  /** Returns the keys that `identity` may read and write, or undefined if it has no limits. */
  rights(identity: Identity): Rights | undefined {
    if (this.#isExempt(identity)) return undefined;
    const user = this.#user(identity, false);
    if ("code" in user) return { read: new Intervals([]), write: new Intervals([]) };
    return user.roles.includes(ROOT) ? undefined : this.#rightsOf(user);
  }

  /** Returns an error if `identity` may no longer watch `range`. */
  reauthorizeWatch(identity: Identity, range: KeyRange): Failure | undefined {
    if (this.#isExempt(identity)) return undefined;
    const user = this.#user(identity, true);
    if ("code" in user) return user;
    if (user.roles.includes(ROOT)) return undefined;
    return this.#checkRequirement(user, { kind: "read", key: range.key, end: range.end }, "watch");
  }

  /**
   * Reports whether `identity` is allowed to use a caller id. `owner` is the user that registered
   * the id. The id gives access to the replies stored for retries.
   */
  owns(identity: Identity, owner: string): boolean {
    return this.#isExempt(identity) || ownerOf(identity) === owner;
  }

  #isExempt(identity: Identity): boolean {
    return !this.#view.state.enabled || identity.kind === "system";
  }

  /**
   * Returns the user, or an error if the credentials are no longer valid. Credentials are stale if
   * any user or role has changed since they were verified. With `anyRevision`, stale credentials
   * are accepted, as etcd does for some operations.
   */
  #user(identity: Identity, anyRevision: boolean): User | Failure {
    if (identity.kind === "refused") return unauthenticated(identity.reason);
    if (identity.kind !== "user") return unauthenticated("noUser");
    const user = this.#view.user(identity.name);
    if (user === undefined) return unauthenticated("changed");
    if (user.since > identity.revision)
      return anyRevision ? unauthenticated("changed") : authStale();
    return !anyRevision && identity.revision < this.#view.state.revision ? authStale() : user;
  }

  #checkRequirement(user: User, need: Requirement, object: string): Failure | undefined {
    switch (need.kind) {
      case "user":
        return undefined;
      case "read":
      case "write":
        return this.#rightsOf(user)[need.kind].covers(need)
          ? undefined
          : missingPermission(user.name, need.kind, need);
      case "self":
        return isOwn(user, need.of) ? undefined : rootRequired(user.name, object);
      case "root":
        return rootRequired(user.name, object);
    }
  }

  #rightsOf(user: User): Rights {
    const { revision } = this.#view.state;
    if (revision !== this.#revision) {
      this.#rights = new Map();
      this.#revision = revision;
    }
    const known = this.#rights.get(user.name);
    if (known !== undefined) return known;
    const all = user.roles.flatMap((role) => this.#view.role(role)?.permissions ?? []);
    const rights = {
      read: new Intervals(all.filter(({ access }) => access !== "write")),
      write: new Intervals(all.filter(({ access }) => access !== "read")),
    };
    this.#rights.set(user.name, rights);
    return rights;
  }
}

/** Returns the user name to record as the owner when `identity` registers a caller id. */
export function ownerOf(identity: Identity): string {
  return identity.kind === "user" ? identity.name : "";
}

/**
 * Reports whether the operation needs no key permission. For these operations, etcd accepts
 * credentials even if users or roles have changed since the login.
 */
function isAdministration({ kind }: Operation): boolean {
  return kind === "auth" || kind === "authShow" || kind === "maintain" || kind === "attend";
}

function isOwn(user: User, { of, name = "" }: AuthShowRequest): boolean {
  if (of === "user") return name === user.name;
  return of === "role" && user.roles.includes(name);
}

function* needsOf(operation: Operation, leaseKeys: LeaseKeys): Iterable<Requirement> {
  switch (operation.kind) {
    case "range":
    case "put":
    case "deleteRange":
    case "txn":
      return yield* needsOfStep(operation, leaseKeys);
    case "watch":
      return yield { kind: "read", key: operation.key, end: operation.end };
    case "leaseRevoke":
    case "leaseKeepAlive":
      return yield* needsOfLease("write", operation.id, leaseKeys);
    case "leaseTimeToLive":
      return yield* operation.keys === true
        ? needsOfLease("read", operation.id, leaseKeys)
        : [USER_NEEDED];
    case "leases":
      return yield { kind: "read", ...EVERY_KEY };
    case "alarm":
      return yield operation.action === "get" ? USER_NEEDED : ROOT_NEEDED;
    case "authShow":
      return yield { kind: "self", of: operation };
    // A procedure's reads and writes are checked when it runs.
    case "run":
    case "leaseGrant":
    case "status":
    case "callerOpen":
    case "callerClose":
    case "attend":
      return yield USER_NEEDED;
    case "compact":
    case "hash":
    case "auth":
    case "move":
    case "maintain":
    default:
      return yield ROOT_NEEDED;
  }
}

function* needsOfStep(operation: TxnOperation, leaseKeys: LeaseKeys): Iterable<Requirement> {
  const { kind } = operation;
  if (kind === "txn") return yield* needsOfTxn(operation, leaseKeys);
  if (kind === "put") return yield* needsOfPut(operation, leaseKeys);
  const { key, end } = operation;
  if (kind === "range" || operation.prevKv === true) yield { kind: "read", key, end };
  if (kind === "deleteRange") yield { kind: "write", key, end };
}

function* needsOfPut(put: PutRequest, leaseKeys: LeaseKeys): Iterable<Requirement> {
  const { key, lease = 0n } = put;
  yield* needsOfWrite(key);
  if (lease !== 0n) yield* needsOfLease("write", lease, leaseKeys);
  if (put.prevKv === true) yield { kind: "read", key };
}

/**
 * Returns the permissions needed to put `key`. Keys under `due/` need root, because they schedule
 * procedure calls and state their permissions.
 */
function needsOfWrite(key: Bytes): readonly Requirement[] {
  return key >= DEADLINE_PREFIX && key < DEADLINE_END ? [ROOT_NEEDED] : [{ kind: "write", key }];
}

function* needsOfTxn(txn: TxnRequest, leaseKeys: LeaseKeys): Iterable<Requirement> {
  for (const { key, end } of txn.compare) yield { kind: "read", key, end };
  for (const operation of txn.success) yield* needsOfStep(operation, leaseKeys);
  for (const operation of txn.failure) yield* needsOfStep(operation, leaseKeys);
}

function* needsOfLease(
  kind: "read" | "write",
  id: bigint,
  leaseKeys: LeaseKeys,
): Iterable<Requirement> {
  yield USER_NEEDED;
  for (const key of leaseKeys(id)) yield { kind, key };
}
