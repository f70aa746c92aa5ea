/**
 * Dials and accepts the sockets between members.
 *
 * Invariants:
 * - I1 A peer can change any data. On a non-loopback address, peers must therefore present a
 *   certificate from the trusted CA. `insecureBind` disables this requirement.
 * - I2 A peer listener serves only the peer protocol.
 * - I3 A client's certificate never passes as that of a peer.
 */
import type { X509Certificate } from "node:crypto";
import type { Server, Socket } from "node:net";
import { fail } from "../../base/errors.ts";
import { hostNetwork, streamOf } from "../../host/network.ts";
import { tlsNetwork } from "../../host/tls-network.ts";
import { isLoopback, type StreamHandler } from "../../base/ports/network.ts";
import type { PeerLinks } from "../../store/service/peers/peer-links.ts";
import type { DialPeer } from "../../store/service/peers/peer-dial.ts";
import type { FairScheduler } from "../../store/service/fair-scheduler.ts";
import { bindAll, type Address } from "../net/addresses.ts";
import { detectProtocol } from "../net/detect-protocol.ts";
import {
  peerNameOf,
  readCertificates,
  tlsGate,
  type TlsGate,
  type TlsOptions,
} from "../net/tls.ts";

/**
 * TLS options for peer connections, with the same meaning as etcd's flags. Files are in PEM format.
 */
export interface PeerTlsOptions {
  readonly peerCertFile?: string | undefined;
  readonly peerKeyFile?: string | undefined;
  /** Peers must present a certificate signed by this CA. */
  readonly peerTrustedCaFile?: string | undefined;
  readonly peerCrlFile?: string | undefined;
  /** The common name that a peer's certificate must have. Required if clients have the same CA. */
  readonly peerCertAllowedCn?: string | undefined;
}

/**
 * Returns a function that dials peers: `http:` and `quorate:` in plaintext, `https:` and
 * `quorates:` over TLS.
 */
export function peerDialler(tls: PeerTlsOptions): DialPeer {
  const { peerCertFile: cert, peerKeyFile: key, peerTrustedCaFile: ca } = tls;
  const secure = tlsNetwork({ cert, key, ca });
  return (url, attach, signal) => {
    const { host, port, isSecure } = parsePeerUrl(url);
    const network = isSecure ? secure : hostNetwork;
    return network.dial({ kind: "tcp", host, port }, attach, signal);
  };
}

/** Parses a URL such as `https://HOST:PORT`. Throws CONFIG if the URL is invalid. */
export function parsePeerUrl(url: string): Address & { readonly isSecure: boolean } {
  const found = /^(https?|quorates?):\/\/(\[[^\]]+\]|[^:/]+):(\d{1,5})\/?$/.exec(url);
  const [, scheme = "", host = "", port] = found ?? [];
  if (found !== null && Number(port) <= 65_535)
    return {
      host: host.replace(/^\[(.*)\]$/, "$1"),
      port: Number(port),
      isSecure: scheme.endsWith("s"),
    };
  throw fail("CONFIG", {
    object: `peer url ${url}`,
    what: "is not HTTP://HOST:PORT",
    remedy: "Use a URL such as http://10.0.0.1:2380, or https:// for TLS.",
  });
}

/** Listens for connections from other members. */
export class PeerListener {
  readonly #listeners: readonly Server[];
  readonly #tlsGate: TlsGate | undefined;
  readonly #allowedName: string | undefined;
  readonly #sockets = new Set<Socket>();
  /** The bound addresses, as `HOST:PORT`. */
  readonly authorities: readonly string[];
  #links: PeerLinks | undefined;

