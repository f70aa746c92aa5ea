/**
 * Authorizes requests by a file of bearer tokens.
 *
 * Invariants:
 * - I1 A change of the file applies to the next check, so removing a token ends its streams.
 * - I2 While the file is missing or invalid, none of its tokens is valid.
 * - I3 Tokens are compared by their digests, so the time of a comparison reveals nothing.
 */
import { createHash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import * as z from "zod";
import { fail } from "../base/errors.ts";
import * as is from "../mechanisms/kit/method-schemas.ts";
import { type Permission, permissionSchema } from "../protocol/access.ts";
import type { RequestHead } from "../protocol/exchange.ts";

const entries = z.array(
  permissionSchema.safeExtend({
    token: z
      .string()
      .regex(/^[\x21-\x7e]{16,}$/, "expected at least 16 characters, without spaces"),
    namespace: is.word.optional(),
    expiresAt: is.instant.optional(),
  }),
);

type Entry = Permission & { readonly token: string; readonly expiresAt?: Date };
type Tokens = ReadonlyMap<string, { readonly permission: Permission; readonly untilMs: number }>;

export function digestOf(secret: string): string {
  return createHash("sha256").update(secret).digest("base64");
}

/** Throws CONFIG if the file is missing or invalid now. Later problems go to `warn`. */
export function authorizeByFile(
  path: string,
  warn: (message: string) => void,
): (request: RequestHead) => Permission | undefined {
  let version = versionOf(path);
  let tokens = readTokens(path);
  return ({ headers }) => {
    const current = versionOf(path);
    if (current !== version) {
      [version, tokens] = [current, new Map()];
      try {
        tokens = readTokens(path);
      } catch (error) {
        warn(`every token of the file is refused: ${(error as Error).message}`);
      }
    }
    const token = /^bearer (.*)$/i.exec(headers.get("authorization") ?? "")?.[1];
    const found = tokens.get(digestOf(token ?? ""));
    return found !== undefined && Date.now() < found.untilMs ? found.permission : undefined;
  };
}

/** Returns a string that changes when the file is modified, replaced or removed. */
function versionOf(path: string): string {
  try {
    const { ino, size, ctimeMs } = statSync(path);
    return `${ino} ${size} ${ctimeMs}`;
  } catch {
    return "missing";
  }
}

function readTokens(path: string): Tokens {
  const invalid = (what: string): Error => {
    const remedy = 'Write a list such as [{"token":"…","access":"write","namespace":"acme"}].';
    return fail("CONFIG", { object: `token file ${path}`, what, remedy });
  };
  let json: unknown;
  try {
    json = JSON.parse(readFileSync(path, "utf8"));
  } catch (error) {
    // The message of a syntax error quotes the text, which has secrets.
    throw invalid(error instanceof SyntaxError ? "is not JSON" : (error as Error).message);
  }
  const { data, error } = entries.safeParse(json);
  if (data === undefined)
    throw invalid(
      error.issues.map(({ path, message }) => `${path.join(".")}: ${message}`).join("; "),
    );
  const tokens = (data as unknown as readonly Entry[]).map(
    ({ token, expiresAt, ...permission }) => {
      return [digestOf(token), { permission, untilMs: expiresAt?.getTime() ?? Infinity }] as const;
    },
  );
  const byDigest = new Map(tokens);
  if (byDigest.size < tokens.length) throw invalid("has a token twice");
  return byDigest;
}
