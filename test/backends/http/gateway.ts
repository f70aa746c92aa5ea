/** Serves HTTP on a free port, for tests of `connect("http://…")`. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import type { OnCommitment } from "../../../src/contract/layer.ts";
import { type HandlerOptions, protocolHandler } from "../../../src/protocol/handler.ts";

export interface Listening {
  readonly port: number;
  /** Returns the URL with `userInfo`, such as a token, in front of the host. */
  url(userInfo?: string): string;
  /** Cuts every connection, and goes on listening. */
  cut(): void;
  close(): Promise<void>;
}

export async function listen(listener: RequestListener, port = 0): Promise<Listening> {
  const server = createServer(listener);
  // A client that reuses a connection just as the server closes it gets an indefinite error.
  server.keepAliveTimeout = 60_000;
  await once(server.listen(port, "127.0.0.1"), "listening");
  const bound = (server.address() as AddressInfo).port;
  return {
    port: bound,
    url: (userInfo) => `http://${userInfo === undefined ? "" : `${userInfo}@`}127.0.0.1:${bound}`,
    cut: () => server.closeAllConnections(),
    close: async () => {
      server.close().closeAllConnections();
      await once(server, "close");
    },
  };
}

/** Authorizes services. The token `write.a` may write in the namespace `a`, and `read.a` may read it. */
export const byToken: HandlerOptions["authorize"] = ({ headers }) => {
  const [, access, namespace] =
    /^Bearer (read|write)\.(\w+)$/.exec(headers.get("authorization") ?? "") ?? [];
  if (namespace === undefined) return undefined;
  return { access: access === "write" ? "write" : "read", namespace, keyspace: true };
};

/** Returns a listener that serves the protocol over `on`. */
export function handling(on: OnCommitment, options: Partial<HandlerOptions> = {}): RequestListener {
  const { node } = protocolHandler(on, { authorize: byToken, ...options });
  return (request, response) => void node(request, response);
}
