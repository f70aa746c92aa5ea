/**
 * Protects an S3 object with a fencing token. Works with any store that honours `If-Match` and
 * `If-None-Match` on PUT.
 *
 * Invariants:
 * - I1 Each PUT is conditional on the version whose token and holder were checked.
 * - I2 The token is stored in the body. S3's ETag does not cover metadata, so a token in the
 *   metadata could change unnoticed.
 */
import { fail, type Outcome, type QuorateError } from "../../base/errors.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { JSON_REMEDY, type JsonOf, toJsonData } from "../../contract/json-data.ts";
import {
  accepts,
  ownerOf,
  staleToken,
  type Guarded,
  type Owner,
} from "../../mechanisms/selection/guard/guard.ts";
import { redactUrl } from "../address.ts";

export interface GuardedObjectOptions {
  readonly owner: Owner;
  /** The function that signs and sends the requests. Default: the global `fetch`. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
}

/**
 * An object protected by a fencing token. Both methods can throw STALE_TOKEN, LAYOUT or CONTENTION
 * (all definite), or UNAVAILABLE. Cost: one GET and one PUT.
 */
export interface GuardedObject<T> {
  /**
   * Stores the owner's token and returns the current value, if any. From then on, earlier holders
   * are refused.
   */
  claim(): Promise<JsonOf<T> | undefined>;
  /** Stores the JSON form of `value`. Throws INVALID (definite) if JSON would lose a part of it. */
  put(value: T): Promise<void>;
}

type Stored = Guarded & { readonly value?: unknown };
const CONFLICTS_MAX = 16;

/**
 * Returns a handle for a JSON object `{ token, holder, value }` that refuses stale holders. Use it
 * for a checkpoint or a manifest of large files. Does no I/O.
 */
export function guardedObject<T = unknown>(
  url: string | URL,
  options: GuardedObjectOptions,
): GuardedObject<T> {
  const label = redactUrl(String(url));
  const object = `object ${label}`;
  requireKnownOptions(object, options, { owner: true, fetch: true });
  const { token, holder } = ownerOf(object, options.owner);
  const send = async (
    init: RequestInit,
    expected: readonly number[],
  ): Promise<BufferedResponse> => {
    const outcome = init.method === "PUT" ? "indefinite" : "definite";
    const response = await (options.fetch ?? fetch)(String(url), init)
      .then(readResponse)
      .catch((error: unknown) =>
        Promise.reject(
          requestError(object, String(error).replaceAll(String(url), label), outcome, error),
        ),
      );
    if (response.ok || expected.includes(response.status)) return response;
    // The rest of an error's body may quote the request's signature.
    const code = /<Code>(\w{1,64})<\/Code>/.exec(response.body)?.[1];
    throw requestError(
      object,
      `status ${response.status}${code === undefined ? "" : ` (${code})`}`,
      response.status < 500 ? "definite" : outcome,
    );
  };
  const change = async (next: (value: unknown) => unknown): Promise<unknown> => {
    for (let conflicts = 0; conflicts < CONFLICTS_MAX; conflicts++) {
      // A compressed response may have a weak ETag, which never matches.
      const read = await send({ headers: { "accept-encoding": "identity" } }, [404]);
      const last = read.ok ? parseStored(object, read) : undefined;
      if (!accepts(last, token, holder)) throw staleToken(object, token, holder, last);
      const condition = read.ok ? { "if-match": read.etag } : { "if-none-match": "*" };
      const headers = { "content-type": "application/json", ...condition };
      const body = JSON.stringify({ token, holder, value: next(last?.value) });
      // Amazon S3 replies 404 if the object was deleted since the read. Other stores reply 412.
      const refusals = read.ok ? [404, 409, 412] : [409, 412];
      if ((await send({ method: "PUT", headers, body }, refusals)).ok) return last?.value;
    }
    const what = `was changed by others ${CONFLICTS_MAX} times`;
    throw fail("CONTENTION", { object, what, remedy: "Try again later." });
  };
  return {
    claim: () => change((value) => value) as Promise<JsonOf<T> | undefined>,
    put: async (value) => {
      const copy = toJsonData(value, "value");
      if ("problem" in copy)
        throw fail("INVALID", { object, what: copy.problem, remedy: JSON_REMEDY });
      await change(() => copy.value);
    },
  };
}

interface BufferedResponse {
  readonly ok: boolean;
  readonly status: number;
  readonly etag: string;
  readonly body: string;
}

async function readResponse(response: Response): Promise<BufferedResponse> {
  const { ok, status, headers } = response;
  return { ok, status, etag: headers.get("etag") ?? "", body: await response.text() };
}

function parseStored(object: string, { etag, body }: BufferedResponse): Stored {
  if (etag === "")
    throw fail("LAYOUT", { object, what: "has no ETag", remedy: "Use a store that sends one." });
  try {
    const stored = JSON.parse(body) as Stored;
    return { ...stored, ...ownerOf(object, stored) };
  } catch (error) {
    const what = "was not written by guardedObject";
    throw fail("LAYOUT", { object, what, remedy: "Use another URL, or delete it." }, error);
  }
}

function requestError(
  object: string,
  how: string,
  outcome: Outcome,
  cause?: unknown,
): QuorateError {
  const remedy = "Check the URL and the credentials. Repeating the call is safe.";
  return fail("UNAVAILABLE", { object, what: `a request failed: ${how}`, remedy, outcome }, cause);
}
