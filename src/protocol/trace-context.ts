/** Stores the `traceparent` header of a request with the work that the request adds. */
import type { CommitmentLayer } from "../contract/layer.ts";
import type { RequestHead } from "./exchange.ts";

/**
 * Returns `layer` unchanged if it has a tracer, because the program's own HTTP instrumentation
 * continues the caller's trace. Primitives ignore an invalid header, as W3C Trace Context requires.
 */
export function withTraceContext(
  layer: CommitmentLayer,
  { headers }: RequestHead,
): CommitmentLayer {
  const traceparent = headers.get("traceparent");
  if (traceparent === null || layer.tracer !== undefined) return layer;
  return {
    ...layer,
    tracer: {
      traceparent: () => traceparent,
      send: (_to, send) => send(),
      process: (_attempt, handler) => handler(),
    },
  };
}
