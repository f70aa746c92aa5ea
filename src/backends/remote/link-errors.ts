/** Errors for connections to a server. Each names the address, the cause and a remedy. */
import { fail, QuorateError, type Failure } from "../../base/errors.ts";
import { addressText, type Address } from "../../base/ports/network.ts";
import { PROTOCOL } from "../../wire/native/messages.ts";

export function wrongProtocolError(address: Address, error: unknown): QuorateError {
  const what = `replied in another protocol (${error instanceof Error ? error.message : String(error)})`;
  return fail("PROTOCOL", { object: `server ${addressText(address)}`, what, remedy: "" }, error);
}

/**
 * Returns the error for a rejected handshake. On a version mismatch, the server reports its
 * protocol version. A server that reports none speaks version 1.
 */
export function handshakeError(address: Address, failure: Failure): QuorateError {
  if (failure.code !== "PROTOCOL") return new QuorateError(failure);
  const protocol = Number(failure.details?.["protocol"] ?? 1);
  return fail("PROTOCOL", {
    object: `server ${addressText(address)}`,
    what: `speaks protocol ${protocol}, but this client speaks protocol ${PROTOCOL}`,
    remedy: "Install the same version of Quorate on both sides.",
    outcome: "definite",
    details: { protocol },
  });
}

export function isVersionMismatch({ code, details }: Failure): boolean {
  return code === "PROTOCOL" && details?.["protocol"] !== undefined;
}

export function unreachableError(address: Address, reason: Error | undefined): QuorateError {
  const remedy = "Check that a Quorate server listens there.";
  if (QuorateError.is(reason)) {
    const known = reason.failure.remedy === "" ? remedy : reason.failure.remedy;
    return new QuorateError({ ...reason.failure, outcome: "definite", remedy: known }, reason);
  }
  const what = `cannot be used: ${reason?.message ?? "it closed the connection before the handshake"}`;
  return unavailableError(address, what, reason);
}

export function unavailableError(address: Address, what: string, cause?: Error): QuorateError {
  const object = `server ${addressText(address)}`;
  const remedy = "Check that a Quorate server listens there.";
  return fail("UNAVAILABLE", { object, what, remedy, outcome: "definite" }, cause);
}

export function loginRefusedError(address: Address, refusal: Failure): QuorateError {
  const object = `server ${addressText(address)}`;
  const what = `refuses a login that worked before: ${refusal.what}`;
  const remedy = "Restore the user and its password, or connect again with the new credentials.";
  const cause = new QuorateError(refusal);
  return fail("UNAVAILABLE", { object, what, remedy, outcome: "definite" }, cause);
}

export function noLeaderError(address: Address | undefined): QuorateError {
  const object = address === undefined ? "cluster" : `server ${addressText(address)}`;
  const remedy = "More than half of the voters must reach each other: see quorate cluster status.";
  return fail("NOT_LEADER", { object, what: "knows no leader", remedy });
}
