/** Implements the HTTP port with `fetch`, which Node and the edge runtimes all have. */
import { HttpFault, type HttpPost } from "../base/ports/http.ts";

/** The codes of errors that occur before a connection exists. The last is Bun's. */
const NOT_CONNECTED =
  /^(UND_ERR_CONNECT_TIMEOUT|ERR_TLS_CERT_ALTNAME_INVALID|ERR_SSL_WRONG_VERSION_NUMBER|CERT_\w+|\w*SELF_SIGNED_CERT\w*|UNABLE_TO_\w+|ConnectionRefused)$/;

/** Where Node's `fetch` keeps its connections. An application may have put a proxy there. */
const DISPATCHER = Symbol.for("undici.globalDispatcher.2");

interface Dispatcher {
  dispatch(options: object, handler: unknown): boolean;
}

/**
 * Keeps Node's `fetch` from using HTTP/2. There an abort ends only its stream, so each retry would
 * use the same dead connection.
 */
function onlyHttp1(): object {
  // A replacement of `fetch` may bring a proxy, or need another kind of dispatcher. That of Next.js does not.
  if (!("__nextPatched" in fetch || String(fetch).includes("internal/deps/undici"))) return {};
  // The first use of one of its classes loads `fetch`.
  const all =
    typeof Headers === "function" &&
    (Reflect.get(globalThis, DISPATCHER) as Dispatcher | undefined);
  if (!all) return {};
  const dispatcher: Dispatcher = {
    dispatch: (options, handler) => all.dispatch({ ...options, allowH2: false }, handler),
  };
  return { dispatcher };
}

/** `url` must not contain credentials, because an error of `fetch` may quote it. */
export function fetchPost(url: string, authorization: string | undefined): HttpPost {
  const headers = {
    "content-type": "application/json",
    ...(authorization !== undefined && { authorization }),
  };
  return async (body, signal) => {
    try {
      // A redirect would send the body, and perhaps the credentials, to another address.
      const init = { method: "POST", headers, body, signal, redirect: "manual" } as const;
      const response = await fetch(url, { ...init, ...onlyHttp1() });
      const [type = ""] = (response.headers.get("content-type") ?? "").split(";");
      return { status: response.status, type: type.trim().toLowerCase(), body: textOf(response) };
    } catch (error) {
      const causes = rootCauses(error);
      throw new HttpFault(describe(causes), causes.every(isBeforeConnection));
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
    throw new HttpFault(describe(rootCauses(error)), false);
  }
}

interface Cause {
  readonly message?: string;
  readonly code?: string;
  readonly syscall?: string;
  readonly cause?: unknown;
  readonly errors?: readonly unknown[];
}

/** Unwraps "fetch failed". A host with several addresses has one cause for each. */
function rootCauses(error: unknown): readonly Cause[] {
  const found: Cause = error ?? {};
  if (found.errors !== undefined && found.errors.length > 0)
    return found.errors.flatMap(rootCauses);
  return found.cause === undefined ? [found] : rootCauses(found.cause);
}

/** A runtime that does not name the cause gives no such proof. */
function isBeforeConnection({ syscall, code = "" }: Cause): boolean {
  return syscall === "connect" || syscall === "getaddrinfo" || NOT_CONNECTED.test(code);
}

function describe([first]: readonly Cause[]): string {
  return (first?.message ?? "unknown error").trim().replace(/\.$/, "");
}
