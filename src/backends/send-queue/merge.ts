/** Combines the steps of several calls into one request of their batch procedure. */
import type { Bytes } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import { encodeArgs } from "../../contract/json-data.ts";
import type { RunRequest } from "../../contract/requests.ts";
import type { Call } from "./call.ts";

export function mergeSteps(first: Call, calls: readonly Call[]): RunRequest {
  const request = first.request as RunRequest;
  const fold = first.step?.fold;
  if (fold !== undefined) {
    const steps = calls.map((call) => call.step?.value);
    return { ...request, args: encodeArgs(fold(steps as never), request.procedure) };
  }
  if (calls.length === 1) return request;
  // The arguments of each call are a JSON list with one step, so their text can be joined.
  const steps = calls.map((call) => (call.request as RunRequest).args.slice(1, -1));
  return { ...request, args: `[${steps.join(",")}]` as Bytes };
}

const CAUSED_BY_STEPS: ReadonlySet<Failure["code"]> = new Set([
  "TOO_LARGE",
  "TOO_MANY_OPERATIONS",
  "INVALID",
  "PERMISSION_DENIED",
]);

/** Reports whether a refused request had no effect, and some of its steps may succeed without the others. */
export function shouldSplit({ code, outcome }: Failure): boolean {
  return outcome === "definite" && CAUSED_BY_STEPS.has(code);
}
