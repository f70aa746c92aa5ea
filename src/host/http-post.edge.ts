/** Replaces `http-post.ts` in the edge bundle. These runtimes have only `fetch`. */
import { type HttpPost, mediaType } from "../base/ports/http.ts";
import { httpFault } from "./http-fault.ts";

export function httpPost(url: string, headers: Readonly<Record<string, string>>): HttpPost {
  return async (body, signal) => {
    try {
      // A redirect would send the body, and perhaps the credentials, to another address.
      const init = { method: "POST", headers, body, signal, redirect: "manual" } as const;
      const response = await fetch(url, init);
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
