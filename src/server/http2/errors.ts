/** HTTP/2's error codes, and the error that ends a connection. Source: RFC 9113, §5.4 and §7. */

export const CODE = {
  noError: 0,
  protocolError: 1,
  internalError: 2,
  flowControlError: 3,
  streamClosed: 5,
  frameSizeError: 6,
  refusedStream: 7,
  cancel: 8,
  compressionError: 9,
  enhanceYourCalm: 11,
} as const;

/** An error that ends the connection. Its code and message are sent in GOAWAY. */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";
  readonly code: number;
  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Throws `ConnectionError` if `condition` is false. */
export function ensure(condition: boolean, code: number, message: string): asserts condition {
  if (!condition) throw new ConnectionError(code, message);
}
