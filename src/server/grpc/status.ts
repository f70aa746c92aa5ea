/**
 * gRPC status codes, the `RpcStatus` error, and the encoding of status messages.
 *
 * Source: gRPC over HTTP/2, "Status" and "Status-Message" (percent-encoded UTF-8).
 */
import { utf8 } from "../../base/bytes.ts";

export const GRPC = {
  ok: 0,
  cancelled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16,
} as const;

/** The final status of a call. A handler throws it to fail the call. */
export class RpcStatus extends Error {
  override readonly name = "RpcStatus";
  readonly code: number;
  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Percent-encodes `message` for the `grpc-message` header. */
export function encodeStatusMessage(message: string): string {
  let out = "";
  for (const byte of utf8(message)) {
    const code = byte.charCodeAt(0);
    const plain = code >= 0x20 && code <= 0x7e && byte !== "%";
    out += plain ? byte : `%${code.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return out;
}

const UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 0.001,
  n: 0.000_001,
};

/** Parses a `grpc-timeout` header into milliseconds. Throws `RpcStatus` if it is malformed. */
export function parseTimeoutMs(header: string): number {
  const [, digits, unit] = /^(\d{1,8})([HMSmun])$/.exec(header) ?? [];
  if (digits !== undefined && unit !== undefined) return Number(digits) * (UNIT_MS[unit] as number);
  throw new RpcStatus(GRPC.internal, `malformed grpc-timeout: ${JSON.stringify(header)}`);
}
