/**
 * Creates the server's token provider from etcd's `--auth-token` flag: `simple`, or `jwt` with
 * options.
 */
import { createPrivateKey, createPublicKey, createSecretKey, type KeyObject } from "node:crypto";
import { readFile } from "node:fs/promises";
import { fail, type QuorateError } from "../base/errors.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { isAlgorithm, jwtTokens, type Signing } from "../host/jwt.ts";
import type { Tokens } from "../base/ports/tokens.ts";
import { simpleTokens } from "../store/service/auth/simple-tokens.ts";

/** Default lifetime of a simple token after its last use. */
export const TOKEN_TTL_S = 300;
const JWT_OPTIONS: ReadonlySet<string> = new Set(["sign-method", "pub-key", "priv-key", "ttl"]);
const USAGE = "Use simple, or jwt,sign-method=RS256,priv-key=FILE[,pub-key=FILE][,ttl=10m].";
const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000 };

/**
 * Creates a token provider from the flag value `text`. Throws CONFIG if the value or a key file is
 * invalid.
 */
export async function tokensFor(text: string, ttlS: number = TOKEN_TTL_S): Promise<Tokens> {
  const [kind, ...pairs] = text.split(",");
  if (kind === "simple" && pairs.length === 0)
    return simpleTokens(hostClock, hostEntropy, ttlS * 1_000);
  if (kind !== "jwt") throw configError(text, "is not a supported token type", USAGE);
  const options = new Map<string, string>();
  for (const pair of pairs) {
    const [name = "", value = "", ...more] = pair.split("=");
    if (!JWT_OPTIONS.has(name) || value === "" || more.length > 0 || options.has(name))
      throw configError(text, `has an invalid option ${JSON.stringify(pair)}`, USAGE);
    options.set(name, value);
  }
  return jwtTokens(await loadSigning(text, options), hostClock);
}

async function loadSigning(text: string, options: ReadonlyMap<string, string>): Promise<Signing> {
  const algorithm = options.get("sign-method") ?? "";
  if (!isAlgorithm(algorithm))
    throw configError(text, "has a missing or unsupported sign-method", USAGE);
  const ttlMs = parseDurationMs(options.get("ttl") ?? `${TOKEN_TTL_S}s`);
  if (ttlMs === undefined)
    throw configError(text, "has an invalid ttl", "Use a duration such as 10m.");
  const [privateFile, publicFile] = [options.get("priv-key"), options.get("pub-key")];
  if (algorithm.startsWith("HS")) {
    if (privateFile === undefined) throw configError(text, "has no priv-key", USAGE);
    const secret = await readKey(text, privateFile, (content) => createSecretKey(content));
    return { algorithm, ttlMs, privateKey: secret };
  }
  const privateKey =
    privateFile === undefined
      ? undefined
      : await readKey(text, privateFile, (content) => createPrivateKey(content));
  const given =
    publicFile === undefined
      ? undefined
      : await readKey(text, publicFile, (content) => createPublicKey(content));
  const derived = privateKey === undefined ? undefined : createPublicKey(privateKey);
  const publicKey = given ?? derived;
  if (publicKey === undefined) throw configError(text, "has neither priv-key nor pub-key", USAGE);
  if (derived !== undefined && !publicKey.equals(derived))
    throw configError(
      text,
      "has a priv-key and a pub-key that do not match",
      "Use both keys of the same key pair.",
    );
  if (publicKey.asymmetricKeyType !== keyTypeOf(algorithm))
    throw configError(
      text,
      `has the wrong type of key for ${algorithm}`,
      "Use a key that matches the sign-method.",
    );
  return { algorithm, ttlMs, privateKey, publicKey };
}

function keyTypeOf(algorithm: string): string {
  if (algorithm === "EdDSA") return "ed25519";
  return algorithm.startsWith("ES") ? "ec" : "rsa";
}

/** Parses a Go duration such as `1h30m`. Returns undefined if it is invalid or zero. */
function parseDurationMs(text: string): number | undefined {
  if (!/^(\d+(\.\d+)?(ms|s|m|h))+$/.test(text)) return undefined;
  let sum = 0;
  for (const [, number, unit = ""] of text.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h)/g))
    sum += Number(number) * (UNIT_MS[unit] ?? 0);
  return sum > 0 ? sum : undefined;
}

async function readKey(
  text: string,
  file: string,
  parse: (content: Buffer) => KeyObject,
): Promise<KeyObject> {
  try {
    return parse(await readFile(file));
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw configError(text, `cannot read a key from ${file}: ${why}`, USAGE);
  }
}

function configError(text: string, what: string, remedy: string): QuorateError {
  return fail("CONFIG", { object: `auth-token ${text}`, what, remedy });
}
