/**
 * Identifies clients by password, token or certificate. The replica checks their permissions.
 *
 * Invariants:
 * - I1 If the user's password changes during a password check, the check is repeated.
 * - I2 A token becomes invalid when its user's password changes.
 * - I3 While authentication is disabled, no credentials are required.
 */
import { QuorateError, fail, type Failure } from "../../../base/errors.ts";
import { NOBODY, type Identity } from "../../../contract/auth.ts";
import type { Driver } from "../../driver/api.ts";
import { authRefused, unauthenticated } from "../../keyspace/auth/errors.ts";
import type { User } from "../../keyspace/auth/users.ts";
import type { Client } from "../../../base/ports/network.ts";
import type { Passwords } from "../../../base/ports/passwords.ts";
import type { Tokens } from "../../../base/ports/tokens.ts";

/** The credentials that a client presents. */
export interface Credentials {
  readonly token?: string | undefined;
  /** The common name in the client's certificate. */
  readonly peerName?: string | undefined;
}

export class Authenticator {
  readonly #driver: Driver;
  readonly #tokens: Tokens;
  readonly passwords: Passwords;

  constructor(driver: Driver, passwords: Passwords, tokens: Tokens) {
    this.#driver = driver;
    this.#tokens = tokens;
    this.passwords = passwords;
  }

  /**
   * Returns the current identity for the credentials. A token takes precedence over a certificate.
   */
  identify({ token, peerName }: Credentials): Identity {
    const { users } = this.#driver;
    const { enabled, revision } = users.state;
    if (!enabled) return NOBODY;
    if (token === undefined)
      return peerName === undefined ? NOBODY : { kind: "user", name: peerName, revision };
    const claim = this.#tokens.claim(token.replace(/^Bearer /, ""));
    const user = claim === undefined ? undefined : users.user(claim.name);
    if (claim === undefined || user === undefined || user.since > claim.revision)
      return { kind: "refused", reason: "badToken" };
    return {
      kind: "user",
      name: claim.name,
      revision: this.#tokens.renewed ? revision : claim.revision,
    };
  }

  /**
   * Returns the error for a request of `client` that lacks valid credentials. Otherwise the client
   * counts as logged in.
   */
  refusal(client: Client, token: string | undefined): Failure | undefined {
    const identity = this.identify({ token, peerName: client.peerName });
    const refused = this.#driver.authorize({ kind: "attend" }, identity);
    if (refused === undefined && identity.kind === "user") client.logIn(identity.name);
    return refused;
  }

  /**
   * Checks the password and returns a token. Throws:
   * - AUTH_REFUSED if authentication is disabled.
   * - UNAUTHENTICATED if the name or password is wrong.
   * - OVERLOADED if too many password checks are queued.
   * - CONFIG if this server cannot issue tokens.
   */
  async login(name: string, password: string, client?: Client): Promise<string> {
    const { state } = this.#driver.users;
    if (!state.enabled) throw new QuorateError(authRefused("notEnabled", "login"));
    await this.#check(name, password, client);
    const claim = { name, revision: this.#driver.users.state.revision };
    const token = this.#tokens.assign(claim);
    if (token !== undefined) {
      await this.#tokens.share?.(token, claim);
      return token;
    }
    throw fail("CONFIG", {
      object: "login",
      what: "this server has no private key, so it can verify tokens but not issue them",
      remedy: "Get a token from a server that has the key, or start this server with priv-key.",
    });
  }

  /**
   * Checks the password, even if authentication is disabled. Pass the returned identity to
   * `revalidate` before each use. Throws UNAUTHENTICATED if the name or password is wrong, and
   * OVERLOADED if too many checks are queued.
   */
  async authenticate(name: string, password: string, client?: Client): Promise<Identity> {
    const { since } = await this.#check(name, password, client);
    return { kind: "user", name, revision: since };
  }

  /**
   * Refreshes an authenticated identity. Returns `refused` if the user was deleted or the password
   * changed.
   */
  revalidate(known: Extract<Identity, { readonly kind: "user" }>): Identity {
    const { users } = this.#driver;
    if (users.user(known.name)?.since !== known.revision)
      return { kind: "refused", reason: "changed" };
    return { ...known, revision: users.state.revision };
  }

  /** Returns the user if the password matches. Otherwise throws UNAUTHENTICATED. */
  async #check(name: string, password: string, client?: Client): Promise<User> {
    for (;;) {
      const user = this.#driver.users.user(name);
      const login = client && { client, name };
      const good = await this.passwords.matches(password, user?.password, login);
      // Hashing takes time, so retry if the user changed in the meantime.
      const now = this.#driver.users.user(name);
      if (now?.since !== user?.since) continue;
      if (!good || now === undefined)
        throw new QuorateError(unauthenticated("badPassword", "login"));
      client?.logIn(name);
      return now;
    }
  }
}
