/** The messages of `grpc.health.v1`. */
import type { Message } from "../../wire/protobuf.ts";
import * as pb from "../../wire/protobuf.ts";

const HealthCheckRequest = pb.message({
  service: pb.string(1),
});
export type HealthCheckRequest = pb.Decoded<typeof HealthCheckRequest>;

/** `status` is 0 (unknown), 1 (serving), 2 (not serving) or 3 (service unknown). */
const HealthCheckResponse = pb.message({
  status: pb.int32(1),
});
export type HealthCheckResponse = pb.Decoded<typeof HealthCheckResponse>;

interface HealthMethod {
  readonly path: string;
  readonly request: Message<HealthCheckRequest>;
  readonly response: Message<HealthCheckResponse>;
}
const method = (name: string): HealthMethod => ({
  path: `/grpc.health.v1.Health/${name}`,
  request: HealthCheckRequest,
  response: HealthCheckResponse,
});

export const HEALTH: { readonly check: HealthMethod; readonly watch: HealthMethod } = {
  check: method("Check"),
  watch: method("Watch"),
};
