/**
 * Users, roles and permissions, following etcd's model. A user has roles, and a role has
 * permissions on key ranges. `root` may do everything. No permission is checked until
 * authentication is enabled.
 *
 * Conventions:
 * - Ranges are written as in `requests.ts`.
 * - Commands carry password hashes (`base/ports/passwords.ts`), never clear text.
 * - Each change to users, roles or permissions increments the auth revision, but not the keyspace's
 *   revision.
 */
import type { Bytes } from "../base/bytes.ts";

/** The name of the superuser and of its role. */
export const ROOT = "root";

export type Access = "read" | "write" | "readwrite";

export interface KeyRange {
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
}
export interface Permission extends KeyRange {
  readonly access: Access;
}

/** A command that changes the authentication state. */
export type AuthCommand =
  | { readonly kind: "enable" }
  | { readonly kind: "disable" }
  /** A user without a password can only authenticate with a client certificate. */
  | { readonly kind: "addUser"; readonly name: string; readonly password?: string | undefined }
  | { readonly kind: "deleteUser"; readonly name: string }
  | { readonly kind: "changePassword"; readonly name: string; readonly password: string }
  | { readonly kind: "grantRole"; readonly name: string; readonly role: string }
  | { readonly kind: "revokeRole"; readonly name: string; readonly role: string }
  | { readonly kind: "addRole"; readonly name: string }
  | { readonly kind: "deleteRole"; readonly name: string }
  /** Replaces the role's existing permission on the same range, if there is one. */
  | { readonly kind: "grantPermission"; readonly name: string; readonly permission: Permission }
  | { readonly kind: "revokePermission"; readonly name: string; readonly range: KeyRange }
  /**
   * Records that a cluster member issued an auth token to the user. `revision` is the version of
   * the users and roles at that time. Other members recognise the token by its SHA-256 digest. Only
   * members send this command, and it changes no permissions.
   */
  | {
      readonly kind: "giveToken";
      readonly name: string;
      readonly digest: Bytes;
      readonly revision: number;
    };

/**
 * The sender of a request. A sender without credentials is `nobody`, which has no permissions once
 * authentication is enabled.
 */
export type Identity =
  | { readonly kind: "nobody" }
  /** This process, or another process with direct access to the data directory. */
  | { readonly kind: "system" }
  /** The sender's credentials were rejected. */
  | { readonly kind: "refused"; readonly reason: "badToken" | "badPassword" | "changed" }
  /**
   * `revision` is the version of the users and roles against which the credentials were verified.
   */
  | { readonly kind: "user"; readonly name: string; readonly revision: number };

export const NOBODY: Identity = { kind: "nobody" };
export const SYSTEM: Identity = { kind: "system" };
