/** The port for auth tokens, which a client sends in place of its password. */

/**
 * Identifies an authenticated user. It also records which version of the users and roles (the auth
 * revision) was current at login.
 */
export interface Claim {
  readonly name: string;
  readonly revision: number;
}

export interface Tokens {
  /**
   * Issues a token for an authenticated user. Returns undefined if this server can only verify
   * tokens.
   */
  assign(claim: Claim): string | undefined;
  /**
   * Sends a token issued here to the other cluster members. Absent if tokens do not need to be
   * shared.
   */
  share?(token: string, claim: Claim): Promise<unknown>;
  /** Returns the token's claim, or undefined if the token is invalid or expired. */
  claim(token: string): Claim | undefined;
  /**
   * If true, a token grants the user's current permissions. If false, a token becomes stale as soon
   * as any user or role changes.
   */
  readonly renewed: boolean;
}
