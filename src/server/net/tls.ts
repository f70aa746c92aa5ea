/**
 * Terminates TLS for all protocols on a port. As in etcd, setting a CA makes client certificates
 * mandatory.
 *
 * Invariants:
 * - I1 Pending handshakes are limited in duration and number. The fair scheduler starts each
 *   handshake after its ClientHello arrives.
 * - I2 The TLS files are checked before each handshake and reloaded if they changed. If they are
 *   invalid, the previous files stay in use and one warning is logged.
 */
import { constants, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import type { Socket } from "node:net";
import { createServer, TLSSocket, type SecureContextOptions, type Server } from "node:tls";
import { fail } from "../../base/errors.ts";
import { RoundRobin } from "../../base/round-robin.ts";
import { readTextFile } from "../../host/text.ts";
import {
  DEFERRED_COST_MS,
  type Task,
  type FairScheduler,
} from "../../store/service/fair-scheduler.ts";
import { subscriberOf } from "../http/reset-limiter.ts";
import { waitForClientHello } from "./client-hello.ts";
import { isRevoked, readRevocations, type Revocations } from "./crl.ts";
import { SocketLimit } from "./socket-limit.ts";

/** TLS options for client connections. Files are in PEM format. */
export interface TlsOptions {
  /** The server's certificate, followed by any intermediate certificates. Needs `keyFile`. */
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  /** Clients must present a certificate signed by this CA. */
  readonly trustedCaFile?: string | undefined;
  /**
   * Requires client certificates. Valid only with `trustedCaFile`. Setting `trustedCaFile` alone
   * has the same effect.
   */
  readonly clientCertAuth?: boolean | undefined;
  /** The CA's certificate revocation list, in PEM or DER. Needs `trustedCaFile`. */
  readonly clientCrlFile?: string | undefined;
}

const HANDSHAKE_TIMEOUT_MS = 10_000;
/** Maximum concurrent handshakes. */
const HANDSHAKES_MAX = 1_024;
/**
 * The protocols offered through ALPN, by preference. A client that also speaks HTTP/1 gets it, because
 * only a server with the etcd API serves HTTP/2. Whichever is negotiated, the server detects the
 * protocol from the connection's first bytes.
 */
const PROTOCOLS = ["http/1.1", "h2", "quorate"];

/**
 * Returns a `TlsGate`, or undefined if TLS is not configured. Throws CONFIG if an option or a file
 * is invalid.
 */
export function tlsGate(
  options: TlsOptions,
  scheduler: FairScheduler,
  warn: (message: string) => void,
): TlsGate | undefined {
  const { certFile, keyFile, trustedCaFile, clientCertAuth, clientCrlFile } = options;
  const flag = clientCertAuth === true ? "--client-cert-auth" : "--client-crl-file";
  const checksClients = clientCertAuth === true || clientCrlFile !== undefined;
  if (checksClients && trustedCaFile === undefined)
    throw configError(`${flag} needs --trusted-ca-file to verify client certificates`);
  if (certFile !== undefined && keyFile !== undefined)
    return new TlsGate({ certFile, keyFile, trustedCaFile, clientCrlFile }, scheduler, warn);
  if (certFile === undefined && keyFile === undefined && trustedCaFile === undefined)
    return undefined;
  throw configError("the server's own certificate needs both --cert-file and --key-file");
}

interface Files {
  readonly certFile: string;
  readonly keyFile: string;
  readonly trustedCaFile: string | undefined;
  readonly clientCrlFile: string | undefined;
}

export class TlsGate {
  readonly #files: Files;
  readonly #warn: (message: string) => void;
  readonly #server: Server;
  /** Connections that have not completed their handshake, oldest first. */
  readonly #unfinished = new SocketLimit(HANDSHAKES_MAX);
  /**
   * TCP sockets with a handshake in progress, keyed by local and remote address. The map is needed
   * because Node does not expose the TCP socket behind a TLS socket.
   */
  readonly #begun = new Map<string, Socket>();
  /** Connections whose ClientHello has arrived, waiting for their handshake. Addresses take turns. */
  readonly #ready = new RoundRobin<Socket>();
  readonly #task: Task;
  /**
   * The fingerprint of the TLS files at the last check for changes. It is recorded even if the
   * files were invalid.
   */
  #fingerprint: string;
  #revocations: Revocations | undefined;
  /** The expired certificate revocation list for which a warning has already been logged. */
  #warnedOf: Revocations | undefined;
  onSecure: (socket: TLSSocket) => void = (socket) => socket.destroy();

  constructor(files: Files, scheduler: FairScheduler, warn: (message: string) => void) {
    this.#files = files;
    this.#task = scheduler.task(() => this.#begin());
    this.#warn = warn;
    const mutual = files.trustedCaFile !== undefined;
    try {
      this.#fingerprint = fingerprintOf(files);
      this.#revocations = revocationsOf(files);
      this.#server = createServer({
        ...read(files),
        requestCert: mutual,
        rejectUnauthorized: mutual,
        ALPNProtocols: PROTOCOLS,
      });
    } catch (error) {
      throw configError(reasonOf(error), error);
    }
    this.#server.on("secureConnection", (socket) => {
      const ends = addressPairOf(socket);
      const raw = this.#begun.get(ends);
      this.#begun.delete(ends);
      if (raw !== undefined) this.#unfinished.delete(raw);
      if (this.#isRefused(socket)) return void socket.destroy();
      this.onSecure(socket);
    });
    this.#server.on("tlsClientError", (_error, socket) => socket.destroy());
  }

  /** Whether clients must present a certificate. */
  get mutual(): boolean {
    return this.#files.trustedCaFile !== undefined;
  }

  /** Runs the handshake. Calls `onSecure` on success, and destroys the socket on failure. */
  admit(socket: Socket): void {
    this.#unfinished.add(socket);
    // Node's own timeout measures inactivity, so a client could evade it by sending bytes slowly.
    const timer = setTimeout(() => {
      if (this.#unfinished.delete(socket)) socket.destroy();
    }, HANDSHAKE_TIMEOUT_MS);
    timer.unref();
    const address = subscriberOf(socket.remoteAddress ?? "");
    socket.once("close", () => {
      clearTimeout(timer);
      this.#ready.delete(address, socket);
    });
    waitForClientHello(socket, () => {
      this.#ready.add(address, socket);
      this.#begin();
    });
  }

  #begin(): void {
    if (!this.#task.begin()) return;
    const socket = this.#ready.take();
    if (socket?.destroyed === false) {
      this.#refresh();
      const ends = addressPairOf(socket);
      this.#begun.set(ends, socket);
      socket.once("close", () => {
        if (this.#begun.get(ends) === socket) this.#begun.delete(ends);
      });
      this.#server.emit("connection", socket);
    }
    this.#task.charge(DEFERRED_COST_MS.handshake);
    this.#task.end();
    if (!this.#ready.isEmpty) this.#task.wait();
  }

  /** Closes the connections that have not completed their handshake. */
  close(): void {
    for (const socket of this.#unfinished) socket.destroy();
  }

  #isRefused(socket: TLSSocket): boolean {
    const revocations = this.#revocations;
    if (revocations === undefined) return false;
    if (revocations.nextUpdateMs < Date.now() && this.#warnedOf !== revocations) {
      this.#warnedOf = revocations;
      const since = new Date(revocations.nextUpdateMs).toISOString();
      this.#warn(
        `the client revocation list has been out of date since ${since}; it still applies`,
      );
    }
    return isRevoked(socket, revocations);
  }

  #refresh(): void {
    let fingerprint = "";
    try {
      fingerprint = fingerprintOf(this.#files);
      if (fingerprint === this.#fingerprint) return;
      const revocations = revocationsOf(this.#files);
      this.#server.setSecureContext(read(this.#files));
      this.#revocations = revocations;
    } catch (error) {
      if (fingerprint !== this.#fingerprint)
        this.#warn(`certificates not renewed, still using the previous ones: ${reasonOf(error)}`);
    }
    this.#fingerprint = fingerprint;
  }
}

function addressPairOf(socket: Socket): string {
  const { remoteAddress, remotePort, localAddress, localPort } = socket;
  return `${remoteAddress}|${remotePort}|${localAddress}|${localPort}`;
}

/** Returns a string that changes whenever one of the files is modified or replaced. */
function fingerprintOf(files: Files): string {
  return paths(files)
    .map((path) => {
      const { mtimeMs, size, ino } = statSync(path);
      return `${mtimeMs} ${size} ${ino}`;
    })
    .join("|");
}

function paths({ certFile, keyFile, trustedCaFile, clientCrlFile }: Files): readonly string[] {
  return [certFile, keyFile, trustedCaFile, clientCrlFile].filter((path) => path !== undefined);
}

function revocationsOf({ clientCrlFile, trustedCaFile }: Files): Revocations | undefined {
  if (clientCrlFile === undefined || trustedCaFile === undefined) return undefined;
  return readRevocations(readFileSync(clientCrlFile), readCertificates(trustedCaFile));
}

export function readCertificates(path: string): readonly X509Certificate[] {
  const blocks = readTextFile(path).match(/-+BEGIN [\w ]*CERTIFICATE-+[^-]+-+END [\w ]+-{5}/g);
  return (blocks ?? []).map((pem) => new X509Certificate(pem));
}

function read({ certFile, keyFile, trustedCaFile, clientCrlFile }: Files): SecureContextOptions {
  // Validate the CA file. Node silently accepts a file without certificates, and then rejects every
  // client.
  if (trustedCaFile !== undefined) new X509Certificate(readTextFile(trustedCaFile));
  return {
    cert: readTextFile(certFile),
    key: readTextFile(keyFile),
    ...(trustedCaFile === undefined ? {} : { ca: readTextFile(trustedCaFile) }),
    // A resumed session has no chain to check against the list.
    ...(clientCrlFile === undefined ? {} : { secureOptions: constants.SSL_OP_NO_TICKET }),
  };
}

function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function configError(what: string, cause?: unknown): Error {
  return fail(
    "CONFIG",
    {
      object: "server TLS configuration",
      what: `cannot be used: ${what}`,
      remedy:
        "Set --cert-file and --key-file to PEM files. Add --trusted-ca-file to verify clients.",
    },
    cause,
  );
}

/** Returns the common name in the peer's verified certificate, if there is one. */
export function peerNameOf(socket: Socket): string | undefined {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return undefined;
  const { CN } = socket.getPeerCertificate().subject ?? {};
  return typeof CN === "string" && CN !== "" ? CN : undefined;
}
