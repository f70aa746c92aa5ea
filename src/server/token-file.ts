/**
 * Authorizes requests by a file of bearer tokens.
 *
 * Invariants:
 * - I1 A change of the file applies to the next check, so removing a token ends its streams.
 * - I2 While the file is missing or invalid, no token is accepted. Callers are told to retry.
 * - I3 Tokens are compared by their digests, so the time of a comparison reveals nothing.
 */
import { createHash } from "node:crypto";
import { statSync } from "node:fs";
import * as z from "zod";
import { fail, QuorateError } from "../base/errors.ts";
import { locateJsonError, readTextFile } from "../host/text.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import { cannotAuthorize, type Permission, permissionSchema } from "../protocol/access.ts";
import type { RequestHead } from "../protocol/exchange.ts";

/** An entry must say this to reach every namespace, because a forgotten field would leak all data. */
const ALL = "*";

const entrySchema = permissionSchema
  .safeExtend({
    token: z
      .string()
      .regex(/^[\x21-\x7e]{16,}$/, "expected at least 16 characters, without spaces"),
    namespace: z.string(`expected a name, or "${ALL}" for all namespaces`).pipe(is.word),
    expiresAt: is.instant.optional(),
  })
  .refine(
    ({ namespace, quotaBytes }) => namespace !== ALL || quotaBytes === undefined,
    "quotaBytes needs one namespace",
  );

type Entry = Permission & { readonly token: string; readonly expiresAt?: Date };
type Tokens = ReadonlyMap<string, { readonly permission: Permission; readonly untilMs: number }>;

export function digestOf(secret: string): string {
  return createHash("sha256").update(secret).digest("base64");
}

/**
 * Throws CONFIG if the file is missing or invalid now. Later problems go to `warn`, and the returned
 * function then throws UNAVAILABLE for every bearer token.
 */
export function authorizeByFile(
  path: string,
  warn: (message: string) => void,
): (request: RequestHead) => Permission | undefined {
  let version = versionOf(path);
  let tokens: Tokens | undefined = readTokens(path);
  return ({ headers }) => {
    const current = versionOf(path);
    if (current !== version) {
      const wasInvalid = tokens === undefined;
      [version, tokens] = [current, undefined];
      try {
        tokens = readTokens(path);
        if (wasInvalid) warn(`token file ${path} is valid again`);
      } catch (error) {
        warn(`every token of the file is refused: ${(error as Error).message}`);
      }
    }
    const token = /^bearer (.*)$/i.exec(headers.get("authorization") ?? "")?.[1];
    if (token === undefined) return undefined;
    if (tokens === undefined) throw cannotAuthorize();
    const found = tokens.get(digestOf(token));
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
  let text = "";
  let json: unknown;
  try {
    text = readTextFile(path);
    json = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) throw invalid(`is not JSON, ${locateJsonError(text, error)}`);
    throw invalid(QuorateError.is(error) ? error.failure.what : (error as Error).message);
  }
  if (!Array.isArray(json)) throw invalid("is not a list");
  const places = new Map<string, string>();
  const tokens = json.map((given: Partial<Entry> | null, at) => {
    const named = typeof given?.namespace === "string" ? ` (namespace ${given.namespace})` : "";
    const place = `entry ${at + 1}${named}`;
    const { data, error } = entrySchema.safeParse(given);
    if (data === undefined)
      throw invalid(
        error.issues.map(({ path, message }) => [place, ...path, message].join(": ")).join("; "),
      );
    const { token, expiresAt, namespace, ...permission } = data as unknown as Entry;
    if (places.has(token)) throw invalid(`${place} has the same token as ${places.get(token)}`);
    places.set(token, place);
    return {
      digest: digestOf(token),
      permission: {
        user: `token ${at + 1}`,
        ...permission,
        ...(namespace !== ALL && { namespace }),
      },
      untilMs: expiresAt?.getTime() ?? Infinity,
    };
  });
  return new Map(tokens.map((each) => [each.digest, each]));
}
