/**
 * Serves HTTP/1 on accepted sockets, with `node:http`.
 *
 * Invariants:
 * - I1 An idle connection is closed after a timeout.
 * - I2 A connection that began as a stranger is read in the fair scheduler's slices, and only while
 *   few of its requests are open.
 * - I3 A stranger is told to reconnect before its time ends, so that it loses no request.
 * - I4 Node answers no request by itself, because such a request would not count as open.
 */
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from "node:http";
import type { Duplex } from "node:stream";
import type { FairScheduler } from "../../store/service/fair-scheduler.ts";
import { type ClientConnection, OPEN_REQUEST_BYTES } from "../net/clients.ts";
import { SlicedSocket, STRANGER_SLICE_BYTES } from "./sliced-socket.ts";

const HEAD_BYTES_MAX: number = 16 << 10;
const USER_SLICE_BYTES: number = 16 << 10;
/** Reading pauses while this many pipelined requests are open. */
const OPEN_MAX = { stranger: 2, user: 64 };
const STRANGER_KEEP_ALIVE_MS = 5_000;
/** No handler buffers more of one body. */
const BODY_BYTES_MAX: number = 5 << 20;

type Serve = (request: IncomingMessage, response: ServerResponse, client: ClientConnection) => void;

export class Http1Server {
  readonly #server: Server;
  readonly #scheduler: FairScheduler;
  readonly #idleMs: number;
  readonly #serve: Serve;
  readonly #onRequest = new WeakMap<Duplex, RequestListener>();

  /** `idleMs` is the timeout for the headers of the next request, including idle time. */
  constructor(scheduler: FairScheduler, idleMs: number, serve: Serve) {
    this.#scheduler = scheduler;
    this.#idleMs = idleMs;
    this.#serve = serve;
    const options = {
      maxHeaderSize: HEAD_BYTES_MAX,
      keepAliveTimeout: idleMs,
      requireHostHeader: false,
    };
    const onRequest: RequestListener = (request, response) =>
      this.#onRequest.get(request.socket)?.(request, response);
    this.#server = createServer(options, onRequest).on("checkExpectation", onRequest);
    // Deno destroys each connection after one response, unless its server seems to listen.
    Object.defineProperty(this.#server, "listening", { value: true });
  }

  /** Takes over the client's socket. `first` holds the bytes already read from it. */
  accept(client: ClientConnection, first: Buffer): void {
    const { socket } = client;
    const open = new Set<ServerResponse>();
    const task = this.#scheduler.task(() => work(), client);
    let isWorking = false;
    const feed = (): boolean =>
      client.isStranger
        ? open.size < OPEN_MAX.stranger && sliced?.feed(STRANGER_SLICE_BYTES) === true
        : open.size < OPEN_MAX.user && sliced?.feed(USER_SLICE_BYTES) === true;
    const work = (): void => {
      if (sliced === undefined || isWorking || !task.begin()) return;
      isWorking = true;
      while (feed()) if (task.isOver("large")) break;
      isWorking = false;
      task.end();
    };
    const sliced = client.isStranger ? new SlicedSocket(socket, first, work) : undefined;
    const idle = setTimeout(() => open.size > 0 || socket.destroy(), this.#idleMs);
    let answeredBytes = 0;
    this.#onRequest.set(sliced ?? socket, (request, response) => {
      open.add(response);
      response.once("close", () => {
        open.delete(response);
        answeredBytes = socket.bytesRead;
        if (socket.destroyed) return;
        idle.refresh();
        if (open.size > 0) work();
      });
      if (client.isStranger && performance.now() - client.sinceMs > STRANGER_KEEP_ALIVE_MS)
        response.setHeader("Connection", "close");
      const status = refusalOf(request);
      if (status === undefined) this.#serve(request, response, client);
      else response.writeHead(status, { Connection: "close" }).end();
    });
    client.heldBytes = () => {
      const inputMax = HEAD_BYTES_MAX + open.size * BODY_BYTES_MAX;
      let bytes = Math.min(socket.bytesRead - answeredBytes, inputMax) + (sliced?.heldBytes ?? 0);
      for (const response of open) bytes += OPEN_REQUEST_BYTES + response.writableLength;
      return bytes;
    };
    socket.once("close", () => {
      clearTimeout(idle);
      task.leave();
      // Node closes only the current response, and not those of pipelined requests behind it.
      setImmediate(() => open.forEach((each) => each.destroy().emit("close")));
    });
    if (sliced !== undefined) return void this.#server.emit("connection", sliced);
    socket.pause();
    socket.unshift(first);
    this.#server.emit("connection", socket);
    socket.resume();
  }
}

/** Returns the status for a request that lacks a host, or has an unknown expectation. */
function refusalOf({
  httpVersion,
  headers: { host, expect },
}: IncomingMessage): number | undefined {
  if (httpVersion !== "1.1") return undefined;
  if (host === undefined) return 400;
  return expect === undefined || /100-continue/i.test(expect) ? undefined : 417;
}
