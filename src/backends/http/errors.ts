/**
 * Converts a failed HTTP request to an error. Each outcome assumes that the request was a write.
 *
 * Invariants:
 * - I1 An error is definite only if no connection existed, if the handler says so, or if the status
 *   says that a gateway refused the request.
 * - I2 No message quotes a response that is not the handler's. A proxy may echo the credentials.
 */
import { ERROR_CODES, failure, type ErrorCode, type Failure } from "../../base/errors.ts";
import { HttpFault, type HttpResponse } from "../../base/ports/http.ts";

const PROBLEM_BYTES_MAX = 65_536;
const CHECK_PATH = "Check the address, the handler's base path, and the proxies in between.";

/** The statuses with which a gateway refuses a request instead of passing it on. */
const REFUSALS: Readonly<Record<number, readonly [ErrorCode, remedy: string]>> = {
  401: ["UNAUTHENTICATED", "Give credentials that the gateway accepts."],
  403: ["PERMISSION_DENIED", "Give credentials that the gateway accepts."],
  407: ["UNAUTHENTICATED", "Put a user and password that the proxy accepts into its URL."],
  413: ["TOO_LARGE", "Send less at once, or raise the proxy's limit for request bodies."],
  429: ["OVERLOADED", "Send fewer requests, or raise the gateway's rate limit."],
};

/** Returns the error for a request that got no complete response. */
export function brokenRequest(object: string, error: unknown): Failure {
  const cause = error instanceof Error ? error.message : String(error);
  if (error instanceof HttpFault && error.unsent) {
    const remedy =
      "Check that the server runs, that the address is right, and that a proxy allows it.";
    const what = `cannot be reached: ${cause}`;
    return failure("UNAVAILABLE", { object, what, remedy, outcome: "definite" });
  }
  const remedy = "Check the network, and read the state before you repeat a write.";
  return failure("UNAVAILABLE", { object, what: `sent no complete reply: ${cause}`, remedy });
}

/** Returns the error for a response that does not come from the keyspace route. */
export async function unexpectedResponse(object: string, response: HttpResponse): Promise<Failure> {
  const { status, type } = response;
  const problem = type === "application/problem+json" && (await readProblem(object, response));
  if (problem !== false) return problem;
  // A browser reports a redirect as status 0.
  const isRedirect = status === 0 || (status >= 300 && status < 400);
  const what = isRedirect
    ? "replied with a redirect, which is never followed"
    : `replied with status ${status}, but not as a Quorate handler does`;
  const [code, remedy] = REFUSALS[status] ?? ["UNAVAILABLE", CHECK_PATH];
  return failure(code, { object, what, remedy, details: { status } });
}

/** Reads the handler's problem document. Returns false if another program has sent the document. */
async function readProblem(object: string, { body }: HttpResponse): Promise<Failure | false> {
  let text = "";
  for await (const chunk of body) if ((text += chunk).length > PROBLEM_BYTES_MAX) return false;
  const { code, outcome, detail, remedy } = parseFields(text);
  if (typeof code !== "string" || !Object.hasOwn(ERROR_CODES, code)) return false;
  if (outcome !== "definite" && outcome !== "indefinite") return false;
  if (typeof detail !== "string" || typeof remedy !== "string") return false;
  return failure(code as ErrorCode, { object, what: detail, remedy, outcome });
}

function parseFields(json: string): Readonly<Record<string, unknown>> {
  try {
    return { ...(JSON.parse(json) as object) };
  } catch {
    return {};
  }
}
