/**
 * Resolves request headers to a method and a timeout, or to an error.
 *
 * Identical headers are often the same object, so the caller can cache the route.
 */
import type { Methods, StreamMethod, UnaryMethod } from "./method.ts";
import { GRPC, RpcStatus, parseTimeoutMs } from "./status.ts";
import type { RequestHead } from "../http2/request-head.ts";
import { fieldOf } from "../http2/request-head.ts";
import type { CallCounter, RpcMetrics } from "./metrics.ts";

export interface Route {
  readonly counter: CallCounter | undefined;
  /** The method, or the error with which to reject the call. */
  readonly method: UnaryMethod | StreamMethod | RpcStatus;
  /** The client's timeout. */
  readonly timeoutMs: number | undefined;
}

const GRPC_CONTENT = /^application\/grpc(\+proto)?(;|$)/;

/** Returns whether the request has a gRPC content type. */
export function isGrpc(head: RequestHead): boolean {
  return fieldOf(head, "content-type")?.startsWith("application/grpc") === true;
}

/** Returns an HTTP error status if the request's method or content subtype is unsupported. */
export function httpRefusal(head: RequestHead): number | undefined {
  if (head.method !== "POST") return 405;
  return GRPC_CONTENT.test(fieldOf(head, "content-type") ?? "") ? undefined : 415;
}

export function routeOf(head: RequestHead, methods: Methods, metrics: RpcMetrics): Route {
  const counter = metrics.of(head.path);
  try {
    const method = find(methods, head.path);
    refuseEncoding(fieldOf(head, "grpc-encoding"));
    const timeout = fieldOf(head, "grpc-timeout");
    return {
      counter,
      method,
      timeoutMs: timeout === undefined ? undefined : parseTimeoutMs(timeout),
    };
  } catch (error) {
    if (!(error instanceof RpcStatus)) throw error;
    return { counter, method: error, timeoutMs: undefined };
  }
}

function find(methods: Methods, path: string): UnaryMethod | StreamMethod {
  const method = methods.get(path);
  if (method !== undefined) return method;
  const [, service = "", name = ""] = path.split("/");
  const known = [...methods.keys()].some((each) => each.startsWith(`/${service}/`));
  throw new RpcStatus(
    GRPC.unimplemented,
    known ? `unknown method ${name} for service ${service}` : `unknown service ${service}`,
  );
}

function refuseEncoding(encoding: string | undefined): void {
  if (encoding === undefined || encoding === "identity") return;
  throw new RpcStatus(
    GRPC.unimplemented,
    `grpc: Decompressor is not installed for grpc-encoding "${encoding}"`,
  );
}
