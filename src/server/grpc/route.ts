/** Resolves request headers to a method and a timeout, or to an error. */
import type { Methods, StreamMethod, UnaryMethod } from "./method.ts";
import { GRPC, RpcStatus, parseTimeoutMs } from "./status.ts";
import type { CallCounter, RpcMetrics } from "./metrics.ts";

type RequestHeaders = Readonly<Record<string, string | readonly string[] | undefined>>;

export interface Route {
  readonly counter: CallCounter | undefined;
  /** The method, or the error with which to reject the call. */
  readonly method: UnaryMethod | StreamMethod | RpcStatus;
  /** The client's timeout. */
  readonly timeoutMs: number | undefined;
}

const GRPC_CONTENT = /^application\/grpc(\+proto)?(;|$)/;

/** Returns whether the request has a gRPC content type. */
export function isGrpc(headers: RequestHeaders): boolean {
  return headers["content-type"]?.toString().startsWith("application/grpc") === true;
}

/** Returns an HTTP error status if the request's method or content subtype is unsupported. */
export function httpRefusal(headers: RequestHeaders): number | undefined {
  if (headers[":method"] !== "POST") return 405;
  return GRPC_CONTENT.test(headers["content-type"]?.toString() ?? "") ? undefined : 415;
}

export function routeOf(headers: RequestHeaders, methods: Methods, metrics: RpcMetrics): Route {
  const path = String(headers[":path"]);
  const counter = metrics.of(path);
  try {
    const method = find(methods, path);
    refuseEncoding(headers["grpc-encoding"]?.toString());
    const timeout = headers["grpc-timeout"]?.toString();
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
