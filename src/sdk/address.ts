/** Parses server URLs into addresses and credentials. Messages never include a URL's password. */
import { fail, type QuorateError } from "../base/errors.ts";
import type { Address } from "../base/ports/network.ts";
import { CONSISTENCY, type Guarantee } from "../contract/guarantee.ts";

const DEFAULT_PORT = 2379;

/** The credentials for a server that has authentication enabled. */
export interface UserCredentials {
  readonly user: string;
  readonly password: string;
}

/** The supported URL forms, for use in messages. */
export const URL_FORMS =
  "quorate://HOST:PORT (a server; quorates:// over TLS), postgres://USER@HOST/DATABASE, redis://HOST:PORT, etcd://HOST:PORT, https://HOST/PATH (a protocol handler), file:DIRECTORY (the processes of one machine) or memory: (one process)";

/**
 * Returns the error for a missing URL. `how` tells the user how to provide one.
 *
 * There is deliberately no default URL. With a default, a misspelled environment variable would
 * silently give each host its own store.
 */
export function missingUrlError(how: string): QuorateError {
  const remedy = `${how}: ${URL_FORMS}.`;
  return fail("CONFIG", { object: "url", what: "is missing or empty", remedy });
}

export function isHttpUrl(url: string): boolean {
  return /^https?:\/\//.test(url);
}

/**
 * Returns the level in `?accept=`, which stands for the option `accept` of `connect`. Only the URLs
 * of backends that can be weak have it. Throws CONFIG for an unknown level.
 */
export function acceptedIn(url: string): Guarantee["consistency"] | undefined {
  const given = /^(?:rediss?|https?):[^?]*\?(?:.*&)?accept=([^&]*)/s.exec(url)?.[1];
  const level = CONSISTENCY.find((each) => each === given);
  if (level === given) return level;
  const [what, remedy] = ["accepts an unknown level", `Give ${CONSISTENCY.join(", ")}.`];
  throw fail("CONFIG", { object: `url ${redactUrl(url)}`, what, remedy });
}

/** Returns the members that an `etcd://host:port,host:port` URL names. */
export function etcdEndpointsIn(url: string): string[] {
  return authorityOf(url)
    .split(",")
    .map((each) => (/:\d+$/.test(each) ? each : `${each}:${DEFAULT_PORT}`));
}

/** Returns what follows the scheme. Throws CONFIG for a path or a parameter. */
function authorityOf(url: string): string {
  requireEncodedPassword(url);
  const authority = /^(?:(?:quorates?|etcd):\/\/)?([^/?#]*)\/?$/.exec(url)?.[1];
  if (authority !== undefined) return authority;
  const remedy =
    "End the URL after its last port. For a namespace, use q.namespace or --namespace.";
  throw fail("CONFIG", {
    object: `url ${redactUrl(url)}`,
    what: "has a path or a parameter",
    remedy,
  });
}

const HIDDEN = "***";
const HOST_PORT = /^(\[[\w:.%]+\]|[\p{L}\w.%-]+)(?::(\d+))?$/u;

/**
 * Returns the parts of a URL that are known to be harmless: the scheme, the database user, the
 * hosts and a plain path. The password and the query are left out, and `***` replaces any part that
 * is malformed. Different URLs can give the same result.
 */
export function redactUrl(url: string): string {
  if (/^(file:|memory:)|^(\.{0,2}\/[\w./-]*|[\w.-]+:\d{1,5})?$/.test(url)) return url;
  const [, scheme, authority = "", rest = ""] =
    /^([\s"']*[a-z][a-z\d+]*:\/\/)([^/?#]*)(.*)$/is.exec(url) ?? [];
  if (scheme === undefined) return HIDDEN;
  const at = authority.lastIndexOf("@");
  const hosts = authority.slice(at + 1);
  const areHosts = hosts.split(",").every((each) => each === "" || HOST_PORT.test(each));
  // With a later @, what looks like a host and a path may be parts of a password.
  if (!areHosts || rest.includes("@")) return scheme + HIDDEN;
  const user = /^([\w.@%+-]+)(:|$)/.exec(authority.slice(0, Math.max(0, at)))?.[1];
  // Other schemes often have a token in place of the user.
  const showsUser = user !== undefined && /^(quorate|postgres)/.test(scheme);
  const path = /^([\p{L}\w./%~-]*)([?#]|$)/u.exec(rest)?.[1] ?? `/${HIDDEN}`;
  return scheme + (showsUser ? `${user}@` : "") + hosts + path;
}

/** Redacts a quoted argument or setting from its first URL on, if it may contain a secret. */
export function redactQuoted(text: string): string {
  return text.replace(/[a-z]+:\/\/.*[@?].*?(?=["'\]]*$)/is, redactUrl);
}

/**
 * Throws CONFIG if the password in `url` seems to contain a bare `/`, `?` or `#`. A parser would
 * take a part of that password for the host, and network errors would print it.
 */
export function requireEncodedPassword(url: string): void {
  if (!/:\/\/[^/?#]*[/?#].*@/s.test(url.replace(/\?\w+=.*/s, ""))) return;
  throw fail("CONFIG", {
    object: `url ${redactUrl(url)}`,
    what: "has /, ? or # before its last @",
    remedy: "Percent-encode the user and the password, as encodeURIComponent does.",
  });
}

/** Says that `address` is malformed. Quotes it only if the redacted URL `label` shows it too. */
export function describeInvalidAddress(address: string, label: string): string {
  return `${label.includes(address) ? address || "nothing" : "an address"} is not HOST:PORT`;
}

/**
 * Parses `quorate://user:password@host:port,host:port` or its `quorates:` form. The user and
 * password are percent-encoded. Throws CONFIG for an invalid address.
 */
export function parseServerUrl(url: string): {
  readonly addresses: readonly Address[];
  readonly credentials: UserCredentials | undefined;
} {
  const authority = authorityOf(url);
  const at = authority.lastIndexOf("@");
  const addresses = authority
    .slice(at + 1)
    .split(",")
    .map((each) => parseAddress(each, redactUrl(url)));
  return { addresses, credentials: at < 0 ? undefined : parseCredentials(authority.slice(0, at)) };
}

/** Parses `HOST` or `HOST:PORT`, a part of the redacted `url`. Throws CONFIG with `remedy`. */
export function parseAddress(
  each: string,
  url: string,
  defaultPort: number = DEFAULT_PORT,
  remedy = "Give a URL such as quorate://127.0.0.1:2379.",
): Extract<Address, { kind: "tcp" }> {
  const found = HOST_PORT.exec(each);
  const port = Number(found?.[2] ?? defaultPort);
  if (found === null || port < 1 || port > 65_535) {
    throw fail("CONFIG", {
      object: `url ${url}`,
      what: describeInvalidAddress(each, url),
      remedy,
    });
  }
  return { kind: "tcp", host: (found[1] as string).replace(/^\[(.*)\]$/, "$1"), port };
}

/** Parses `user:password`, both percent-encoded. */
export function parseCredentials(part: string): UserCredentials {
  const [user = "", ...password] = part.split(":");
  const decode = (text: string): string => {
    try {
      return decodeURIComponent(text);
    } catch {
      return text;
    }
  };
  return { user: decode(user), password: decode(password.join(":")) };
}
