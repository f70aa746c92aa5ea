/**
 * A plaintext port for the probes of an orchestrator, which cannot present a client certificate.
 *
 * Invariants:
 * - I1 It serves only `/livez` and `/readyz`, and its replies contain only the verdict.
 * - I2 `/livez` passes from the start, so a server that loads its data is not restarted.
 * - I3 Connections are limited in number and duration.
 * - I4 Only the start of one request is read. Node's parser would keep every pipelined request.
 */
import { STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { must } from "../../base/assert.ts";
import { closeGracefully } from "../../host/graceful-close.ts";
import { bindAll, parseListen } from "../net/addresses.ts";
import { SocketLimit } from "../net/socket-limit.ts";

const CONNECTIONS_MAX = 64;
const CONNECTION_MS = 10_000;
const LINE_BYTES_MAX = 64;

/** Listens on `HOST:PORT` until the result is disposed. Throws CONFIG or ADDRESS_IN_USE. */
export async function serveProbes(
  listen: string,
  isReady: () => Promise<boolean>,
): Promise<Disposable> {
  const statusOf = async (path: string | undefined): Promise<number> => {
    if (path === "/readyz") return (await isReady()) ? 200 : 503;
    return path === "/livez" ? 200 : 404;
  };
  const respond = async (socket: Socket, line: string): Promise<void> => {
    const [method, path] = line.split(" ");
    const status = await statusOf(path);
    if (!socket.writable) return;
    const body = status === 200 ? "ok\n" : "not ok\n";
    const head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n`;
    socket.write(method === "HEAD" ? head : head + body);
    closeGracefully(socket.resume());
  };
  const { listener } = must((await bindAll([parseListen(listen)]))[0], "one address");
  const sockets = new SocketLimit(CONNECTIONS_MAX);
  listener.on("connection", (socket) => {
    sockets.add(socket);
    const timer = setTimeout(() => socket.destroy(), CONNECTION_MS);
    socket.once("close", () => clearTimeout(timer));
    let line = "";
    socket.on("data", function read(chunk: Buffer) {
      line += chunk.toString("latin1", 0, LINE_BYTES_MAX);
      if (line.includes("\n") || line.length >= LINE_BYTES_MAX)
        void respond(socket.off("data", read).pause(), line);
    });
  });
  return {
    [Symbol.dispose]() {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
