/**
 * Serves the console's page and its files, all at the root of an application.
 *
 * Invariants:
 * - I1 The files contain no data of the store, so they need no permission.
 * - I2 The page may load and call only its own origin, and no other page may frame it.
 * - I3 Nothing redirects, because only the browser knows the prefix that a proxy has removed.
 * - I4 Each file is decoded once, and all its responses share those bytes.
 */
import { type Bytes, toArray } from "../base/bytes.ts";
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
  const isCompressed = acceptsGzip(encodings);
  const bytes = await bytesOf(name, asset.gzip, isCompressed);
  // A response would copy the bytes, but not a stream of them.
  const body = new ReadableStream({ start: (stream) => (stream.enqueue(bytes), stream.close()) });
  return isCompressed ? gzipResponse(body, headers) : new Response(body, { headers });
}

const decoded = new Map<string, Promise<Uint8Array>>();

function bytesOf(name: string, base64: string, isCompressed: boolean): Promise<Uint8Array> {
  const decode = async (): Promise<Uint8Array> => {
    const gzip = toArray(atob(base64) as Bytes);
    if (isCompressed) return gzip;
    const plain = new Blob([gzip]).stream().pipeThrough(new DecompressionStream("gzip"));
    return new Uint8Array(await new Response(plain).arrayBuffer());
  };
  const key = `${isCompressed} ${name}`;
  const bytes = decoded.get(key) ?? decode();
  decoded.set(key, bytes);
  return bytes;
}
