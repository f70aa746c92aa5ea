/** Implements the HTTP port with `fetch`, for Deno and the edge runtimes. */
import { type HttpPost, IDLE_MS, mediaType } from "../base/ports/http.ts";
import { httpFault } from "./http-fault.ts";
import { proxyError } from "./proxy-error.ts";

interface DenoApi {
  createHttpClient?(options: object): object;
  readonly permissions: { querySync(permission: object): { readonly state: string } };
  readonly env: { get(name: string): string | undefined };
}

const { Deno } = globalThis as { Deno?: DenoApi };
const ADDRESS = String.raw`([\w.~%!$&'()*+,;=:@-]*@)?([\w.-]+|\[[\da-fA-F:.]+\])(:\d+)?`;
/** The proxies that Deno uses. It ignores other schemes, and any URL that it cannot parse. */
const DENO_PROXY = String.raw`^(${ADDRESS}|(https?|HTTPS?|socks5h?)://${ADDRESS}(/[\w./-]*)?|unix:/.+|vsock:\d+:\d+)$`;
/** Keeps Deno from using HTTP/2, where an abort does not end a dead connection. */
let denoClient: object | undefined;

/** Returns undefined without the permission to read the variable. It never prompts for it. */
function readDenoEnv(variable: string): string | undefined {
  try {
    const state = Deno?.permissions.querySync({ name: "env", variable }).state;
    return state === "granted" ? Deno?.env.get(variable) : undefined;
  } catch {
    // Some hosts offer only a part of Deno's API.
    return undefined;
  }
}

function denoProxyError(url: string): Error | undefined {
  const names = [url.startsWith("https:") ? "HTTPS_PROXY" : "HTTP_PROXY", "ALL_PROXY"];
  return proxyError(url, {
    names: names.flatMap((name) => [name, name.toLowerCase()]),
    read: readDenoEnv,
    usable: new RegExp(DENO_PROXY),
    problem: "is invalid, or has a scheme other than http, https, socks5 or socks5h",
  });
}

/** Throws CONFIG if Deno would ignore the application's proxy. */
export function fetchPost(url: string, headers: Readonly<Record<string, string>>): HttpPost {
  const unusable = Deno && denoProxyError(url);
  if (unusable !== undefined) throw unusable;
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
