/** What `connect` needs from Node. The edge bundle has `platform.edge.ts` in place of this file. */
import { AsyncLocalStorage } from "node:async_hooks";
import { constants, hostname } from "node:os";
import { resolve } from "node:path";
import { must } from "../base/assert.ts";
import { fail } from "../base/errors.ts";
import type { Network } from "../base/ports/network.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { Identity } from "../contract/layer.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import {
  etcdEndpointsIn,
  parseServerUrl,
  redactUrl,
  URL_FORMS,
  type UserCredentials,
} from "./address.ts";
import type { Backend } from "./backend.ts";
import { closeOn } from "./close-on.ts";
import type { ConnectOptions } from "./connect.ts";
import type { StoreIdentity } from "./data-directory.ts";
import type { LocalOptions } from "./embedded.ts";
import { safeLogger } from "./user-code.ts";

export interface Platform {
  /** True if timers and I/O may end with the request that started them, as in workerd. */
  readonly endsWorkWithRequest: boolean;
  /**
   * Calls `start` outside the async context of the caller. Shared, long-lived work must start so.
   * Otherwise a tracer counts all of it toward the request that needed it first.
   */
  readonly detached: <T>(start: () => T) => T;
  /** Returns the value of QUORATE_URL. */
  defaultUrl(): string | undefined;
  identity(service: string | undefined): Identity;
  /** Does no I/O. Throws CONFIG for a scheme that this platform lacks. */
  backendOf(url: string, options: ConnectOptions): Backend;
  /** Reports whether `closeOn` can listen for the signal. */
  canCatch(signal: string): boolean;
  readonly closeOn: typeof closeOn;
}

/** The most calls of one connection that are in flight over HTTP. Each needs its own socket. */
const HTTP_CALLS_MAX = 64;

export const platform: Platform = {
  endsWorkWithRequest: false,
  detached: AsyncLocalStorage.snapshot(),
  defaultUrl: () => process.env["QUORATE_URL"],
  identity: (service = programName()) => ({ service, host: hostname(), pid: process.pid }),
  backendOf,
  canCatch: (name) => name in constants.signals && name !== "SIGKILL" && name !== "SIGSTOP",
  closeOn,
};

function programName(): string {
  return (process.argv[1] ?? "node").split("/").at(-1) ?? "node";
}

function backendOf(url: string, options: ConnectOptions): Backend {
  const native = (open: Backend["open"]): Backend => ({
    label: redactUrl(url),
    foreign: false,
    open,
  });
  switch (/^(memory:|file:|[a-z]+:\/\/)/.exec(url)?.[1]) {
    case "memory:":
      if (url !== "memory:") throw noParametersError("memory:");
      return native(async () =>
        (await import("./embedded.ts")).openMemory(localOptions("memory:", options)),
      );
    case "file:": {
      if (/\?\w+=/.test(url)) throw noParametersError(url.replace(/\?\w+=.*/s, ""));
      // A lazy connection opens its backend again, and must then find the same store.
      let identity: StoreIdentity | undefined;
      return native(async (signal) => {
        const files = await import("./data-directory.ts");
        identity ??= new files.StoreIdentity(filePath(url));
        return files.openFile(identity, localOptions(url, options), signal);
      });
    }
    case "quorate://":
    case "quorates://":
      return native((signal) => openOverWire(url, options, signal));
    case "http://":
    case "https://":
      return {
        mayHaveSql: true,
        ...native(async (signal) =>
          (await import("./http-backend.ts")).openOverHttp(url, options, HTTP_CALLS_MAX, signal),
        ),
      };
    case "etcd://":
      return {
        label: redactUrl(url),
        foreign: true,
        open: async (...args) => {
          const { etcd } = await import("./etcd.ts");
          const endpoints = etcdEndpointsIn(url);
          if (options.tls === undefined) return await etcd({ endpoints }).open(...args);
          const { loadTlsOptions } = await import("../host/tls-network.ts");
          const { ca, cert, key } = await loadTlsOptions(options.tls, "");
          return await etcd({ endpoints, tls: { ca, cert, key } }).open(...args);
        },
      };
    case "postgres://":
    case "postgresql://":
      return {
        label: redactUrl(url),
        foreign: true,
        open: async (...args) => (await import("./postgres.ts")).postgres({ url }).open(...args),
        joinEarly: (lazy) => {
          const join = import("./postgres.ts").then(({ postgres }) =>
            postgres({ url }).joinEarly?.(lazy),
          );
          return async (...args) => await must(await join, "PostgreSQL has SQL")(...args);
        },
      };
    case "redis://":
    case "rediss://":
      return {
        label: redactUrl(url),
        foreign: true,
        open: async (...args) =>
          (await import("./redis/backend.ts")).redisBackend({ url }, options).open(...args),
      };
    default:
      throw fail("CONFIG", {
        object: `url ${redactUrl(url)}`,
        what: "has an unknown scheme",
        remedy: `Use ${URL_FORMS}.`,
      });
  }
}

function noParametersError(start: string): Error {
  const remedy = `Give only ${start}`;
  return fail("CONFIG", { object: `url ${start}`, what: "takes no parameters", remedy });
}

/** Returns the data directory of a `file:` URL. */
export function filePath(url: string): string {
  const path = url.slice("file:".length).replace(/^\/\//, "");
  return resolve(path === "" ? ".quorate" : path);
}

/** Returns the options for opening a `memory:` or `file:` backend. */
function localOptions(label: string, options: ConnectOptions): LocalOptions {
  return {
    label,
    program: options.service ?? programName(),
    strict: options.strict === true,
    logger: safeLogger(options.logger),
  };
}

async function openOverWire(
  url: string,
  options: ConnectOptions,
  signal: AbortSignal | undefined,
): Promise<Keyspace> {
  const [{ openRemote, REMOTE_GUARANTEE }, network] = await Promise.all([
    import("../backends/remote/remote.ts"),
    networkOf(url, options),
  ]);
  const { addresses, credentials } = parseServerUrl(url);
  return await openRemote(
    {
      addresses,
      network,
      clock: hostClock,
      entropy: hostEntropy,
      label: redactUrl(url),
      credentials: (options.credentials as UserCredentials | undefined) ?? credentials,
      guarantee: REMOTE_GUARANTEE,
      program: options.service ?? programName(),
    },
    signal,
  );
}

/**
 * Returns a TLS network if the scheme is `quorates:` or `tls` is set. Otherwise returns a plain TCP
 * network.
 */
export async function networkOf(
  url: string,
  { tls }: Pick<ConnectOptions, "tls">,
): Promise<Network> {
  if (tls === undefined && !url.startsWith("quorates:"))
    return (await import("../host/network.ts")).hostNetwork;
  return (await import("../host/tls-network.ts")).tlsNetwork(tls ?? {});
}
