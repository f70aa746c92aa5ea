/**
 * `grpc.health.v1`: reports the health of the whole server under the empty service name, as etcd
 * does.
 *
 * `Watch` sends the status once. The status changes only at shutdown, which ends the stream.
 */
import { HEALTH } from "./health-messages.ts";
import { GRPC, RpcStatus } from "./status.ts";
import { stream, unary, type StreamMethod, type UnaryMethod } from "./method.ts";

const SERVING = 1;
const NOT_SERVING = 2;
const SERVICE_UNKNOWN = 3;

export function healthMethods(
  healthy: () => boolean,
): readonly (readonly [string, UnaryMethod | StreamMethod])[] {
  const status = (): number => (healthy() ? SERVING : NOT_SERVING);
  return [
    unary(HEALTH.check, ({ service }) => {
      if (service === "") return { status: status() };
      throw new RpcStatus(GRPC.notFound, "unknown service");
    }),
    stream(
      HEALTH.watch,
      (outgoing) => ({
        received: ({ service }) => {
          outgoing.send({ status: service === "" ? status() : SERVICE_UNKNOWN });
        },
        finished: () => {},
        drained: () => {},
        closed: () => {},
      }),
      "one",
    ),
  ];
}
