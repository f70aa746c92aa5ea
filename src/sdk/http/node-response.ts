/**
 * Records a Node `ServerResponse` while the handler writes it. The end of the response is delayed
 * until the idempotency record is stored.
 *
 * Invariants:
 * - I1 The record is completed however the response ends: by `end`, by `destroy`, by the loss of
 *   both its client and its piped source, or by an application that destroys the request's socket
 *   in the middle of the response.
 * - I2 Chunks written before the end are sent immediately.
 * - I3 A client disconnect does not stop the handler. The request, the response and their socket
 *   appear open until the handler ends the response, or has written `UNSENT_BYTES_MAX` more.
 * - I4 Middleware that wraps the response after the recorder runs as it would without it.
 */
import type { OnceHandle } from "../../mechanisms/suppression/once/once.ts";
import {
  BODY_BYTES_MAX,
  handleIdempotent,
  concatBytes,
  exposed,
  isAppended,
  isUnknown,
  problem,
  UNKNOWN_HEADER,
  UNSENT_BYTES_MAX,
  type HandlerRun,
  type HttpRequest,
  type HttpResponse,
  type StorageOptions,
} from "./idempotency.ts";

type Method = (...args: never[]) => unknown;

/** The parts of Node's `IncomingMessage` that the middleware uses. */
export interface NodeRequest {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly readableDidRead?: boolean;
  readonly readableEnded?: boolean;
  readonly socket?: object;
}

/** The parts of Node's `ServerResponse` that the middleware uses. */
export interface NodeResponse {
  statusCode: number;
  readonly destroyed: boolean;
  readonly headersSent: boolean;
  readonly writableEnded: boolean;
  getHeaders(): Readonly<Record<string, unknown>>;
  appendHeader(name: string, value: string): unknown;
  removeHeader(name: string): void;
  once(event: "finish", listener: () => void): unknown;
  readonly writeHead: Method;
  readonly write: Method;
  readonly end: (body?: Uint8Array) => unknown;
  readonly destroy: () => unknown;
  readonly emit: (event: "close" | "finish") => unknown;
}

/** The parts of Node's `Socket` that the middleware uses. */
interface Socket extends Emitter {
  readonly destroyed: boolean;
  readonly writable: boolean | undefined;
  destroy(...args: unknown[]): unknown;
}

/** The parts of Node's `Http2Stream` that the middleware uses. */
interface Http2Stream {
  readonly closed: boolean;
  readonly destroyed: boolean;
}

/** The parts of Node's `EventEmitter` that the middleware uses. */
interface Emitter {
  on(event: string, listener: Method): unknown;
  off(event: string, listener: Method): unknown;
  listenerCount(event: string): number;
  setMaxListeners(count: number): unknown;
}

/** The methods of an `EventEmitter` that add or remove a listener. */
const LISTENER_METHODS = /^(on|once|off|(add|prepend|prependOnce|remove)Listener)$/;

/** Frameworks and handlers read these flags to decide whether their next step still runs. */
const ENDED_FLAGS = ["writableEnded", "headersSent"];

/** A readable stream that is piped into a response. */
interface Source {
  readonly readableEnded?: boolean;
  once(event: "close" | "end", listener: () => void): unknown;
}

/**
 * Converts a Node request. `body` is the parsed body. `presetHeaders` are the response headers that
 * earlier middleware has set.
 */
export function nodeRequest(
  raw: NodeRequest,
  method: string,
  path: string,
  body: unknown,
  presetHeaders: Readonly<Record<string, unknown>>,
): HttpRequest {
  const header = (name: string): string | undefined => raw.headers[name]?.toString();
  return {
    raw,
    method,
    path,
    header,
    body,
    presetHeaders: flattenHeaders(Object.entries(presetHeaders)),
  };
}

/**
 * Handles a Node request once per idempotency key. `next` starts the handler. If the handler was
 * not started, returns the response to send, unless one has been sent. Throws only errors that occur
 * before the handler starts.
 */
