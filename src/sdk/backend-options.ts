/**
 * Says which backends use the options of `connect` that not all of them use.
 *
 * Invariant: a backend that would ignore an option refuses it.
 */
import { fail } from "../base/errors.ts";
import { redactUrl } from "./address.ts";
import type { Backend } from "./backend.ts";
import type { ConnectOptions } from "./connect.ts";

/** The URLs that use each option. `redis()` counts as `redis:`. Other backend objects use none. */
const USED_BY = {
  tls: /^(quorate|redis|etcd)s?:/,
  "tls.serverName": /^(quorate|redis)s?:/,
  credentials: /^(quorate|redis|http)s?:/,
  "credentials as a function": /^rediss?:/,
  token: /^https?:/,
  strict: /^(memory|file):/,
} as const;
type Name = keyof typeof USED_BY;

/** The first row that matches the option and the URL applies. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/^tls postgres/, "Put sslmode and sslrootcert into the URL, or give ssl to your pool."],
  [/^tls http/, "Name your authority in NODE_EXTRA_CA_CERTS."],
  [/^tls etcd/, "Give it to the backend: etcd({ tls })."],
  [/^credentials.* postgres/, "Put the user and the password into the URL, or into your pool."],
  [
    /^(token|credentials as a function) (quorate|redis|http)/,
    "Give credentials: { user, password }.",
  ],
];
const FLAGS: Partial<Record<Name, string>> = {
  tls: " (--cacert, --cert, --key)",
  credentials: " (--user, QUORATE_USER)",
};

export function usesOption(url: string, name: Name): boolean {
  return USED_BY[name].test(url);
}

/** Throws CONFIG if `target` would ignore one of `options`. */
export function requireUsed(target: string | Backend, options: ConnectOptions): void {
  const { tls, credentials, token, strict } = options;
  const given: Readonly<Record<Name, boolean>> = {
    tls: tls !== undefined,
    "tls.serverName": tls?.serverName !== undefined,
    credentials: credentials !== undefined,
    "credentials as a function": typeof credentials === "function",
    token: token !== undefined,
    strict: strict === true,
  };
  const isUrl = typeof target === "string";
  const url = isUrl ? target : target.withLogin ? "redis:" : "";
  for (const name of Object.keys(given) as Name[])
    if (given[name] && !usesOption(url, name))
      throw unusedOptionError(isUrl ? redactUrl(target) : target.label, name);
}

export function unusedOptionError(label: string, name: Name): Error {
  const [, remedy = "Leave it out."] = REMEDIES.find(([row]) => row.test(`${name} ${label}`)) ?? [];
  const what = `cannot use the option ${name}${FLAGS[name] ?? ""}`;
  return fail("CONFIG", { object: `backend ${label}`, what, remedy });
}
