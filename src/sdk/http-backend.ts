/** Opens `http://` and `https://` URLs. Node and the edge runtimes share this code. */
import { openHttp } from "../backends/http/http.ts";
import { toBase64 } from "../base/base64.ts";
import { utf8 } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { httpPost } from "../host/http-post.ts";
import { KEYSPACE_PATH } from "../wire/http/messages.ts";
import {
  parseCredentials,
  redactUrl,
  requireEncodedPassword,
  type UserCredentials,
} from "./address.ts";
import type { ConnectOptions } from "./connect.ts";

/** Throws CONFIG for an invalid URL, and the errors of `openHttp`. */
export async function openOverHttp(
  url: string,
  options: ConnectOptions,
  callsMax: number,
  signal: AbortSignal | undefined,
): Promise<Keyspace> {
  const label = redactUrl(url);
  const invalid = (what: string, remedy: string): Error =>
    fail("CONFIG", { object: `url ${label}`, what, remedy });
  requireEncodedPassword(url);
  const parsed = URL.canParse(url) ? new URL(url) : undefined;
  if (parsed === undefined || !/^(\?accept=[\w-]+)?$/.test(parsed.search) || parsed.hash !== "")
    throw invalid("is not a host with a path", "Give a URL such as https://example.com/quorate.");
  const address = parsed.origin + parsed.pathname.replace(/\/+$/, "") + KEYSPACE_PATH;
  const authorization = authorizationOf(parsed, options, invalid);
  const post = httpPost(address, {
    "content-type": "application/json",
    ...(authorization !== undefined && { authorization }),
  });
  return await openHttp({ post, clock: hostClock, entropy: hostEntropy, label, callsMax }, signal);
}

/** The options take precedence over the URL, where a user without a password is a token. */
function authorizationOf(
  { username, password }: URL,
  options: ConnectOptions,
  invalid: (what: string, remedy: string) => Error,
): string | undefined {
  let { token, credentials } = options as { token?: string; credentials?: UserCredentials };
  if (token !== undefined && credentials !== undefined)
    throw invalid("has both a token and credentials", "Give one of the two.");
  if (token === undefined && credentials === undefined && username !== "") {
    const inUrl = parseCredentials(`${username}:${password}`);
    if (password === "") token = inUrl.user;
    else credentials = inUrl;
  }
  if (credentials?.user.includes(":") === true)
    throw invalid("has a user whose name contains a colon", "Use another user, or a token.");
  if (credentials !== undefined)
    return `Basic ${toBase64(utf8(`${credentials.user}:${credentials.password}`))}`;
  if (token === undefined) return undefined;
  // The HTTP client would refuse such a header, and might quote it in its error.
  if (!/^[!-~]+$/.test(token))
    throw invalid("has a token that is empty or not printable ASCII", "Remove any white space.");
  return `Bearer ${token}`;
}