  /**
   * Listens on `addresses`. Throws ADDRESS_IN_USE if a port is taken. Throws CONFIG if the TLS
   * options are invalid, or if an address is unprotected or cannot be bound.
   */
  static async open(
    addresses: readonly Address[],
    tls: PeerTlsOptions & Pick<TlsOptions, "trustedCaFile">,
    options: {
      readonly insecureBind: boolean;
      readonly scheduler: FairScheduler;
      readonly warn: (message: string) => void;
    },
  ): Promise<PeerListener> {
    const gate = tlsGate(
      {
        certFile: tls.peerCertFile,
        keyFile: tls.peerKeyFile,
        trustedCaFile: tls.peerTrustedCaFile,
        clientCrlFile: tls.peerCrlFile,
      },
      options.scheduler,
      options.warn,
    );
    if (tls.peerCertAllowedCn === undefined)
      requireSeparateAuthorities(tls.trustedCaFile, tls.peerTrustedCaFile);
    const isMutual = gate !== undefined && tls.peerTrustedCaFile !== undefined;
    for (const { host, port } of addresses)
      if (!isLoopback(host) && !isMutual && !options.insecureBind)
        throw exposedAddressError(host, port);
    const bound = await bindAll(addresses);
    const listeners = bound.map(({ listener }) => listener);
    const authorities = bound.map(({ authority }) => authority);
    return new PeerListener(listeners, authorities, gate, tls.peerCertAllowedCn);
  }

  private constructor(
    listeners: readonly Server[],
    authorities: readonly string[],
    gate: TlsGate | undefined,
    allowedName: string | undefined,
  ) {
    this.#listeners = listeners;
    this.authorities = authorities;
    this.#tlsGate = gate;
    this.#allowedName = allowedName;
    if (gate !== undefined) gate.onSecure = (socket): void => this.#accept(socket);
    for (const listener of listeners)
      listener.on("connection", (socket) => {
        if (gate === undefined) this.#accept(socket);
        else gate.admit(socket);
      });
  }

  /**
   * Passes new connections to `links`. Until this is called, the listener closes every connection.
   */
  serve(links: PeerLinks): void {
    this.#links = links;
  }

  async close(): Promise<void> {
    this.#tlsGate?.close();
    for (const socket of this.#sockets) socket.destroy();
    await Promise.all(
      this.#listeners.map(
        (listener) => new Promise<void>((resolve) => listener.close(() => resolve())),
      ),
    );
  }

  #accept(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on("close", () => this.#sockets.delete(socket));
    socket.on("error", () => socket.destroy());
    const links = this.#links;
    const isNamed = this.#allowedName === undefined || peerNameOf(socket) === this.#allowedName;
    if (links === undefined || !isNamed) return void socket.destroy();
    detectProtocol(socket, (protocol, first) => {
      if (protocol === "peer") acceptPeer(socket, first, links);
      else socket.destroy();
    });
  }
}

/** Passes a socket to `links`. `first` holds the bytes already read from it. */
function acceptPeer(socket: Socket, first: Uint8Array, links: PeerLinks): void {
  let handler: StreamHandler | undefined;
  streamOf(socket, `${socket.remoteAddress ?? "?"}:${socket.remotePort ?? 0}`, (stream) => {
    handler = links.accept(stream);
    return handler;
  });
  handler?.received(first);
}

/** Throws CONFIG if the files share a CA, or if a CA in one has signed a CA in the other. */
function requireSeparateAuthorities(clients: string | undefined, peers: string | undefined): void {
  if (clients === undefined || peers === undefined) return;
  const areRelated = (a: X509Certificate, b: X509Certificate): boolean =>
    a.publicKey.equals(b.publicKey) || a.verify(b.publicKey) || b.verify(a.publicKey);
  const ofPeers = readCertificates(peers);
  if (!readCertificates(clients).some((a) => ofPeers.some((b) => areRelated(a, b)))) return;
  throw fail("CONFIG", {
    object: "--peer-trusted-ca-file",
    what: "shares a CA with --trusted-ca-file, so every client could act as a member",
    remedy:
      "Use a separate CA for the members, or set --peer-cert-allowed-cn to a name that only their certificates have.",
  });
}

function exposedAddressError(host: string, port: number): Error {
  return fail("CONFIG", {
    object: `peer address ${host}:${port}`,
    what: "is reachable from other machines, but peers would not be authenticated",
    remedy:
      "Set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, listen on 127.0.0.1, or pass --insecure-bind if the network is trusted.",
  });
}
