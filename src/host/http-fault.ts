/** Converts the error of an HTTP client to the fault of the HTTP port. */
import { HttpFault } from "../base/ports/http.ts";

/** The codes of errors that occur before a connection exists. The last is Bun's. */
const NOT_CONNECTED =
  /^(UND_ERR_CONNECT_TIMEOUT|ERR_TLS_CERT_ALTNAME_INVALID|ERR_SSL_WRONG_VERSION_NUMBER|CERT_\w+|\w*SELF_SIGNED_CERT\w*|UNABLE_TO_\w+|ConnectionRefused)$/;

interface Cause {
  readonly message?: string;
  readonly code?: string;
  readonly syscall?: string;
  readonly cause?: unknown;
  readonly errors?: readonly unknown[];
}

/** If the caller does not know whether the request is `unsent`, the causes of `error` decide. */
export function httpFault(error: unknown, unsent?: boolean): HttpFault {
  const causes = rootCauses(error);
  const message = (causes[0]?.message ?? "unknown error").trim().replace(/\.$/, "");
  return new HttpFault(message, unsent ?? causes.every(isBeforeConnection));
}

/** Unwraps errors such as "fetch failed". A host with several addresses has one cause for each. */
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
