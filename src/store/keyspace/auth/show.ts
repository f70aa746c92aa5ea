/**
 * Queries about users and roles, and their checksum. Password hashes affect the checksum but are
 * never returned.
 */
import { fromArray } from "../../../base/bytes.ts";
import { ByteWriter } from "../../../base/codec.ts";
import { crc32c } from "../../../base/crc32c.ts";
import type { Failure } from "../../../base/errors.ts";
import type { AuthShowRequest, AuthShowResponse } from "../../../contract/requests.ts";
import { authRefused, type AuthRefusal } from "./errors.ts";
import { namesOf, roleCodec, userCodec, type AuthView } from "./users.ts";

/**
 * Runs a query about users or roles, and puts `revision` in the response. Returns an error if the
 * user or role does not exist.
 */
export function showAuth(
  view: AuthView,
  { of, name = "" }: AuthShowRequest,
  revision: number,
): AuthShowResponse | Failure {
  const { enabled, revision: authRevision } = view.state;
  const empty = { revision, enabled, authRevision, names: [], permissions: [] };
  const missing = (reason: AuthRefusal): Failure => authRefused(reason, `${of} ${name}`);
  switch (of) {
    case "state":
      return empty;
    case "users":
      return { ...empty, names: namesOf(view.users()) };
    case "roles":
      return { ...empty, names: namesOf(view.roles()) };
    case "user": {
      const user = view.user(name);
      return user === undefined ? missing("userMissing") : { ...empty, names: user.roles };
    }
    case "role": {
      const role = view.role(name);
      if (role === undefined) return missing("roleMissing");
      return { ...empty, permissions: role.permissions };
    }
  }
}

/**
 * Returns a checksum of all users and roles, in linear time. Replicas that applied the same entries
 * get the same checksum.
 */
export function userHash(view: AuthView): number {
  const writer = new ByteWriter();
  writer.u8(view.state.enabled ? 1 : 0);
  writer.uint(view.state.revision);
  for (const name of namesOf(view.users())) {
    const user = view.user(name);
    if (user !== undefined) userCodec.encode(writer, user);
  }
  for (const name of namesOf(view.roles())) {
    const role = view.role(name);
    if (role !== undefined) roleCodec.encode(writer, role);
  }
  return crc32c(fromArray(writer.take()));
}
