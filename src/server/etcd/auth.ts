/**
 * `etcdserverpb.Auth`: users, roles, permissions and login. Passwords are hashed here, so no
 * command, log or internal message contains a plaintext password.
 */
import type { AuthCommand, Permission } from "../../contract/auth.ts";
import type { AuthShowRequest, AuthShowResponse } from "../../contract/requests.ts";
import { AUTH, type PermissionMessage } from "../../wire/etcd/auth.ts";
import type { WithHeader, Header, Method } from "../../wire/etcd/messages.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import type { Init } from "../../wire/protobuf.ts";
import { unary, type UnaryMethod } from "../grpc/method.ts";
import type { EtcdContext } from "./context.ts";
import { endOf } from "./requests.ts";

const ACCESS = ["read", "write", "readwrite"] as const;

function permissionOf({ permType, key, rangeEnd }: PermissionMessage): Permission {
  const access = ACCESS[permType];
  if (access === undefined) throw etcdError("badManagement");
  return { access, key, end: endOf(rangeEnd) };
}

function permissionMessage({ access, key, end }: Permission): Init<PermissionMessage> {
  return { permType: ACCESS.indexOf(access), key, rangeEnd: end };
}

export function authMethods(context: EtcdContext): readonly (readonly [string, UnaryMethod])[] {
  const { authenticator } = context;
  /** Defines a method that converts its request to an auth command and submits it. */
  const commandMethod = <Q extends object>(
    shape: Method<Q, WithHeader>,
    toCommand: (message: Q) => AuthCommand | Promise<AuthCommand>,
  ): readonly [string, UnaryMethod] =>
    unary(shape, async (message): Promise<{ readonly header: Header }> => {
      const order = await toCommand(message);
      const { revision } = await context.submit({ kind: "auth", order });
      return { header: context.header(revision) };
    });
  const query = async (
    of: AuthShowRequest["of"],
    name?: string,
  ): Promise<AuthShowResponse & { readonly header: Header }> => {
    const found = await context.submit({ kind: "authShow", of, name });
    return { ...found, header: context.header(found.revision) };
  };
  return [
    commandMethod(AUTH.enable, () => ({ kind: "enable" })),
    commandMethod(AUTH.disable, () => ({ kind: "disable" })),
    unary(AUTH.status, () => query("state")),
    unary(AUTH.authenticate, async ({ name, password }, { client }) => {
      const token = await authenticator.login(name, password, client);
      return { header: context.header(context.driver.status().revision), token };
    }),
    commandMethod(AUTH.userAdd, async ({ name, password, options }) => {
      // Check the permission first, so that an unauthorized caller cannot make the server compute a
      // hash.
      context.authorize({ kind: "maintain" });
      if (options?.noPassword === true || name === "") return { kind: "addUser", name };
      return { kind: "addUser", name, password: await authenticator.passwords.hash(password) };
    }),
    commandMethod(AUTH.userChangePassword, async ({ name, password }) => {
      context.authorize({ kind: "maintain" });
      return {
        kind: "changePassword",
        name,
        password: await authenticator.passwords.hash(password),
      };
    }),
    commandMethod(AUTH.userDelete, ({ name }) => ({ kind: "deleteUser", name })),
    commandMethod(AUTH.userGrantRole, ({ user, role }) => ({
      kind: "grantRole",
      name: user,
      role,
    })),
    commandMethod(AUTH.userRevokeRole, ({ name, role }) => ({ kind: "revokeRole", name, role })),
    unary(AUTH.userGet, async ({ name }) => {
      const { header, names: roles } = await query("user", name);
      return { header, roles };
    }),
    unary(AUTH.userList, async () => {
      const { header, names: users } = await query("users");
      return { header, users };
    }),
    commandMethod(AUTH.roleAdd, ({ name }) => ({ kind: "addRole", name })),
    commandMethod(AUTH.roleDelete, ({ role }) => ({ kind: "deleteRole", name: role })),
    unary(AUTH.roleGet, async ({ role }) => {
      const { header, permissions } = await query("role", role);
      return { header, perm: permissions.map(permissionMessage) };
    }),
    unary(AUTH.roleList, async () => {
      const { header, names: roles } = await query("roles");
      return { header, roles };
    }),
    commandMethod(AUTH.roleGrantPermission, ({ name, perm }) => {
      if (perm === undefined) throw etcdError("noPermission");
      return { kind: "grantPermission", name, permission: permissionOf(perm) };
    }),
    commandMethod(AUTH.roleRevokePermission, ({ role, key, rangeEnd }) => {
      return { kind: "revokePermission", name: role, range: { key, end: endOf(rangeEnd) } };
    }),
  ];
}
