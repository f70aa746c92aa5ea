/**
 * Keeps a server closed to clients while it lacks the users that should protect it.
 *
 * Invariants:
 * - I1 Authentication cannot be disabled while an address depends on it.
 * - I2 A member serves no client from a state in which the users are missing. That is the state of a
 *   member that joins, or of one whose leader did not know about its address.
 * - I3 With a token file and no users, only a token reaches the data.
 */
import { type Failure, failure, QuorateError } from "../../../base/errors.ts";
import type { Identity } from "../../../contract/auth.ts";
import { wrapDriver } from "../../driver/wrap.ts";
import type { Driver } from "../../driver/api.ts";
import type { Operation } from "../../keyspace/auth/authority.ts";
import { authRefused } from "../../keyspace/auth/errors.ts";
import { endedWatch } from "../watch-limit.ts";

/** Wraps `driver` so that disabling authentication fails with AUTH_REFUSED while `isNeeded`. */
export function requireAuth(driver: Driver, isNeeded: () => boolean): Driver {
  return wrapDriver(driver, {
    submit: (request, caller, done, identity) => {
      const disabling = request.kind === "auth" && request.order.kind === "disable";
      if (!disabling || !isNeeded()) return driver.submit(request, caller, done, identity);
      // An unauthorized caller gets only the permission error. The reply is deferred until `submit`
      // has returned.
      const refused = driver.authorize(request, identity) ?? authRefused("guarding", "users");
      void Promise.resolve().then(() => done({ ok: false, failure: refused }));
    },
  });
}

/** Reports whether the member has yet to apply the entry that added it to the cluster. */
export function isJoining(driver: Driver): boolean {
  const { id } = driver.memberState();
  return !driver.members().some((each) => each.id === id);
}

interface Protection {
  /** True if only users protect the server's address. */
  readonly isExposed: boolean;
  /** The requests of its tokens run as the system, confined by their grants. */
  readonly hasTokenFile: boolean;
}

/** Returns the driver for clients. */
export function requireUsers(driver: Driver, { isExposed, hasTokenFile }: Protection): Driver {
  let hasJoined = false;
  const refusal = (operation: Operation, identity?: Identity): Failure | undefined => {
    if (driver.users.state.enabled || identity?.kind === "system") return undefined;
    if (isExposed) return USERS_DISABLED;
    // A member that joins passes requests on to the leader, so this check comes first.
    if (hasTokenFile && !needsNoToken(operation)) return TOKEN_REQUIRED;
    hasJoined ||= !isJoining(driver);
    return hasJoined || operation.kind === "status" ? undefined : JOINING;
  };
  return wrapDriver(driver, {
    submit: (request, caller, done, identity) => {
      const refused = refusal(request, identity);
      if (refused === undefined) driver.submit(request, caller, done, identity);
      else done({ ok: false, failure: refused });
    },
    watch: (request, sink, identity) => {
      const refused = refusal({ kind: "watch", key: request.key, end: request.end }, identity);
      return refused ? endedWatch(sink, refused) : driver.watch(request, sink, identity);
    },
    authorize: (operation, identity) =>
      refusal(operation, identity) ?? driver.authorize(operation, identity),
    snapshot: async (each) => {
      if (hasTokenFile && !driver.users.state.enabled) throw new QuorateError(TOKEN_REQUIRED);
      await driver.snapshot(each);
    },
  });
}

/** Health checks, changes of members and the creation of users need these. */
const WITHOUT_TOKEN: ReadonlySet<Operation["kind"]> = new Set([
  "status",
  "attend",
  "maintain",
  "auth",
  "authShow",
  "callerOpen",
  "callerClose",
]);

function needsNoToken(operation: Operation): boolean {
  if (operation.kind === "alarm") return operation.action === "get";
  return WITHOUT_TOKEN.has(operation.kind);
}

/** `etcdctl endpoint health` reads a key, and accepts this code as a healthy reply. */
const TOKEN_REQUIRED = failure("PERMISSION_DENIED", {
  object: "server",
  what: "has a token file and no users, so it serves its data only over HTTP, for a token",
  remedy:
    "Add a user, run quorate auth enable, and connect as that user. Or connect over HTTP with a token that has keyspace: true.",
});

/** With this code, a request goes to the leader instead. */
const JOINING = failure("NOT_LEADER", {
  object: "member",
  what: "has not copied the users and data of the cluster yet",
  remedy: "Use another member, or wait until /readyz passes.",
});

const USERS_DISABLED = failure("UNAVAILABLE", {
  object: "member",
  what: "serves no clients, because other machines can reach it and authentication is disabled",
  remedy: "Run quorate auth enable on another member.",
  outcome: "definite",
});
