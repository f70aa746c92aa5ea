/**
 * The messages of `etcdserverpb.Auth` and `authpb`. Field names and numbers follow
 * `api/etcdserverpb/rpc.proto` and `api/authpb/auth.proto`.
 *
 * Password hashes sent by a client are ignored. Clients send plaintext passwords over TLS.
 */
import * as pb from "../protobuf.ts";
import { Empty, header, HeaderOnly, method } from "./messages.ts";

/** `permType`: 0 read, 1 write, 2 both. */
export const Permission = pb.message({
  permType: pb.int32(1),
  key: pb.bytes(2),
  rangeEnd: pb.bytes(3),
});
export type PermissionMessage = pb.Decoded<typeof Permission>;

const Login = pb.message({ name: pb.string(1), password: pb.string(2) });
const LoginResponse = pb.message({
  header,
  token: pb.string(2),
});

const UserAddOptions = pb.message<{ readonly noPassword: boolean }>({ noPassword: pb.bool(1) });
const UserAddRequest = pb.message({
  name: pb.string(1),
  password: pb.string(2),
  options: pb.nested(3, () => UserAddOptions),
});

export const AuthStatusResponse = pb.message({
  header,
  enabled: pb.bool(2),
  authRevision: pb.int64(3),
});
export type AuthStatusResponse = pb.Decoded<typeof AuthStatusResponse>;

const Name = pb.message({ name: pb.string(1) });
const RoleName = pb.message({ role: pb.string(1) });
const GrantRoleRequest = pb.message({
  user: pb.string(1),
  role: pb.string(2),
});
const RevokeRoleRequest = pb.message({
  name: pb.string(1),
  role: pb.string(2),
});
const RolesResponse = pb.message({
  header,
  roles: pb.strings(2),
});
const UsersResponse = pb.message({
  header,
  users: pb.strings(2),
});

const RoleGetResponse = pb.message({
  header,
  perm: pb.list(2, () => Permission),
});
const GrantRequest = pb.message({
  name: pb.string(1),
  perm: pb.nested(2, () => Permission),
});
const RevokeRequest = pb.message({
  role: pb.string(1),
  key: pb.bytes(2),
  rangeEnd: pb.bytes(3),
});

export const AUTH = {
  enable: method("Auth/AuthEnable", Empty, HeaderOnly),
  disable: method("Auth/AuthDisable", Empty, HeaderOnly),
  status: method("Auth/AuthStatus", Empty, AuthStatusResponse),
  authenticate: method("Auth/Authenticate", Login, LoginResponse),
  userAdd: method("Auth/UserAdd", UserAddRequest, HeaderOnly),
  userGet: method("Auth/UserGet", Name, RolesResponse),
  userList: method("Auth/UserList", Empty, UsersResponse),
  userDelete: method("Auth/UserDelete", Name, HeaderOnly),
  userChangePassword: method("Auth/UserChangePassword", Login, HeaderOnly),
  userGrantRole: method("Auth/UserGrantRole", GrantRoleRequest, HeaderOnly),
  userRevokeRole: method("Auth/UserRevokeRole", RevokeRoleRequest, HeaderOnly),
  roleAdd: method("Auth/RoleAdd", Name, HeaderOnly),
  roleGet: method("Auth/RoleGet", RoleName, RoleGetResponse),
  roleList: method("Auth/RoleList", Empty, RolesResponse),
  roleDelete: method("Auth/RoleDelete", RoleName, HeaderOnly),
  roleGrantPermission: method("Auth/RoleGrantPermission", GrantRequest, HeaderOnly),
  roleRevokePermission: method("Auth/RoleRevokePermission", RevokeRequest, HeaderOnly),
} as const;
