/**
 * Header blocks for responses. The common blocks are encoded only once.
 *
 * Source: gRPC over HTTP/2, "Responses".
 */
import { encodeBlock } from "../http2/hpack-encoder.ts";
import type { HeaderField } from "../http2/hpack-static.ts";
import type { RpcStatus } from "./status.ts";
import { encodeStatusMessage, GRPC } from "./status.ts";

const HEAD: readonly HeaderField[] = [
  [":status", "200"],
  ["content-type", "application/grpc"],
];

/** The headers that precede the messages. */
export const RESPONSE_HEADERS: Uint8Array = encodeBlock(HEAD);
/** The trailers of a successful call. */
export const OK_TRAILERS: Uint8Array = encodeBlock(trailers(undefined));

/** Returns the trailers for `status`. */
export function statusTrailers(status: RpcStatus | undefined): Uint8Array {
  return status === undefined ? OK_TRAILERS : encodeBlock(trailers(status));
}

/** Returns a trailers-only response, for a call that sent no messages. */
export function statusOnly(status: RpcStatus | undefined): Uint8Array {
  return encodeBlock([...HEAD, ...trailers(status)]);
}

/** Returns plain HTTP response headers, for a request that is not valid gRPC. */
export function httpStatus(status: number): Uint8Array {
  return encodeBlock([[":status", String(status)]]);
}

function trailers(status: RpcStatus | undefined): readonly HeaderField[] {
  return [
    ["grpc-status", String(status?.code ?? GRPC.ok)],
    ["grpc-message", encodeStatusMessage(status?.message ?? "")],
  ];
}
