/**
 * Makes simple tokens valid on every member of a cluster. Only a token's SHA-256 digest is
 * replicated, and the digest cannot be used to authenticate.
 *
 * Invariants:
 * - I1 If replication fails, the token is still valid on the member that issued it.
 * - I2 On other members, the token expires one TTL after it was issued. Using the token on a member
 *   restarts the TTL on that member only.
 * - I3 Tokens recovered from disk are not accepted, so a token does not survive a restart of all
 *   members.
 */
import { fromArray, toArray, utf8, type Bytes } from "../../../base/bytes.ts";
import type { AuthCommand } from "../../../contract/auth.ts";
import type { Driver } from "../../driver/api.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import type { Sha256 } from "../../../base/ports/digest.ts";
import type { Claim, Tokens } from "../../../base/ports/tokens.ts";

const ACCEPTED_MAX = 100_000;

export interface SharedTokensParts {
  /** This member's own token provider. */
  readonly own: Tokens;
  readonly driver: Pick<Driver, "users" | "status">;
  /** Runs an auth command on the leader. */
  readonly submitCommand: (command: AuthCommand, done: () => void) => void;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly ttlMs: number;
}

interface AcceptedToken {
  readonly claim: Claim;
  expiresAt: number;
}

export function sharedTokens(parts: SharedTokensParts): Tokens {
  const { own, driver, submitCommand, clock, sha256, ttlMs } = parts;
  /**
   * Tokens that other members issued and that clients have used on this member. The least recently
   * used token comes first.
   */
  const accepted = new Map<Bytes, AcceptedToken>();
  const digestOf = (token: string): Bytes => {
    const digest = sha256();
    digest.add(toArray(utf8(token)));
    return fromArray(digest.take());
  };
  const use = (digest: Bytes, claim: Claim): Claim => {
    accepted.delete(digest);
    accepted.set(digest, { claim, expiresAt: clock.monotonicMs() + ttlMs });
    const [oldest] = accepted.size > ACCEPTED_MAX ? accepted.keys() : [];
    if (oldest !== undefined) accepted.delete(oldest);
    return claim;
  };
  /**
   * Returns the user and auth revision of a replicated token, or undefined if the token is unknown
   * or expired.
   */
  const replicatedClaim = (digest: Bytes): Claim | undefined => {
    const token = driver.users.token(digest);
    if (token === undefined) return undefined;
    const { name, revision, time, atMs } = token;
    const age = Math.max(clock.monotonicMs() - atMs, driver.status().time - time);
    return age < ttlMs ? { name, revision } : undefined;
  };
  return {
    renewed: own.renewed,
    assign: (claim) => own.assign(claim),
    // Resolves even if replication fails, because the token is still valid on this member.
    share: (token, claim) =>
      new Promise<void>((resolve) => {
        submitCommand({ kind: "giveToken", ...claim, digest: digestOf(token) }, resolve);
      }),
    claim: (token) => {
      const here = own.claim(token);
      if (here !== undefined) return here;
      const digest = digestOf(token);
      const before = accepted.get(digest);
      if (before !== undefined && before.expiresAt > clock.monotonicMs())
        return use(digest, before.claim);
      accepted.delete(digest);
      const claim = replicatedClaim(digest);
      return claim === undefined ? undefined : use(digest, claim);
    },
  };
}
