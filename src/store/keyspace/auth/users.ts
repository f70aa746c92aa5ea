/**
 * The committed users and roles. Records are immutable, so it is safe to keep a reference to one.
 *
 * Invariants:
 * - I1 Users and roles change only when an entry is applied.
 * - I2 Each change to a user or role increases the auth revision, so derived data can be cached by
 *   that revision.
 */
import { utf8, type Bytes } from "../../../base/bytes.ts";
import { listOf, optional, struct, textCodec, uintCodec, type Codec } from "../../../base/codec.ts";
import type { Permission } from "../../../contract/auth.ts";
import { permissionCodec } from "../../../contract/request-codec.ts";

export interface User {
  readonly name: string;
  /** The password hash. If absent, the user cannot log in with a password. */
  readonly password?: string | undefined;
  /** Sorted by name. */
  readonly roles: readonly string[];
  /**
   * The auth revision at which the user was created or last changed password. Older logins are
   * invalid.
   */
  readonly since: number;
}
export interface Role {
  readonly name: string;
  /** Sorted by key, with at most one permission per range. */
  readonly permissions: readonly Permission[];
}

/** Whether authentication is enabled, and the current auth revision. */
export interface AuthState {
  readonly enabled: boolean;
  readonly revision: number;
}

/** A read-only view of users and roles, with or without uncommitted changes. */
export interface AuthView {
  readonly state: AuthState;
  user(name: string): User | undefined;
  role(name: string): Role | undefined;
  /** Returns all users, unordered. */
  users(): Iterable<User>;
  roles(): Iterable<Role>;
}

/** The replicated record of a token that a member issued. */
export interface IssuedToken {
  readonly name: string;
  /** The auth revision at which the token was issued. */
  readonly revision: number;
  /**
   * When the token was issued, by the store's clock (`time`) and by this process's monotonic clock
   * (`atMs`).
   */
  readonly time: number;
  readonly atMs: number;
}
/** An `AuthView` that also includes issued tokens. */
export interface TokenView extends AuthView {
  /** Looks up a token by its SHA-256 digest. */
  token(digest: Bytes): IssuedToken | undefined;
}

/** Maximum number of tokens kept. The oldest are evicted first. */
const TOKENS_MAX = 100_000;

export const userCodec: Codec<User> = struct<User>({
  name: textCodec,
  password: optional(textCodec),
  roles: listOf(textCodec),
  since: uintCodec,
});
export const roleCodec: Codec<Role> = struct<Role>({
  name: textCodec,
  permissions: listOf(permissionCodec),
});

/** The auth state of a store that never had users. */
export const INITIAL_AUTH_STATE: AuthState = { enabled: false, revision: 1 };

export class Users implements TokenView {
  readonly #users = new Map<string, User>();
  readonly #roles = new Map<string, Role>();
  /**
   * Tokens by digest. Snapshots omit them. A member that starts from a snapshot therefore knows
   * only the tokens issued after that snapshot.
   */
  readonly #tokens = new Map<Bytes, IssuedToken>();
  #bytes = 0;
  state: AuthState = INITIAL_AUTH_STATE;

  get bytes(): number {
    return this.#bytes;
  }
  user(name: string): User | undefined {
    return this.#users.get(name);
  }
  role(name: string): Role | undefined {
    return this.#roles.get(name);
  }
  users(): Iterable<User> {
    return this.#users.values();
  }
  roles(): Iterable<Role> {
    return this.#roles.values();
  }

  token(digest: Bytes): IssuedToken | undefined {
    return this.#tokens.get(digest);
  }
  addToken(digest: Bytes, token: IssuedToken): void {
    this.#tokens.set(digest, token);
    const [oldest] = this.#tokens.size > TOKENS_MAX ? this.#tokens.keys() : [];
    if (oldest !== undefined) this.#tokens.delete(oldest);
  }
  /** Drops all tokens. Tokens replayed from the log may have expired long ago. */
  forgetTokens(): void {
    this.#tokens.clear();
  }

  setUser(user: User): void {
    this.deleteUser(user.name);
    this.#users.set(user.name, user);
    this.#bytes += userBytes(user);
  }
  deleteUser(name: string): void {
    const user = this.#users.get(name);
    if (user === undefined) return;
    this.#users.delete(name);
    this.#bytes -= userBytes(user);
  }
  setRole(role: Role): void {
    this.deleteRole(role.name);
    this.#roles.set(role.name, role);
    this.#bytes += roleBytes(role);
  }
  deleteRole(name: string): void {
    const role = this.#roles.get(name);
    if (role === undefined) return;
    this.#roles.delete(name);
    this.#bytes -= roleBytes(role);
  }
}

const RECORD_BYTES = 128;

/**
 * Returns the bytes of storage quota that a user record takes. This is at least its encoded size in
 * the log.
 */
export function userBytes({ name, password, roles }: User): number {
  let bytes = RECORD_BYTES + 4 * name.length + (password?.length ?? 0);
  for (const role of roles) bytes += 8 + 4 * role.length;
  return bytes;
}
export function roleBytes({ name, permissions }: Role): number {
  let bytes = RECORD_BYTES + 4 * name.length;
  for (const { key, end } of permissions) bytes += 64 + key.length + (end?.length ?? 0);
  return bytes;
}

/** Returns the names sorted by their UTF-8 bytes, like keys. */
export function namesOf(records: Iterable<{ readonly name: string }>): readonly string[] {
  const named = [...records].map(({ name }): [Bytes, string] => [utf8(name), name]);
  named.sort(([a], [b]) => (a < b ? -1 : 1));
  return named.map(([, name]) => name);
}
