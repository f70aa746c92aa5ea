/**
 * A reference model of users and roles. It uses arrays, and checks single keys instead of
 * intervals. It was written from etcd's documentation, not from our code.
 */
import type { Bytes } from "../../../src/base/bytes.ts";
import type { AuthCommand, KeyRange, Permission } from "../../../src/contract/auth.ts";
import { OPEN_END } from "../../../src/contract/requests.ts";
import type { AuthRefusal } from "../../../src/store/keyspace/auth/errors.ts";

interface ModelUser {
  readonly name: string;
  roles: string[];
}
interface ModelRole {
  readonly name: string;
  permissions: Permission[];
}

/** Reports whether the range contains the key `each`. */
export function contains({ key, end }: KeyRange, each: Bytes): boolean {
  if (end === undefined) return each === key;
  return each >= key && (end === OPEN_END || each < end);
}

export class AuthModel {
  users: ModelUser[] = [];
  roles: ModelRole[] = [];
  enabled = false;
  revision = 1;

  copy(): AuthModel {
    const model = new AuthModel();
    model.users = this.users.map((user) => ({ ...user, roles: [...user.roles] }));
    model.roles = this.roles.map((role) => ({ ...role, permissions: [...role.permissions] }));
    model.enabled = this.enabled;
    model.revision = this.revision;
    return model;
  }

  /** Reports whether the user has `access` to all of `keys`. */
  permits(name: string, access: "read" | "write", keys: readonly Bytes[]): boolean {
    const user = this.users.find((each) => each.name === name);
    if (user === undefined) return false;
    if (user.roles.includes("root")) return true;
    const granted = this.roles
      .filter((role) => user.roles.includes(role.name))
      .flatMap((role) => role.permissions)
      .filter((each) => each.access === access || each.access === "readwrite");
    return keys.every((key) => granted.some((each) => contains(each, key)));
  }

  /** Applies the command, or returns the reason for rejecting it. */
  apply(command: AuthCommand): AuthRefusal | undefined {
    const user =
      "name" in command ? this.users.find((each) => each.name === command.name) : undefined;
    const role =
      "name" in command ? this.roles.find((each) => each.name === command.name) : undefined;
    switch (command.kind) {
      case "enable": {
        const root = this.users.find((each) => each.name === "root");
        if (this.enabled) return undefined;
        if (root === undefined) return "rootUserMissing";
        if (!root.roles.includes("root")) return "rootRoleMissing";
        this.enabled = true;
        return undefined;
      }
      case "disable":
        if (this.enabled) this.revision++;
        this.enabled = false;
        return undefined;
      case "addUser":
        if (command.name === "") return "userEmpty";
        if (user !== undefined) return "userExists";
        this.users.push({ name: command.name, roles: [] });
        break;
      case "deleteUser":
        if (this.enabled && command.name === "root") return "rootProtected";
        if (user === undefined) return "userMissing";
        this.users.splice(this.users.indexOf(user), 1);
        break;
      case "changePassword":
        if (user === undefined) return "userMissing";
        break;
      case "grantRole":
        if (user === undefined) return "userMissing";
        if (command.role !== "root" && !this.roles.some((each) => each.name === command.role))
          return "roleMissing";
        if (user.roles.includes(command.role)) return undefined;
        user.roles.push(command.role);
        break;
      case "revokeRole":
        if (this.enabled && command.name === "root" && command.role === "root")
          return "rootProtected";
        if (user === undefined) return "userMissing";
        if (!user.roles.includes(command.role)) return "roleNotGranted";
        user.roles = user.roles.filter((each) => each !== command.role);
        break;
      case "addRole":
        if (command.name === "") return "roleEmpty";
        if (role !== undefined) return "roleExists";
        this.roles.push({ name: command.name, permissions: [] });
        break;
      case "deleteRole":
        if (this.enabled && command.name === "root") return "rootProtected";
        if (role === undefined) return "roleMissing";
        this.roles.splice(this.roles.indexOf(role), 1);
        for (const each of this.users)
          each.roles = each.roles.filter((one) => one !== command.name);
        break;
      case "grantPermission": {
        const { key, end } = command.permission;
        if (key === "" || (end !== undefined && end !== OPEN_END && end <= key))
          return "rangeInvalid";
        if (role === undefined) return "roleMissing";
        role.permissions = role.permissions.filter((each) => each.key !== key || each.end !== end);
        role.permissions.push(command.permission);
        break;
      }
      // A token does not change any permissions.
      case "giveToken":
        return undefined;
      case "revokePermission": {
        const { key, end } = command.range;
        if (role === undefined) return "roleMissing";
        const left = role.permissions.filter((each) => each.key !== key || each.end !== end);
        if (left.length === role.permissions.length) return "permissionNotGranted";
        role.permissions = left;
        break;
      }
    }
    this.revision++;
    return undefined;
  }
}