export async function handleNode(
  once: OnceHandle,
  storage: StorageOptions,
  request: HttpRequest,
  { raw, res }: { readonly raw: NodeRequest; readonly res: NodeResponse },
  next: (run: HandlerRun) => void,
): Promise<HttpResponse | undefined> {
  const { "content-length": length, "transfer-encoding": coding } = raw.headers;
  // An empty chunked body ends without a read.
  const mayHaveChunks = coding !== undefined && raw.readableEnded !== true;
  if (raw.readableDidRead === false && (mayHaveChunks || Number(length ?? 0) > 0)) {
    const detail =
      "No parser has read the body. The server must install a body parser before `idempotent`.";
    return problem(415, "body-unread", "The type of the body is not supported", detail);
  }
  let recorder: ResponseRecorder | undefined;
  try {
    const replacement = await handleIdempotent(once, storage, request, async (run) => {
      if (res.writableEnded) {
        // Earlier middleware has responded. A status of 400 or more counts as a timeout, so skip the
        // handler. A lower status accepts the request, so run it.
        if (res.statusCode >= 400) run.once.forget();
        else next(run);
        return { status: res.statusCode, headers: [], body: undefined };
      }
      recorder = new ResponseRecorder(raw, res, run);
      next(run);
      return await recorder.ended;
    });
    if (recorder === undefined) return res.writableEnded ? undefined : replacement;
    recorder.send(replacement);
  } catch (error) {
    if (recorder === undefined) throw error;
    // It is too late to send an error response, so close the connection.
    recorder.destroy();
  }
  return undefined;
}

type InterceptedMethods = Pick<NodeResponse, "writeHead" | "write" | "end" | "destroy" | "emit">;

/** Intercepts the methods of a response to record the handler's output. */
class ResponseRecorder {
  /** Resolves with the handler's complete response. Rejects if the response is interrupted. */
  readonly ended: Promise<HttpResponse>;
  readonly #run: HandlerRun;
  readonly #socket: Socket | undefined;
  /** The stream of an HTTP/2 response. */
  readonly #stream: Http2Stream | undefined;
  readonly #res: NodeResponse;
  readonly #original: InterceptedMethods;
  readonly #parts: Uint8Array[] = [];
  readonly #movedDrainListeners: Method[] = [];
  #size = 0;
  #unsentBytes = 0;
  #head: Pick<HttpResponse, "status" | "headers"> | undefined;
  #last: Uint8Array = new Uint8Array();
  /** The state of the source that was piped last. */
  #piped = { hasFailed: false };
  #hasEnded = false;
  #isDisconnected = false;
  #resolve = (_response: HttpResponse): void => {};
  #reject = (_error: Error): void => {};
  /** Each function restores a property that `#override` has replaced. */
  readonly #undo: (() => void)[] = [];

