/**
 * Keeps a web page from using its visitor's network access or cookies.
 *
 * Invariants:
 * - I1 A request from a page of another origin is refused, unless that origin is allowed.
 * - I2 A server without users accepts only IP addresses, localhost and allowed names. Anybody can
 *   point another DNS name at the server (DNS rebinding).
 * - I3 Forwarding headers are ignored, because a page can set them.
 *
 * Source: the Fetch standard, and W3C Fetch Metadata Request Headers.
 */
import { fail, type QuorateError } from "../base/errors.ts";
import type { RequestHead } from "./exchange.ts";

const ADDRESS = /^(localhost|[\d.]+|\[[\da-f:.]+\])(:\d+)?$/i;

/** Throws PERMISSION_DENIED if a page of another origin sent the request (I1). */
export function refuseForeignOrigin(
  { headers, url }: RequestHead,
  allowed: readonly string[],
): void {
  const origin = headers.get("origin");
  if (origin === null || allowed.includes(origin)) return;
  // Prefer Sec-Fetch-Site, which a page cannot set. A proxy may rewrite the Host header.
  const site = headers.get("sec-fetch-site");
  const host = headers.get("host") ?? new URL(url).host;
  // Browsers send Sec-Fetch-Site only over HTTPS. As a fallback, the console stores its origin in a
  // cookie, which a page of another site cannot set.
  const isOwn = (): boolean =>
    hostOf(origin) === host ||
    (headers.get("cookie") ?? "").split(/[;,] ?/).includes(`quorate-origin=${origin}`);
  if (site === null ? !isOwn() : site !== "same-origin")
    throw foreign(`comes from a page of ${origin}`);
}

/**
 * Throws PERMISSION_DENIED if the request names this server by a DNS name that is not allowed (I2).
 * Other machines need such names, so only a server on loopback checks the Host header.
 */
export function refuseForeignName(
  { host, origin }: { readonly host: string | null; readonly origin: string | null },
  allowed: readonly string[],
  isLoopback: boolean,
): void {
  const names = [isLoopback ? host : null, origin === null ? null : hostOf(origin)];
  for (const name of names)
    if (
      name !== null &&
      !ADDRESS.test(name) &&
      !allowed.some((each) => nameOf(each) === nameOf(name))
    )
      throw foreign(`uses the name ${name}, and this server has no users`);
}

function hostOf(origin: string): string {
  return origin.replace(/^https?:\/\//, "");
}

/** Returns the host without its port, because a proxy may add or remove the port. */
function nameOf(originOrHost: string): string {
  return hostOf(originOrHost).replace(/:\d+$/, "");
}

function foreign(what: string): QuorateError {
  const remedy = "If you trust it, add its origin to allowOrigins or --allow-origins.";
  return fail("PERMISSION_DENIED", { object: "request", what, remedy });
}

/** Throws CONFIG unless each entry is an origin, such as `https://ops.example.com`. */
export function requireOrigins(origins: readonly string[]): void {
  for (const origin of origins)
    if (!URL.canParse(origin) || new URL(origin).origin !== origin)
      throw fail("CONFIG", {
        object: "allowOrigins",
        what: `${JSON.stringify(origin)} is not an origin`,
        remedy: "Give scheme, host and port without a path, such as https://ops.example.com.",
      });
}
