/** Implements the HTTP port with `fetch`, for Deno and the edge runtimes. */
import { type HttpPost, IDLE_MS, mediaType } from "../base/ports/http.ts";
import { httpFault } from "./http-fault.ts";

const { Deno } = globalThis as { Deno?: { createHttpClient?(options: object): object } };
/** Keeps Deno from using HTTP/2, where an abort does not end a dead connection. */
let denoClient: object | undefined;

export function fetchPost(url: string, headers: Readonly<Record<string, string>>): HttpPost {
  const client = (denoClient ??= Deno?.createHttpClient?.({
    http2: false,
    poolIdleTimeout: IDLE_MS,
  }));
  return async (body, signal) => {
    try {
      // A redirect would send the body, and perhaps the credentials, to another address.
      const init = { method: "POST", headers, body, signal, redirect: "manual" } as const;
      // Deno repeats a POST whose reused connection breaks, unless its body is a stream.
      const forDeno = Deno && { client, body: new Blob([body]).stream(), duplex: "half" as const };
      const response = await fetch(url, { ...init, ...forDeno });
      const type = mediaType(response.headers.get("content-type"));
      return { status: response.status, type, body: textOf(response) };
    } catch (error) {
      throw httpFault(error);
    }
  };
}

async function* textOf(response: Response): AsyncGenerator<string> {
  const reader = response.body?.getReader();
  if (reader === undefined) return;
  const decoder = new TextDecoder();
  try {
    for (let read = await reader.read(); !read.done; read = await reader.read())
      yield decoder.decode(read.value as Uint8Array, { stream: true });
  } catch (error) {
    throw httpFault(error, false);
  }
}
