/** Estimates how many bytes a request or its reply takes on the link. */
import {
  changesState,
  type Command,
  type RangeResponse,
  type Request,
  type TxnResponse,
} from "../../contract/requests.ts";
import { requestBytes } from "../../contract/validate.ts";

export type ReadResponse = RangeResponse | TxnResponse;

export function sizeOf(request: Request): number {
  try {
    return requestBytes(request as Command) || 0;
  } catch {
    // The engine refuses a malformed request with a clear error.
    return 0;
  }
}

/** Reports whether `request` is a read whose reply has keys and values. */
export function readsKeys(request: Request): boolean {
  return request.kind === "range" || (request.kind === "txn" && !changesState(request));
}

export function readBytes(response: ReadResponse): number {
  let bytes = 0;
  if ("kvs" in response)
    for (const { key, value } of response.kvs) bytes += key.length + value.length;
  else for (const each of response.responses) bytes += readBytes(each as ReadResponse);
  return bytes;
}
