/** Parses, checks and binds the server's listen addresses. */
import { createServer, type Server } from "node:net";
import { fail, type QuorateError } from "../../base/errors.ts";
import { isLoopback } from "../../base/ports/network.ts";

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A listener and its bound address. */
export interface Bound {
  readonly listener: Server;
  /** `HOST:PORT`, formatted for use in a URL. */
  readonly authority: string;
}

/** Parses `HOST:PORT`. Throws CONFIG if the address is malformed. */
export function parseListen(listen: string): Address {
  const cut = listen.lastIndexOf(":");
  const host = listen.slice(0, cut).replace(/^\[(.*)\]$/, "$1");
  const port = Number(listen.slice(cut + 1));
  if (cut > 0 && Number.isInteger(port) && port >= 0 && port <= 65_535) return { host, port };
  throw fail("CONFIG", {
    object: `listen ${listen}`,
    what: "is not HOST:PORT",
    remedy: "Use an address such as 127.0.0.1:2379 or [::1]:2379.",
  });
}

/** The TLS policy of the listen addresses. */
export interface TlsPolicy {
  /** Whether clients must present a certificate. */
  readonly mutual: boolean;
}

/**
 * Returns the first address that needs user authentication, if any. A non-loopback address needs it
 * unless client certificates are required or the network is `trusted`. Throws CONFIG if such an
 * address has no TLS.
 */
export function addressNeedingAuth(
  addresses: readonly Address[],
  tls: TlsPolicy | undefined,
  trusted: boolean,
): Address | undefined {
  const reachable = addresses.find(({ host }) => !isLoopback(host));
  if (reachable === undefined || trusted) return undefined;
  if (tls !== undefined) return tls.mutual ? undefined : reachable;
  throw fail("CONFIG", {
    object: `listen ${reachable.host}:${reachable.port}`,
    what: "is an address that other machines can reach, but has no encryption or authentication",
    remedy:
      "Set --cert-file and --key-file, listen on 127.0.0.1, or pass --insecure-bind if the network is trusted.",
  });
}

/** Returns the error for an address that has TLS but does not authenticate clients. */
export function authRequiredError({ host, port }: Address): QuorateError {
  return fail("CONFIG", {
    object: `listen ${host}:${port}`,
    what: "is an address that other machines can reach, but clients are not authenticated: users are not enabled, and client certificates are not required",
    remedy:
      "Start the server on 127.0.0.1 and run quorate auth enable, require client certificates with --trusted-ca-file, or pass --insecure-bind if the network is trusted.",
  });
}

/**
 * Binds all addresses or none. Throws ADDRESS_IN_USE if a port is taken, and CONFIG if binding
 * fails for another reason.
 */
export async function bindAll(addresses: readonly Address[]): Promise<readonly Bound[]> {
  const bound: Bound[] = [];
  try {
    for (const { host, port } of addresses) {
      const listener = await bind(host, port);
      const got = listener.address();
      const taken = typeof got === "object" && got !== null ? got.port : port;
      bound.push({ listener, authority: `${hostText(host)}:${taken}` });
    }
    return bound;
  } catch (error) {
    for (const { listener } of bound) listener.close();
    throw error;
  }
}

function bind(host: string, port: number): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer({ noDelay: true });
    server.once("error", (error: NodeJS.ErrnoException) => {
      if (error.code !== "EADDRINUSE") return reject(notBindable(host, port, error));
      void describePortOwner(host, port).then((holder) =>
        reject(
          fail("ADDRESS_IN_USE", {
            object: `listen ${host}:${port}`,
            what: "is taken by another process",
            holder,
            remedy: "Stop that process, or set --listen to another port.",
          }),
        ),
      );
    });
    // Workers of node:cluster must not share the port, because they do not share the data.
    server.listen({ host, port, exclusive: true }, () => resolve(server));
  });
}

function notBindable(host: string, port: number, error: NodeJS.ErrnoException): Error {
  const what = `cannot be bound: ${error.message}`;
  return fail(
    "CONFIG",
    { object: `listen ${host}:${port}`, what, remedy: "Use an address of this machine." },
    error,
  );
}

/** Describes the process that is using the port, by requesting its `/version` page. */
async function describePortOwner(host: string, port: number): Promise<string> {
  try {
    const response = await fetch(`http://${hostText(host)}:${port}/version`, {
      // The time includes loading `fetch`, which can take a second on a busy machine.
      signal: AbortSignal.timeout(3_000),
    });
    return `a server that answers ${(await response.text()).slice(0, 120).trim()}`;
  } catch {
    return "an unknown process";
  }
}

function hostText(host: string): string {
  return host.includes(":") ? `[${host}]` : host;
}
