/**
 * Observes the sockets of one gRPC channel, to detect a frozen peer. grpc-js waits for a handshake
 * without a limit, and etcd allows too few keepalive pings to save a session.
 */
import { isIP, type Socket } from "node:net";
import type { ChannelCredentials } from "@grpc/grpc-js";

/** How long a new socket waits for its first byte. */
const FIRST_BYTE_MS = 5_000;

/**
 * grpc-js gives an IP address as the name of a TLS server, which Node refuses. Without a name, Node
 * checks the certificate against the address.
 */
function omitAddressAsName(connector: object): void {
  const { connectionOptions: tls } = connector as { connectionOptions?: { servername?: string } };
  if (tls !== undefined && isIP(tls.servername ?? "") !== 0) delete tls.servername;
}

export class ChannelSockets {
  readonly #open = new Set<Socket>();

  /**
   * Hooks into the channel's `credentials`, because only they give access to its sockets. Closes each
   * new socket whose peer sends nothing. The channel then connects again.
   */
  constructor(credentials: ChannelCredentials, isReady: () => boolean) {
    // This method is experimental, so a later version of grpc-js may lack it.
    if (typeof credentials._createSecureConnector !== "function") return;
    const createConnector = credentials._createSecureConnector.bind(credentials);
    credentials._createSecureConnector = (...args) => {
      const connector = createConnector(...args);
      omitAddressAsName(connector);
      const connect = connector.connect.bind(connector);
      connector.connect = (socket) =>
        new Promise((resolve, reject) => {
          const closeIfSilent = (): void => {
            if (socket.bytesRead > 0 || isReady()) return;
            reject(new Error(`no handshake within ${FIRST_BYTE_MS} ms`));
            socket.destroy();
          };
          setTimeout(closeIfSilent, FIRST_BYTE_MS).unref();
          connect(socket).then((secured) => {
            this.#open.add(secured.socket.once("close", () => this.#open.delete(secured.socket)));
            resolve(secured);
          }, reject);
        });
      return connector;
    };
  }

  /** The bytes that the open sockets have received. Runtimes other than Node may always report 0. */
  get bytesRead(): number {
    let sum = 0;
    for (const socket of this.#open) sum += socket.bytesRead;
    return sum;
  }
}
