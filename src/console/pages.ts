/**
 * Serves the console's page and its files, all at the root of an application.
 *
 * Invariants:
 * - I1 The files contain no data of the store, so they need no permission.
 * - I2 The page may load and call only its own origin, and no other page may frame it.
 * - I3 Nothing redirects, because only the browser knows the prefix that a proxy has removed.
 */
import type { App } from "../protocol/app.ts";
import { acceptsGzip, gzipResponse } from "../protocol/compression.ts";
import { HEADERS } from "../protocol/problem.ts";

const PAGE = "index.html";

const PROTECTION = {
  ...HEADERS,
  "content-security-policy": [
    "default-src 'none'",
    ...["script", "style", "img", "connect"].map((kind) => `${kind}-src 'self'`),
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
  ].join("; "),
  "x-frame-options": "DENY",
  "referrer-policy": "no-referrer",
};

/** Adds the pages to the application of the protocol. */
export function withPages(app: App): App {
  app.get("/", ({ req }) => respond(req.query("asset") ?? PAGE, req.header("accept-encoding")));
  return app;
}

async function respond(name: string, encodings: string | undefined): Promise<Response> {
  const asset = (await import("./assets.js")).ASSETS.get(name);
  if (asset === undefined) {
    const headers = { ...PROTECTION, "content-type": "text/plain; charset=utf-8" };
    return new Response("This release has no such file. Reload the page.\n", {
      status: 404,
      headers,
    });
  }
  const headers = {
    ...PROTECTION,
    "content-type": asset.type,
    // A shared cache that ignores the query would take a file for the page.
    ...(name !== PAGE && { "cache-control": "private, max-age=31536000, immutable" }),
  };
  const gzip = new Blob([Uint8Array.from(atob(asset.gzip), (char) => char.charCodeAt(0))]);
  if (acceptsGzip(encodings)) return gzipResponse(gzip, headers);
  return new Response(gzip.stream().pipeThrough(new DecompressionStream("gzip")), { headers });
}
