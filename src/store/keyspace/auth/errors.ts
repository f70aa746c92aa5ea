/** Authentication and authorization errors. They never contain a key's value or a password hash. */
import { printable } from "../../../base/bytes.ts";
import { failure, type Failure } from "../../../base/errors.ts";
import type { KeyRange } from "../../../contract/auth.ts";
import { OPEN_END } from "../../../contract/requests.ts";

/** Why an auth command or query was refused. This is `details.reason` of AUTH_REFUSED. */
export type AuthRefusal =
  | "rootUserMissing"
  | "rootRoleMissing"
  | "userEmpty"
  | "userExists"
  | "userMissing"
  | "roleEmpty"
  | "roleExists"
  | "roleMissing"
  | "roleNotGranted"
  | "permissionNotGranted"
  | "rootProtected"
  | "rangeInvalid"
  | "notEnabled"
  | "guarding";

const REFUSALS: Readonly<Record<AuthRefusal, readonly [what: string, remedy: string]>> = {
  rootUserMissing: [
    "authentication cannot be enabled without the user root",
    "Add the user root first.",
  ],
  rootRoleMissing: ["the user root does not have the role root", "Grant it the role root first."],
  userEmpty: ["the user name is empty", "Give the user a name."],
  userExists: ["the user already exists", "Choose another name, or change the existing user."],
  userMissing: ["the user does not exist", "List the users, or add the user first."],
  roleEmpty: ["the role name is empty", "Give the role a name."],
  roleExists: ["the role already exists", "Choose another name, or change the existing role."],
  roleMissing: ["the role does not exist", "List the roles, or add the role first."],
  roleNotGranted: ["the user does not have this role", "Show the user to see its roles."],
  permissionNotGranted: [
    "the role has no permission for exactly this range",
    "Show the role to see its permissions.",
  ],
  rootProtected: [
    "the root user and role cannot be removed while authentication is enabled",
    "Disable authentication first.",
  ],
  rangeInvalid: ["the range is empty", 'Give a key and a greater end, or "\\0" for an open end.'],
  notEnabled: ["authentication is not enabled", "Enable authentication, or send no credentials."],
  guarding: [
    "authentication is the only protection for an address that other machines can reach",
    "Start the server on a loopback address, with --trusted-ca-file or with --insecure-bind.",
  ],
};

export function authRefused(reason: AuthRefusal, object: string): Failure {
  const [what, remedy] = REFUSALS[reason];
  return failure("AUTH_REFUSED", { object, what, remedy, details: { reason } });
}

/** Why the credentials were rejected. This is `details.reason` of UNAUTHENTICATED. */
type Unauthenticated = "noUser" | "badToken" | "badPassword" | "changed";

const UNAUTHENTICATED: Readonly<Record<Unauthenticated, readonly [what: string, remedy: string]>> =
  {
    noUser: [
      "authentication is enabled, but no credentials were sent",
      "Give a user and password.",
    ],
    badToken: ["the token is unknown or has expired", "Authenticate again."],
    badPassword: ["the user name or password is wrong", "Check both."],
    changed: ["the user was changed after logging in", "Connect again."],
  };

export function unauthenticated(reason: Unauthenticated, object = "client"): Failure {
  const [what, remedy] = UNAUTHENTICATED[reason];
  return failure("UNAUTHENTICATED", { object, what, remedy, details: { reason } });
}

export function authStale(): Failure {
  return failure("AUTH_STALE", {
    object: "client",
    what: "users or roles have changed since the credentials were verified",
    remedy: "Retry. If that fails, authenticate again.",
  });
}

export function rootRequired(user: string, object: string): Failure {
  return denied(user, object, "needs the role root");
}

export function missingPermission(
  user: string,
  access: "read" | "write",
  range: KeyRange,
): Failure {
  return denied(user, describe(range), `may not be ${access === "read" ? "read" : "written"}`);
}

function denied(user: string, object: string, what: string): Failure {
  return failure("PERMISSION_DENIED", {
    object,
    what: `${what} by user ${user}`,
    remedy: "Grant the missing permission to one of the user's roles, or connect as another user.",
  });
}

function describe({ key, end }: KeyRange): string {
  if (end === undefined) return `key ${printable(key)}`;
  return `range from key ${printable(key)} ${end === OPEN_END ? "on" : `to ${printable(end)}`}`;
}
