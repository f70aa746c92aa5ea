/**
 * Creates a gRPC target for each address of a host name.
 *
 * grpc-js uses the address whose handshake ends first, which may always be the same partitioned
 * member. A plain address as the target would hide the name from TLS, and ignore changes in DNS.
 */
import dns from "node:dns";
import type * as grpcJs from "@grpc/grpc-js";
import type { ChannelOptions, experimental } from "@grpc/grpc-js";

const SCHEME = "quorate-address";

/**
 * Returns the targets of `endpoint` (`host:port`). A channel makes its first connection to the address
 * of its target. For later connections, it resolves the name as usual.
 */
export async function targetsOf(grpc: typeof grpcJs, endpoint: string): Promise<readonly string[]> {
  try {
    const { host = "" } = grpc.experimental.splitHostPort(endpoint) ?? {};
    const all = await dns.promises.lookup(host, { all: true });
    if (all.length < 2) return [endpoint];
    grpc.experimental.registerResolver(SCHEME, resolverClass(grpc.experimental));
    return all.map(({ address }) => `${SCHEME}://${address}/${endpoint}`);
  } catch {
    // An HTTP proxy may still be able to resolve the name.
    return [endpoint];
  }
}

function resolverClass({
  createResolver,
  splitHostPort,
  statusOrFromValue,
}: typeof experimental): Parameters<typeof experimental.registerResolver>[1] {
  return class {
    readonly #dns: experimental.Resolver;
    readonly #reportAddress: () => void;
    #firstReport: NodeJS.Immediate | undefined;

    constructor(
      { authority: host = "", path }: experimental.GrpcUri,
      listener: experimental.ResolverListener,
      options: ChannelOptions,
    ) {
      const addresses = [{ host, port: Number(splitHostPort(path)?.port) }];
      this.#reportAddress = () => listener(statusOrFromValue([{ addresses }]), {}, null, "");
      this.#dns = createResolver({ scheme: "dns", path }, listener, options);
    }

    static getDefaultAuthority({ path }: experimental.GrpcUri): string {
      return path;
    }

    updateResolution(): void {
      if (this.#firstReport === undefined) this.#firstReport = setImmediate(this.#reportAddress);
      else this.#dns.updateResolution();
    }

    destroy(): void {
      clearImmediate(this.#firstReport);
      this.#dns.destroy();
    }
  };
}
