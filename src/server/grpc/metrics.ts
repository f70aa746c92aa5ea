/**
 * Counts started and completed calls as go-grpc-prometheus does, for etcd's dashboards and alerts.
 * Unknown methods are not counted, so a client cannot create arbitrary labels.
 */
import { Counter, type Registry } from "@prometheus-io/client";
import type { Methods, StreamMethod, UnaryMethod } from "./method.ts";

/** Status names, indexed by code. */
const CODES = [
  "OK",
  "Canceled",
  "Unknown",
  "InvalidArgument",
  "DeadlineExceeded",
  "NotFound",
  "AlreadyExists",
  "PermissionDenied",
  "ResourceExhausted",
  "FailedPrecondition",
  "Aborted",
  "OutOfRange",
  "Unimplemented",
  "Internal",
  "Unavailable",
  "DataLoss",
  "Unauthenticated",
] as const;

/** Counts the calls of one method. */
export interface CallCounter {
  begun(): void;
  ended(code: number): void;
}

/** Counts in plain numbers, because the library would hash the labels on every call. */
class MethodCounter implements CallCounter {
  readonly labels: Readonly<Record<string, string>>;
  readonly handled = new Map<number, number>();
  started = 0;

  constructor(path: string, kind: string) {
    const [, service = "", method = ""] = path.split("/");
    this.labels = { grpc_method: method, grpc_service: service, grpc_type: kind };
  }
  begun(): void {
    this.started++;
  }
  ended(code: number): void {
    this.handled.set(code, (this.handled.get(code) ?? 0) + 1);
  }
}

function typeOf(method: UnaryMethod | StreamMethod): string {
  if (method.kind === "unary") return "unary";
  return method.takes === "one" ? "server_stream" : "bidi_stream";
}

export class RpcMetrics {
  readonly #methods: ReadonlyMap<string, MethodCounter>;

  constructor(methods: Methods, registry: Registry) {
    const counters = new Map(
      [...methods].map(([path, method]) => [path, new MethodCounter(path, typeOf(method))]),
    );
    this.#methods = counters;
    const labelNames = ["grpc_method", "grpc_service", "grpc_type"];
    const started: Counter<string> = new Counter({
      name: "grpc_server_started_total",
      help: "Total number of RPCs started on the server.",
      labelNames,
      registers: [registry],
      collect: () => {
        started.reset();
        for (const each of counters.values()) started.inc(each.labels, each.started);
      },
    });
    const handled: Counter<string> = new Counter({
      name: "grpc_server_handled_total",
      help: "Total number of RPCs completed on the server.",
      labelNames: ["grpc_code", ...labelNames],
      registers: [registry],
      collect: () => {
        handled.reset();
        for (const each of counters.values())
          for (const [code, count] of each.handled)
            handled.inc({ grpc_code: CODES[code] ?? code, ...each.labels }, count);
      },
    });
  }

  of(path: string): CallCounter | undefined {
    return this.#methods.get(path);
  }
}
