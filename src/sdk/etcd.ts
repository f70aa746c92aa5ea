/**
 * The entry point `quorate/etcd`, which uses an etcd cluster as the backend. The driver
 * `@grpc/grpc-js` is an optional peer dependency and is loaded when connecting.
 */
import { fail } from "../base/errors.ts";
import { requireKnownOptions } from "../contract/call-options.ts";
import { hostClock, idleClock } from "../host/clock.ts";
import { hostSha256 } from "../host/digest.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { EtcdTls } from "../host/grpc-client.ts";
import { fingerprint } from "../mechanisms/kit/values/fingerprint.ts";
import { describeInvalidAddress, redactUrl } from "./address.ts";
import type { Backend } from "./backend.ts";
import { requireOptions } from "./options.ts";

export type { Backend } from "./backend.ts";
export type { EtcdTls } from "../host/grpc-client.ts";

export interface EtcdOptions {
  /**
   * The `host:port` of each member. The first member that replies is used. Default: 127.0.0.1:2379.
   */
  readonly endpoints?: readonly string[] | undefined;
  /** Connects over TLS. */
  readonly tls?: EtcdTls | undefined;
}

/**
 * Returns an etcd backend for `connect`. State is stored under documented keys, so `etcdctl` can
 * read it.
 *
 * Guarantee: operations are linearizable, writes are stored on a majority, and fencing tokens are
 * monotonic. Deadlines, such as those of `lock.lease`, are measured by the clients' clocks and
 * fired by a connected client.
 *
 * etcd must run with `--auto-compaction-retention`. Otherwise its history fills it.
 */
export function etcd(options: EtcdOptions = {}): Backend {
  requireKnownOptions("backend etcd", options, { endpoints: true, tls: true });
  const { tls = {} } = options;
  requireOptions({ tls });
  requireKnownOptions("option tls", tls, { ca: true, cert: true, key: true });
  if ((tls.cert === undefined) !== (tls.key === undefined)) {
    const what = "has only one of cert and key";
    throw fail("CONFIG", { object: "option tls", what, remedy: "Give both." });
  }
  const endpoints = options.endpoints ?? ["127.0.0.1:2379"];
  const label = redactUrl(`etcd://${endpoints.join(",")}`);
  for (const each of endpoints) checkEndpoint(label, each);
  return {
    label,
    id: fingerprint([endpoints, JSON.stringify(options.tls) ?? ""], hostSha256),
    foreign: true,
    open: async (signal, logger) => {
      const [{ grpcClient }, { checkFormat, openEtcd }, { warnIfNeverCompacted }] =
        await Promise.all([
          import("../host/grpc-client.ts"),
          import("../backends/etcd/etcd.ts"),
          import("../backends/etcd/compaction-check.ts"),
        ]);
      const client = await grpcClient(endpoints, options.tls);
      const opened = await openEtcd(
        { client, clock: hostClock, entropy: hostEntropy, label },
        signal,
      );
      await checkFormat(opened, signal);
      if (logger !== undefined)
        void warnIfNeverCompacted(opened, idleClock, (line) => logger.warn(line));
      return opened;
    },
  };
}

function checkEndpoint(label: string, endpoint: string): void {
  if (/^(\[[^\]]+\]|[^:[\]/\s@?#]+):\d{1,5}$/.test(endpoint)) return;
  throw fail("CONFIG", {
    object: `backend ${label}`,
    what: describeInvalidAddress(endpoint, label),
    remedy: "Give an endpoint such as 127.0.0.1:2379, without a scheme, user or password.",
  });
}
