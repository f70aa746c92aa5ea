/**
 * The network port over TLS. The server must present a certificate for the dialled name, signed by
 * `ca` or by an authority that the system trusts. Verification cannot be disabled.
 *
 * Certificate files are read on every dial, so a renewed certificate takes effect with the next
 * connection.
 */
import { readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { checkServerIdentity, connect, type TLSSocket } from "node:tls";
import { fail, QuorateError } from "../base/errors.ts";
import {
  addressText,
  type Address,
  type ByteStream,
  type Network,
  type StreamHandler,
} from "../base/ports/network.ts";
import { openInRotation } from "./address-rotation.ts";
import { awaitStream } from "./network.ts";
import { decodeText } from "./text.ts";

const PEM = "-----BEGIN ";

/**
 * TLS options for a connection. Each certificate or key is either PEM text or the path of a PEM
 * file.
 */
export interface TlsConnectOptions {
  /**
   * The authorities trusted to sign the server's certificate. Defaults to those that the system
   * trusts.
   */
  readonly ca?: string | undefined;
  /** The client certificate, for servers that require one. `key` must also be set. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** The name that the server's certificate must match. Defaults to the host in the URL. */
  readonly serverName?: string | undefined;
}

/**
 * Returns a network that dials over TLS. Dialling rejects with CONFIG if a file is unusable, or
 * with UNAVAILABLE if the server fails verification.
 */
export function tlsNetwork(options: TlsConnectOptions): Network {
  return {
    dial: async (address, attach, signal) => {
      const peer = addressText(address);
      const socket = await openSocket(address, options);
      const attachWithTlsErrors = (stream: ByteStream): StreamHandler => {
        const handler = attach(stream);
        // In TLS 1.3, the server rejects a client certificate only after the client has finished
        // its handshake.
        const closed = (reason: Error | undefined): void =>
          handler.closed(translateTlsError(peer, reason));
        // Delegate each method, because spreading a class instance would drop its methods.
        return {
          received: (bytes) => handler.received(bytes),
          drained: () => handler.drained(),
          closed,
        };
      };
      return await awaitStream(socket, "secureConnect", peer, attachWithTlsErrors, signal).catch(
        (error: unknown) => {
          throw (
            translateTlsError(peer, error instanceof Error ? (error.cause ?? error) : error) ??
            error
          );
        },
      );
    },
  };
}

async function openSocket(address: Address, options: TlsConnectOptions): Promise<TLSSocket> {
  if (address.kind !== "tcp") throw tlsConfigError(new Error("it needs HOST:PORT"));
  const { host, port } = address;
  const loaded = await loadTlsOptions(options, host);
  try {
    return openInRotation(address, (lookup) =>
      connect({ host, port, lookup, ALPNProtocols: ["quorate"], ...loaded }),
    );
  } catch (error) {
    throw tlsConfigError(error);
  }
}

/** Returns the options of `tls.connect` for `host`. Throws CONFIG if a file is unusable. */
export async function loadTlsOptions(
  options: TlsConnectOptions,
  host: string,
): Promise<Readonly<Record<string, string>>> {
  const name = options.serverName ?? host;
  // Node would ignore either in silence.
  if ((options.cert === undefined) !== (options.key === undefined))
    throw tlsConfigError(new Error("it has only one of cert and key"));
  if (name !== host && isIP(name) !== 0)
    throw tlsConfigError(new Error("serverName is an address"), "Give a host name.");
  const [ca, cert, key] = await Promise.all(
    [options.ca, options.cert, options.key].map(loadPem),
  ).catch((error: unknown) => Promise.reject(tlsConfigError(error)));
  return {
    // An IP address cannot be sent as the SNI name. The certificate is still verified.
    ...(isIP(name) === 0 ? { servername: name } : {}),
    ...(ca === undefined ? {} : { ca }),
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
  };
}

/** Returns a `checkServerIdentity` that also accepts a certificate for one of `names`. */
export function acceptingNames(names: readonly string[]): typeof checkServerIdentity {
  return (host, certificate) =>
    names.some((name) => checkServerIdentity(name, certificate) === undefined)
      ? undefined
      : checkServerIdentity(host, certificate);
}

async function loadPem(given: string | undefined): Promise<string | undefined> {
  // Text that is taken for a path would appear in the error, and it may be a private key.
  if (given === undefined || given.includes(PEM)) return given;
  const text = decodeText(await readFile(given), `file ${given}`);
  // Check the format here, because Node silently accepts any text as a list of CA certificates.
  if (!text.includes(PEM)) throw new Error(`${given} is not PEM`);
  return text;
}

/** Converts a TLS error to a `QuorateError`. Returns other errors unchanged. */
function translateTlsError<E>(peer: string, error: E): E | QuorateError {
  if (!(error instanceof Error) || !("code" in error) || "syscall" in error) return error;
  const code = String(error.code);
  if (!/^[A-Z_0-9]+$/.test(code) || QuorateError.is(error)) return error;
  const [what, remedy] = !/^ERR_SSL_|^ECONNRESET$/.test(code)
    ? [
        "presented a certificate that is not accepted",
        "Set tls.ca to the certificate's authority, and connect to a name that the certificate lists.",
      ]
    : /alert/i.test(error.message)
      ? [
          "refused the handshake",
          "The server may require a client certificate. Check tls.cert and tls.key.",
        ]
      : ["does not speak TLS on that port", "Use quorate:// for a server without TLS."];
  const about = { object: `server ${peer}`, what: `${what}: ${error.message}`, remedy };
  return fail("UNAVAILABLE", { ...about, outcome: "definite" }, error);
}

function tlsConfigError(
  cause: unknown,
  remedy = "Set ca, cert and key to PEM text or the path of a PEM file.",
): Error {
  const what = cause instanceof Error ? cause.message : String(cause);
  return fail("CONFIG", { object: "option tls", what: `cannot be used: ${what}`, remedy }, cause);
}