  constructor(request: NodeRequest, res: NodeResponse, run: HandlerRun) {
    const { writeHead, write, end, destroy, emit } = res;
    this.#run = run;
    this.#socket = request.socket as Socket | undefined;
    this.#res = res;
    this.#original = { writeHead, write, end, destroy, emit };
    const isHttp2 = Reflect.get(request, "httpVersionMajor") === 2;
    this.#stream = isHttp2 ? (Reflect.get(res, "stream") as Http2Stream | undefined) : undefined;
    if (res.destroyed || (this.#stream ?? this.#socket)?.destroyed === true) this.#onDisconnect();
    this.ended = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    Object.assign(res, {
      writeHead: (status: number, ...args: unknown[]) => this.#writeHead(status, args),
      write: (part: unknown, ...args: unknown[]) => this.#write(part, args),
      end: (...args: unknown[]) => this.#end(args),
      destroy: (...args: unknown[]) => {
        if (this.#isPipelinedDisconnect(args[0])) return res;
        this.#onInterrupted();
        return this.#call("destroy", args);
      },
      emit: (event: string, ...args: unknown[]) => this.#emit(event, args),
    });
    this.#trackDrainListeners();
    if (this.#socket !== undefined) this.#hideDisconnect(request, this.#socket);
    if (this.#stream !== undefined) this.#hideReset(this.#stream);
  }

  /**
   * Finishes the response. Sends `replacement` if it is given and no headers have been sent yet.
   * Otherwise sends the handler's output.
   */
  send(replacement: HttpResponse | undefined): void {
    this.#restore();
    this.#finishBeforeClose();
    // Earlier middleware needs `end` even without a client, for example to save a session.
    if (this.#res.headersSent || this.#head === undefined) this.#res.end(this.#last);
    else {
      clearHeaders(this.#res);
      sendNode(this.#res, replacement ?? { ...this.#head, body: this.#last });
    }
    if (this.#isDisconnected) this.#emitDisconnect();
  }

  destroy(): void {
    this.#restore();
    if (this.#isDisconnected) this.#emitDisconnect();
    else this.#res.destroy();
  }

  #call(method: keyof InterceptedMethods, args: readonly unknown[]): unknown {
    return Reflect.apply(this.#original[method], this.#res, args);
  }

  /** Hides the disconnect. Allows `resolve`, because the handler may never end its response. */
  #onDisconnect(): void {
    this.#isDisconnected = true;
    this.#setOpenFlags(true);
    this.#override(this.#res, "writableNeedDrain", () => false);
    this.#run.allowResolve();
    if (this.#piped.hasFailed) this.#onInterrupted();
  }

  /** Emits the events that `#emit` has held back. */
  #emitDisconnect(): void {
    // Without a connection, `end` may never set these flags.
    for (const flag of this.#hasEnded ? ENDED_FLAGS : [])
      Object.defineProperty(this.#res, flag, { value: true, configurable: true });
    if (this.#stream !== undefined) this.#res.emit("finish");
    this.#res.emit("close");
  }

  /**
   * Emits "finish" before "close" even after a disconnect. Work that waits for "finish" must run
   * now, because a retry does not run the handler. Node's own listener throws if the event comes
   * twice, or if the response has no socket.
   */
  #finishBeforeClose(): void {
    let isOver = false;
    const emit = (event: string, ...args: unknown[]): unknown => {
      if (event === "finish" && isOver) return false;
      if (event === "close" && !isOver) {
        if (Reflect.get(this.#res, "socket")) emit("finish");
        // This tells `pipeline` that the response is complete.
        else this.#override(this.#res, "writableFinished", () => true);
      }
      isOver ||= event === "finish" || event === "close";
      return this.#call("emit", [event, ...args]);
    };
    Object.assign(this.#res, { emit });
  }

  #onInterrupted(): void {
    this.#reject(new Error("the response was interrupted"));
  }

  /** Replaces a property with `get` until the recording ends. `get` receives the real value. */
  #override(object: object, name: string, get: (real: unknown) => unknown): void {
    const own = Object.getOwnPropertyDescriptor(object, name);
    let real: unknown = Reflect.get(object, name);
    const set = (value: unknown): void => void (real = value);
    Object.defineProperty(object, name, { get: () => get(real), set, configurable: true });
    this.#undo.push(() => {
      if (own === undefined) Reflect.deleteProperty(object, name);
      else Object.defineProperty(object, name, "value" in own ? { ...own, value: real } : own);
    });
  }

  /** `compression` moves "drain" listeners to its own stream, which never drains without a client. */
  #trackDrainListeners(): void {
    const res = this.#res as NodeResponse & Emitter;
    const on = res.on.bind(res);
    res.on = (event, listener) => {
      const count = res.listenerCount(event);
      const result = on(event, listener);
      if (event === "drain" && res.listenerCount(event) === count)
        this.#movedDrainListeners.push(listener);
      return result;
    };
  }

  /** Fastify and `sendFile` give up a response if its request or socket shows a disconnect. */
  #hideDisconnect(request: NodeRequest, socket: Socket): void {
    const res = this.#res;
    const get = (_socket: object, name: string | symbol): unknown => {
      const value: unknown = Reflect.get(socket, name);
      if (this.#undo.length > 0) {
        if (name === "destroyed") return false;
        if (name === "writable") return true;
        if (name === "destroy") return (...args: unknown[]) => this.#destroySocket(socket, args);
      }
      if (typeof value !== "function") return value;
      return (...args: unknown[]): unknown => {
        // Attach these listeners to the response, which delays "close" until the handler has ended.
        const isEnd = args[0] === "close" || args[0] === "error";
        return isEnd && LISTENER_METHODS.test(String(name))
          ? (Reflect.apply(Reflect.get(res, name) as Method, res, args), open)
          : Reflect.apply(value, socket, args);
      };
    };
    const open: object = new Proxy(socket, { get });
    for (const each of [request, res])
      if (Reflect.get(each, "socket") === socket) this.#override(each, "socket", () => open);
    if (Reflect.get(res, "socket") === null) this.#watchPipelined(socket);
    this.#override(request, "aborted", (real) => real === true && !socket.destroyed);
  }

  /** At a disconnect, Node destroys the responses that wait for the socket. `#watchPipelined` closes them. */
  #isPipelinedDisconnect(error: unknown): boolean {
    const isReset = (error as { readonly code?: unknown } | undefined)?.code === "ECONNRESET";
    const isWaiting = Reflect.get(this.#res, "socket") === null && !this.#isDisconnected;
    return isReset && isWaiting && this.#socket?.destroyed === true;
  }

  /** A pipelined response waits for its socket. Until then, it gets no "close" from that socket. */
  #watchPipelined(socket: Socket): void {
    const res = this.#res;
    const close = (): void => {
      if (Reflect.get(res, "_closed") === true) return;
      this.#setOpenFlags(false);
      res.emit("close");
    };
    // Any number of responses can wait for one socket.
    socket.setMaxListeners(0);
    socket.on("close", close);
    res.once("finish", () => socket.off("close", close));
  }

  /** Fastify gives up a streamed response if its HTTP/2 stream shows a reset. */
  #hideReset(stream: Http2Stream): void {
    const get = (_stream: object, name: string | symbol): unknown => {
      if (name === "closed" && this.#undo.length > 0) return false;
      const value: unknown = Reflect.get(stream, name);
      return typeof value === "function" ? (value as Method).bind(stream) : value;
    };
    const open: object = new Proxy(stream, { get });
    this.#override(this.#res, "stream", () => open);
    this.#override(this.#res, "writableFinished", () => false);
  }

  /**
   * After an error in a response that has begun, Express destroys `req.socket` and never ends the
   * response. Node destroys the same socket when the client leaves, but not through the request.
   */
  #destroySocket(socket: Socket, args: readonly unknown[]): unknown {
    // Before the response has begun, this is a disconnect. The handler may still run and respond.
    if (this.#res.headersSent) this.#onInterrupted();
    // If the handler has ended the response, send it first, as Node would without the recorder.
    if (this.#hasEnded) this.#res.once("finish", () => socket.destroy(...args));
    else socket.destroy(...args);
    return socket;
  }

  /** Overrides the response's closed flags, because streams stop writing to a closed response. */
  #setOpenFlags(isOpen: boolean): void {
    Object.assign(this.#res, { destroyed: !isOpen, _closed: !isOpen });
  }

  #restore(): void {
    Object.assign(this.#res, this.#original);
    for (const undo of this.#undo.splice(0).toReversed()) undo();
    if (this.#isDisconnected) this.#setOpenFlags(false);
  }

  /**
   * Records the status and headers before other middleware adds transfer-specific headers, for
   * example for compression.
   */
  #recordHead(status: number): void {
    this.#head ??= { status, headers: flattenHeaders(Object.entries(this.#res.getHeaders())) };
  }

  /** If `write` throws, an error handler must still be able to send its own response. */
  #undoOnError<T>(write: () => T): T {
    try {
      return write();
    } catch (error) {
      this.#hasEnded = false;
      if (!this.#res.headersSent) this.#head = undefined;
      throw error;
    }
  }

  #recordChunk(part: unknown, encoding: unknown): void {
    // The handler may reuse its buffer, so this is a copy.
    const chunk = Buffer.from(part as string, encoding as "utf8");
    // Node calls `writeHead` before the first chunk, and later middleware adds its headers then.
    if (this.#head === undefined && !this.#res.headersSent)
      Reflect.apply(this.#res.writeHead, this.#res, [this.#res.statusCode]);
    this.#recordHead(this.#res.statusCode);
    this.#last = chunk;
    this.#size += this.#last.length;
    if (this.#size <= BODY_BYTES_MAX) this.#parts.push(this.#last);
    else this.#parts.length = 0;
  }

  #writeHead(given: unknown, args: readonly unknown[]): unknown {
    // Node has the same check, but it may see the status only after the response is stored.
    const status = Math.trunc(Number(given));
    if (!(status >= 100 && status <= 999))
      throw new RangeError(`Invalid status code: ${String(given)}`);
    setHeaders(this.#res, args.at(-1));
    if (isUnknown(this.#run, status)) addHeaders(this.#res, exposed([UNKNOWN_HEADER]));
    this.#recordHead(status);
    // The head of a complete response is sent with its body, once that is stored.
    if (this.#hasEnded) return this.#res;
    if (this.#stream?.closed === true) {
      // A reset stream rejects headers. Mark them sent, so a later error interrupts the response.
      this.#override(this.#res, "headersSent", () => true);
      return this.#res;
    }
    const message = args.filter((each) => typeof each === "string");
    return this.#undoOnError(() => this.#call("writeHead", [status, ...message]));
  }

  #write(part: unknown, args: readonly unknown[]): unknown {
    if (this.#hasEnded) return false;
    this.#recordChunk(part, args[0]);
    // The socket closes a moment before the response does.
    const isOpen = !this.#isDisconnected && this.#socket?.writable !== false;
    if (isOpen && this.#stream?.closed !== true) return this.#call("write", [part, ...args]);
    for (const done of args) if (typeof done === "function") queueMicrotask(done as () => void);
    this.#unsentBytes += this.#last.length;
    if (this.#unsentBytes <= UNSENT_BYTES_MAX) return true;
    this.#onInterrupted();
    return false;
  }

  #end(args: readonly unknown[]): unknown {
    if (this.#hasEnded) return this.#res;
    this.#hasEnded = true;
    const [part, encoding] = args.filter((each) => typeof each !== "function");
    this.#undoOnError(() => this.#recordChunk(part ?? "", encoding));
    for (const done of args)
      if (typeof done === "function") this.#res.once("finish", done as () => void);
    for (const flag of ENDED_FLAGS) this.#override(this.#res, flag, () => true);
    const body = this.#size > BODY_BYTES_MAX ? undefined : concatBytes(this.#parts);
    if (this.#head !== undefined) this.#resolve({ ...this.#head, body });
    return this.#res;
  }

  /** After a source fails, the application can complete the response for as long as the client waits. */
  #watchSource(source: Source): void {
    const piped = { hasFailed: false };
    this.#piped = piped;
    // A legacy stream has no `readableEnded`.
    let hasEnded = source.readableEnded === true;
    source.once("end", () => void (hasEnded = true));
    source.once("close", () => {
      if (hasEnded) return;
      piped.hasFailed = true;
      if (this.#isDisconnected && this.#piped.hasFailed) this.#onInterrupted();
    });
  }

  #emit(event: string, args: readonly unknown[]): unknown {
    if (event === "pipe") this.#watchSource(args[0] as Source);
    // HTTP/2 also emits "finish" when the client resets the stream.
    if (event === "finish" && this.#stream !== undefined) return false;
    if (event !== "close") return this.#call("emit", [event, ...args]);
    this.#onDisconnect();
    for (const listener of this.#movedDrainListeners.splice(0)) listener.call(this.#res);
    return this.#call("emit", ["drain"]);
  }
}

function clearHeaders(res: NodeResponse): void {
  for (const name of Object.keys(res.getHeaders())) res.removeHeader(name);
}

/** Sends a complete response. It keeps the headers that are set on `res`, unless it is a replay. */
export function sendNode(
  res: NodeResponse,
  { status, headers, body, isReplay }: HttpResponse,
): void {
  if (isReplay) clearHeaders(res);
  res.statusCode = status;
  addHeaders(res, headers);
  res.end(body);
}

type Fields = readonly (readonly [name: string, value: unknown])[];

/** Returns one name-value pair per value. A header such as `Set-Cookie` can have several values. */
function flattenHeaders(fields: Fields): HttpResponse["headers"] {
  return fields.flatMap(([name, value]) =>
    [value].flat().map((each) => [name, String(each)] as const),
  );
}

/**
 * Sets headers from any form that `writeHead` accepts: an object, an array of pairs, or a flat
 * array of names and values.
 */
export function setHeaders(res: NodeResponse, args: unknown): void {
  if (typeof args !== "object" || args === null) return;
  const toPairs = (all: readonly unknown[]): Fields =>
    all.flatMap((name, at) => (at % 2 === 0 ? [[String(name), all[at + 1]] as const] : []));
  const fields = !Array.isArray(args)
    ? Object.entries(args)
    : Array.isArray(args[0])
      ? (args as unknown as Fields)
      : toPairs(args);
  for (const [name] of fields) res.removeHeader(name);
  addHeaders(res, flattenHeaders(fields));
}

/** Sets headers, but appends to existing cookies and lists. */
export function addHeaders(res: NodeResponse, fields: HttpResponse["headers"]): void {
  for (const [name] of fields)
    if (!isAppended(name) && name.toLowerCase() !== "set-cookie") res.removeHeader(name);
  for (const [name, value] of fields) res.appendHeader(name, value);
}
