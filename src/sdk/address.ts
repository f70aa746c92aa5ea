/** Parses server URLs into addresses and credentials. Messages never include a URL's password. */
import type { QuorateError } from "../base/errors.ts";
import { fail } from "../base/errors.ts";
import type { Address } from "../base/ports/network.ts";

const DEFAULT_PORT = 2379;

/** The credentials for a server that has authentication enabled. */
export interface UserCredentials {
  readonly user: string;
  readonly password: string;
}

/** The supported URL forms, for use in messages. */
export const URL_FORMS =
  "quorate://HOST:PORT (a server; quorates:// over TLS), postgres://USER@HOST/DATABASE, etcd://HOST:PORT, file:DIRECTORY (the processes of one machine) or memory: (one process)";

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

/**
 * Removes the password from a URL. Also removes the query of a PostgreSQL URL, which may contain a
 * password.
 */
export function redactUrl(url: string): string {
  return url.replace(/^([a-z]+:\/\/[^/@:]*):[^/]*@/, "$1@").replace(/^(postgres[^?]*)\?.*/, "$1");
}

/**
 * Parses `quorate://user:password@host:port,host:port` or its `quorates:` form. The user and
 * password are percent-encoded. Throws CONFIG for an invalid address.
 */
export function parseServerUrl(url: string): {
  readonly addresses: readonly Address[];
  readonly credentials: UserCredentials | undefined;
} {
  const authority = url.replace(/^quorates?:\/\//, "").replace(/\/.*$/, "");
  const at = authority.lastIndexOf("@");
  const addresses = authority
    .slice(at + 1)
    .split(",")
    .map((each) => parseAddress(each, redactUrl(url)));
  return { addresses, credentials: at < 0 ? undefined : parseCredentials(authority.slice(0, at)) };
}

function parseAddress(each: string, url: string): Address {
  const found = /^(\[[^\]]+\]|[^:]+)(?::(\d+))?$/.exec(each);
  const port = Number(found?.[2] ?? DEFAULT_PORT);
  if (found === null || port < 1 || port > 65_535) {
    throw fail("CONFIG", {
      object: `url ${url}`,
      what: `${each || "nothing"} is not HOST:PORT`,
      remedy: "Give a URL such as quorate://127.0.0.1:2379.",
    });
  }
  return { kind: "tcp", host: (found[1] as string).replace(/^\[(.*)\]$/, "$1"), port };
}

function parseCredentials(part: string): UserCredentials {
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
