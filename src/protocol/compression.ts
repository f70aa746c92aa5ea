/** Compressed responses, for the few that are large. */
import type { Exchange } from "./exchange.ts";
import { JSON_HEADERS } from "./problem.ts";

export function acceptsGzip(acceptEncoding: string | null | undefined): boolean {
  return /\bgzip\b(?!\s*;\s*q=0(\.0*)?\s*(,|$))/.test(acceptEncoding ?? "");
}

/** Returns a response whose body is already compressed. */
export function gzipResponse(
  body: ReadableStream | Blob,
  headers: Readonly<Record<string, string>>,
): Response {
  const encoded = { ...headers, "content-encoding": "gzip", vary: "accept-encoding" };
  // Without `encodeBody`, Cloudflare Workers would compress the body a second time.
  const init = { headers: encoded, encodeBody: "manual" };
  return new Response(body, init);
}

/** Returns the JSON of `result`, as a compressed response if the caller accepts one. */
export function compressed({ request }: Exchange, result: object): string | Response {
  const json = JSON.stringify(result);
  if (!acceptsGzip(request.headers.get("accept-encoding"))) return json;
  const body = new Blob([json]).stream().pipeThrough(new CompressionStream("gzip"));
  return gzipResponse(body, JSON_HEADERS);
}
