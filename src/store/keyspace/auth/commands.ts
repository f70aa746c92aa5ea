/**
 * Evaluates user and role commands on the leader and returns the records to log. Followers only
 * apply those records.
 *
 * Source: the checks and their order follow etcd's `auth/store.go`.
 */
import { QuorateError, fail } from "../../../base/errors.ts";
import { ROOT, type AuthCommand, type KeyRange, type Permission } from "../../../contract/auth.ts";
import { OPEN_END } from "../../../contract/requests.ts";
import { parsePasswordHash } from "../../../base/ports/passwords.ts";
import type { MetaChange } from "../effects.ts";
import { authRefused, type AuthRefusal } from "./errors.ts";
import { roleBytes, userBytes, type AuthView, type Role, type User } from "./users.ts";

/** Maximum bytes that one command may write. This also limits the size of a record. */
const COMMAND_BYTES_MAX: number = 2 << 20;

/**
 * Returns the records that the command writes, or none if it changes nothing. Throws INVALID if the
 * command is malformed, TOO_LARGE if it writes too much, and AUTH_REFUSED if it fails another
 * check.
 */
export function evaluateAuthCommand(view: AuthView, command: AuthCommand): readonly MetaChange[] {
  const { enabled } = view.state;
  if (command.kind === "enable") return enabled ? [] : enable(view);
  if (command.kind === "giveToken") return recordToken(view, command);
  const revision = view.state.revision + 1;
  const records = recordsOf(view, command, revision);
  if (records.length === 0) return [];
  checkSize(records);
  return [
    ...records,
    { kind: "authSet", enabled: enabled && command.kind !== "disable", revision },
  ];
}

/**
 * Enables authentication. As in etcd, the auth revision stays the same, because no permission
 * changes.
 */
function enable(view: AuthView): readonly MetaChange[] {
  const root = view.user(ROOT);
  if (root === undefined) refuse("rootUserMissing", "users");
  if (!root.roles.includes(ROOT)) refuse("rootRoleMissing", "users");
  return [{ kind: "authSet", enabled: true, revision: view.state.revision }];
}

/** Records an issued token, unless its user no longer exists. */
function recordToken(
  view: AuthView,
  { name, digest, revision }: Extract<AuthCommand, { readonly kind: "giveToken" }>,
): readonly MetaChange[] {
  if (view.user(name) === undefined) return [];
  if (digest.length !== DIGEST_BYTES)
    throw fail("INVALID", {
      object: "token",
      what: "is not identified by a SHA-256 digest",
      remedy: "Log in instead. The member records the token that it issues.",
    });
  return [{ kind: "tokenGiven", name, digest, revision }];
}
const DIGEST_BYTES = 32;

function recordsOf(
  view: AuthView,
  command: Exclude<AuthCommand, { readonly kind: "enable" | "giveToken" }>,
  revision: number,
): readonly MetaChange[] {
  switch (command.kind) {
    case "disable":
      return view.state.enabled ? [{ kind: "authSet", enabled: false, revision }] : [];
    case "addUser":
      return [addUser(view, command.name, command.password, revision)];
    case "deleteUser":
      protectRoot(view, command.name);
      return [{ kind: "userGone", name: userOf(view, command.name).name }];
    case "changePassword": {
      const user = userOf(view, command.name);
      // A user that was created without a password cannot get one.
      if (user.password === undefined) return [userSet({ ...user, since: revision })];
      return [
        userSet({ ...user, password: requirePasswordHash(command.password), since: revision }),
      ];
    }
    case "grantRole":
      return grantRole(view, command.name, command.role);
    case "revokeRole":
      return [revokeRole(view, command.name, command.role)];
    case "addRole":
      if (command.name === "") refuse("roleEmpty", "role");
      if (view.role(command.name) !== undefined) refuse("roleExists", `role ${command.name}`);
      return [{ kind: "roleSet", role: { name: command.name, permissions: [] } }];
    case "deleteRole":
      return deleteRole(view, command.name);
    case "grantPermission":
      return [grantPermission(view, command.name, command.permission)];
    case "revokePermission":
      return [revokePermission(view, command.name, command.range)];
    default:
      throw fail("INVALID", {
        object: "auth command",
        what: `has the unknown kind ${String((command as { readonly kind: unknown }).kind)}`,
        remedy: "Use a kind that the Keyspace contract defines.",
      });
  }
}

