/**
 * Parses `redis://USER:PASSWORD@HOST:PORT,HOST:PORT/DB?PARAMETERS` and its `rediss:` form.
 *
 * Invariants:
 * - I1 An unknown parameter is refused, because a misspelled `store` would name another store.
 * - I2 No message contains a password.
 */
import { fail } from "../../base/errors.ts";
import {
  parseAddress,
  parseCredentials,
  redactUrl,
  requireEncodedPassword,
  type UserCredentials,
} from "../address.ts";

const PARAMETERS = [
  "accept",
  "acceptEviction",
  "store",
  "keyPrefix",
  "sentinel",
  "sentinelPassword",
  "family",
] as const;

export const REDIS_PORT = 6379;
export const SENTINEL_PORT = 26379;

export interface NodeAddress {
  readonly host: string;
  readonly port: number;
}

export interface RedisUrl {
  readonly isTls: boolean;
  readonly nodes: readonly NodeAddress[];
  readonly credentials: UserCredentials | undefined;
  readonly db: number;
  readonly parameters: Partial<Readonly<Record<(typeof PARAMETERS)[number], string>>>;
}

export function isRedisUrl(url: string): boolean {
  return /^rediss?:\/\//.test(url);
}

/** Throws CONFIG for a malformed URL. */
export function parseRedisUrl(url: string): RedisUrl {
  requireEncodedPassword(url);
  const label = redactUrl(url);
  const invalid = (what: string, remedy: string): Error =>
    fail("CONFIG", { object: `url ${label}`, what, remedy });
  const form = "Give a URL such as redis://:PASSWORD@127.0.0.1:6379/0.";
  const found = /^redis(s?):\/\/(?:([^/?#]*)@)?([^/?#]*)(?:\/(\d{0,9}))?(?:\?([^#]*))?$/.exec(url);
  if (found === null) throw invalid("has a path that is not the number of a database", form);
  const [, secure, login, hosts = "", db = "", query] = found;
  const given = [...new URLSearchParams(query)];
  const parameters: RedisUrl["parameters"] = Object.fromEntries(given);
  const isKnown = ([name]: readonly string[]): boolean => PARAMETERS.some((each) => each === name);
  if (!given.every(isKnown) || given.length !== Object.keys(parameters).length)
    throw invalid("has an unknown or repeated parameter", `Use ${PARAMETERS.join(", ")}.`);
  if (!/^[046]$/.test(parameters.family ?? "0"))
    throw invalid("has no such family", "Give 4 or 6.");
  if (parameters.sentinelPassword !== undefined && parameters.sentinel === undefined)
    throw invalid("has sentinelPassword without sentinel", "Add sentinel=NAME, or leave it out.");
  const defaultPort = parameters.sentinel === undefined ? REDIS_PORT : SENTINEL_PORT;
  const nodes = hosts.split(",").map((each) => {
    const { host, port } = parseAddress(each, label, defaultPort, form);
    return { host, port };
  });
  const credentials = login === undefined ? undefined : parseCredentials(login);
  return { isTls: secure === "s", nodes, credentials, db: Number(db), parameters };
}
