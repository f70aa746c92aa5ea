/**
 * Keeps a web page from using its visitor's network access or cookies.
 *
 * Invariants:
 * - I1 A request from a page of another origin is refused, unless that origin is allowed.
 * - I2 A server without users answers only to addresses, because anybody can point a DNS name at it.
 * - I3 Forwarding headers count for nothing, because a page can set them.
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
  // A proxy may change the Host header. A page cannot set this one.
  const site = headers.get("sec-fetch-site");
  const host = headers.get("host") ?? new URL(url).host;
  // Browsers send it only over HTTPS. So the console also names its origin in a cookie, which a page
  // of another site cannot set.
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

/** A proxy may add or remove the port. */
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