function addUser(
  view: AuthView,
  name: string,
  password: string | undefined,
  since: number,
): MetaChange {
  if (name === "") refuse("userEmpty", "user");
  if (view.user(name) !== undefined) refuse("userExists", `user ${name}`);
  const hash = password === undefined ? {} : { password: requirePasswordHash(password) };
  return userSet({ name, ...hash, roles: [], since });
}

function requirePasswordHash(password: string): string {
  if (parsePasswordHash(password) !== undefined) return password;
  throw fail("INVALID", {
    object: "password",
    what: "is not a hash in the stored format",
    remedy:
      "Hash the password with scrypt first. An auth command never carries a plaintext password.",
  });
}

function grantRole(view: AuthView, name: string, role: string): readonly MetaChange[] {
  const user = userOf(view, name);
  // The root role can be granted even if it was never added.
  if (role !== ROOT) roleOf(view, role);
  if (user.roles.includes(role)) return [];
  return [userSet({ ...user, roles: [...user.roles, role].sort() })];
}

function revokeRole(view: AuthView, name: string, role: string): MetaChange {
  if (name === ROOT && role === ROOT) protectRoot(view, name);
  const user = userOf(view, name);
  if (!user.roles.includes(role)) refuse("roleNotGranted", `user ${name}`);
  return userSet(withoutRole(user, role));
}

function deleteRole(view: AuthView, name: string): readonly MetaChange[] {
  protectRoot(view, name);
  roleOf(view, name);
  const records: MetaChange[] = [{ kind: "roleGone", name }];
  for (const user of view.users())
    if (user.roles.includes(name)) records.push(userSet(withoutRole(user, name)));
  return records;
}

function withoutRole(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((each) => each !== role) };
}

function grantPermission(view: AuthView, name: string, permission: Permission): MetaChange {
  const { key, end } = permission;
  const isValid = key !== "" && (end === undefined || end === OPEN_END || key < end);
  if (!isValid) refuse("rangeInvalid", `role ${name}`);
  const role = roleOf(view, name);
  const others = role.permissions.filter((each) => !sameRange(each, permission));
  return { kind: "roleSet", role: { name, permissions: sortByKey([...others, permission]) } };
}

function revokePermission(view: AuthView, name: string, range: KeyRange): MetaChange {
  const role = roleOf(view, name);
  const permissions = role.permissions.filter((each) => !sameRange(each, range));
  if (permissions.length === role.permissions.length)
    refuse("permissionNotGranted", `role ${name}`);
  return { kind: "roleSet", role: { name, permissions } };
}

function sameRange(a: KeyRange, b: KeyRange): boolean {
  return a.key === b.key && a.end === b.end;
}

function sortByKey(permissions: Permission[]): readonly Permission[] {
  return permissions.sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
}

function userSet(user: User): MetaChange {
  return { kind: "userSet", user };
}

function userOf(view: AuthView, name: string): User {
  return view.user(name) ?? refuse("userMissing", `user ${name}`);
}

function roleOf(view: AuthView, name: string): Role {
  return view.role(name) ?? refuse("roleMissing", `role ${name}`);
}

/** Refuses to remove the root user or role while authentication is enabled. */
function protectRoot(view: AuthView, name: string): void {
  if (view.state.enabled && name === ROOT) refuse("rootProtected", name);
}

function refuse(reason: AuthRefusal, object: string): never {
  throw new QuorateError(authRefused(reason, object));
}

function checkSize(records: readonly MetaChange[]): void {
  let bytes = 0;
  for (const record of records) {
    if (record.kind === "userSet") bytes += userBytes(record.user);
    if (record.kind === "roleSet") bytes += roleBytes(record.role);
  }
  if (bytes <= COMMAND_BYTES_MAX) return;
  throw fail("TOO_LARGE", {
    object: "auth command",
    what: `would write more than ${COMMAND_BYTES_MAX} bytes of users and roles`,
    remedy:
      "Spread permissions over several roles. Revoke a role from its users before deleting it.",
  });
}
