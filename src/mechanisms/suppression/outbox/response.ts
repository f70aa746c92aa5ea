/** Turns an unsuccessful HTTP response into an error that shows the start of its body. */
import { fromArray, text } from "../../../base/bytes.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import { errorText, shorten } from "../../kit/values/error-text.ts";
import { waitBounded } from "../../kit/holds/retry-release.ts";

/** A response of `fetch`, axios, undici or `node:http`. */
interface AnyResponse {
  readonly status?: unknown;
  readonly statusCode?: unknown;
  readonly headers?: unknown;
  readonly resume?: unknown;
  readonly data?: unknown;
  readonly body?: { readonly cancel?: unknown; readonly dump?: unknown } | null;
}

const BODY_LENGTH_MAX = 300;
const READ_BYTES_MAX = 16_384;

/** Throws if `returned` is an HTTP response whose status is not 2xx. */
export async function requireSuccess(clock: Clock, returned: unknown): Promise<void> {
  const response = (returned ?? {}) as AnyResponse;
  const { statusCode, status = statusCode, headers, body, data } = response;
  if (typeof status !== "number" || headers === undefined) return;
  if (status >= 200 && status <= 299) return discardBody(response);
  let start = data === undefined ? "" : errorText(data);
  const read = async (stream: AsyncIterable<unknown>): Promise<void> => {
    // Reading a short body to its end keeps the connection open for the next message.
    for await (const chunk of stream) {
      const isBytes = chunk instanceof Uint8Array;
      start += isBytes ? text(fromArray(chunk.subarray(0, READ_BYTES_MAX))) : String(chunk);
      if (start.length >= READ_BYTES_MAX) return;
    }
  };
  if (start === "") await waitBounded(clock, read((body ?? response) as AsyncIterable<unknown>));
  const shown = shorten(start, BODY_LENGTH_MAX).replaceAll(/\s+/g, " ").trim();
  throw new Error(`the receiver responded with status ${status}${shown && `: ${shown}`}`);
}

/** An unread body keeps its connection busy. */
function discardBody(response: AnyResponse): void {
  const { body } = response;
  const discard = body?.cancel ?? body?.dump;
  if (typeof discard === "function") Promise.resolve(discard.call(body)).catch(() => {});
  else if (typeof response.resume === "function") response.resume();
}
