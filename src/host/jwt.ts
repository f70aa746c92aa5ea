/**
 * Signed auth tokens (JWT, RFC 7519). Any server with the public key can verify a token, so tokens
 * need not be stored.
 *
 * The claims are the same as in etcd: `username`, `revision` and `exp`. Only the configured
 * algorithm is accepted, regardless of the token's header. A token from another issuer may also
 * have `nbf`. Decision 0027 explains why this file uses no JWT library.
 */
import { constants, createHmac, sign, timingSafeEqual, verify, type KeyObject } from "node:crypto";
import type { Clock } from "../base/ports/clock.ts";
import type { Claim, Tokens } from "../base/ports/tokens.ts";

export interface Signing {
  /** A JWT algorithm name, such as `RS256` or `EdDSA`. */
  readonly algorithm: string;
  /** The signing key. For the HS algorithms, this is the shared secret. */
  readonly privateKey?: KeyObject | undefined;
  readonly publicKey?: KeyObject | undefined;
  readonly ttlMs: number;
}

/** Reports whether `name` is a supported algorithm. */
export function isAlgorithm(name: string): boolean {
  return /^((RS|PS|ES|HS)(256|384|512)|EdDSA)$/.test(name);
}

const toBase64Url = (text: string): string => Buffer.from(text, "utf8").toString("base64url");

export function jwtTokens(signing: Signing, clock: Clock): Tokens {
  const head = toBase64Url(JSON.stringify({ alg: signing.algorithm, typ: "JWT" }));
  return {
    renewed: false,
    assign: ({ name, revision }) => {
      const exp = Math.floor((clock.wallMs() + signing.ttlMs) / 1_000);
      const text = `${head}.${toBase64Url(JSON.stringify({ username: name, revision, exp }))}`;
      const signature = signatureOf(signing, text);
      return signature === undefined ? undefined : `${text}.${signature.toString("base64url")}`;
    },
    claim: (token) => {
      const [front, body, tail, ...more] = token.split(".");
      if (front === undefined || body === undefined || tail === undefined || more.length > 0)
        return undefined;
      const { alg, crit } = parsePart(front) as Readonly<Record<string, unknown>>;
      // `crit` lists extensions that a verifier must understand (RFC 7515, §4.1.11). We have none.
      if (alg !== signing.algorithm || crit !== undefined) return undefined;
      if (!verifySignature(signing, `${front}.${body}`, Buffer.from(tail, "base64url")))
        return undefined;
      return claimOf(parsePart(body), clock.wallMs() / 1_000);
    },
  };
}

function claimOf(body: object, nowS: number): Claim | undefined {
  const { username, revision, exp, nbf = nowS } = body as Readonly<Record<string, unknown>>;
  if (typeof username !== "string" || typeof exp !== "number" || !(exp > nowS)) return undefined;
  if (typeof nbf !== "number" || nbf > nowS) return undefined;
  return Number.isSafeInteger(revision)
    ? { name: username, revision: revision as number }
    : undefined;
}

/** Parses a JSON object from base64url. Returns an empty object if the input is invalid. */
function parsePart(part: string): object {
  try {
    const read: unknown = JSON.parse(Buffer.from(part, "base64url").toString("utf8"));
    return typeof read === "object" && read !== null ? read : {};
  } catch {
    return {};
  }
}

function hashOf({ algorithm }: Signing): string | null {
  return algorithm === "EdDSA" ? null : `sha${algorithm.slice(2)}`;
}

/**
 * Returns the key argument for Node's `sign` and `verify`, with the options that the algorithm
 * needs.
 */
function keyOptions({ algorithm }: Signing, key: KeyObject): Parameters<typeof sign>[2] {
  if (algorithm.startsWith("PS")) {
    const saltLength = constants.RSA_PSS_SALTLEN_DIGEST;
    return { key, padding: constants.RSA_PKCS1_PSS_PADDING, saltLength };
  }
  return algorithm.startsWith("ES") ? { key, dsaEncoding: "ieee-p1363" } : key;
}

function signatureOf(signing: Signing, text: string): Buffer | undefined {
  const { algorithm, privateKey } = signing;
  if (privateKey === undefined) return undefined;
  const hash = hashOf(signing);
  if (algorithm.startsWith("HS"))
    return createHmac(hash ?? "", privateKey)
      .update(text)
      .digest();
  return sign(hash, Buffer.from(text), keyOptions(signing, privateKey));
}

function verifySignature(signing: Signing, text: string, signature: Buffer): boolean {
  const { algorithm, publicKey } = signing;
  if (algorithm.startsWith("HS")) {
    const expected = signatureOf(signing, text);
    if (expected === undefined || expected.length !== signature.length) return false;
    return timingSafeEqual(expected, signature);
  }
  if (publicKey === undefined) return false;
  const key = keyOptions(signing, publicKey) as Parameters<typeof verify>[2];
  return verify(hashOf(signing), Buffer.from(text), key, signature);
}
