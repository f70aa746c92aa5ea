/**
 * Opens single connections to Redis through `ioredis`, an optional peer dependency that is loaded
 * on first use. The required types are declared here instead of being imported from `ioredis`.
 *
 * Invariants:
 * - Whatever the given options say, a connection never reconnects, queues, resends or prefixes.
 * - An error of `ioredis` is never passed on, because it holds the arguments of its command.
 */
import type { Socket } from "node:net";
import {
  RedisError,
  type RedisArgument,
  type RedisConnection,
  type RedisEvents,
  type RedisReply,
} from "../base/ports/redis.ts";
import { driverError } from "./driver-error.ts";

/** Options of `ioredis` that say where a server is and how to log in. */
export type NodeOptions = Readonly<Record<string, unknown>>;

/** Connects and logs in. Rejects with a `RedisError`, at the latest after `limitMs` or an abort. */
export type OpenNode = (
  options: NodeOptions,
  events: RedisEvents,
  limitMs?: number,
  signal?: AbortSignal,
) => Promise<RedisConnection>;

/** The subset of `ioredis.Redis` that Quorate uses. */
interface Client {
  readonly status: string;
  readonly stream: Socket | undefined;
  connect(): Promise<void>;
  disconnect(): void;
  callBuffer(command: string, args: RedisArgument[]): Promise<unknown>;
  on(event: string, listener: (...args: never[]) => void): unknown;
}

const CONNECT_MS = 10_000;

const PLAIN: NodeOptions = {
  lazyConnect: true,
  retryStrategy: null,
  reconnectOnError: null,
  enableOfflineQueue: false,
  autoResendUnfulfilledCommands: false,
  autoResubscribe: false,
  enableAutoPipelining: false,
  enableReadyCheck: false,
  maintNotifications: "disabled",
  commandTimeout: undefined,
  socketTimeout: undefined,
  connectTimeout: CONNECT_MS,
  disconnectTimeout: 0,
  // If its own SELECT fails, `ioredis` goes on in database 0.
  db: 0,
  keyPrefix: "",
  protocol: 2,
  replyMapping: "legacy",
  stringNumbers: false,
  readOnly: false,
  monitor: false,
  scripts: undefined,
  himportFieldsets: undefined,
  // An idle client sends no commands, so a firewall might forget its connections.
  keepAlive: 30_000,
  noDelay: true,
};

/** The bundler of Next.js treats a missing module as optional only if `try` surrounds its import. */
async function loadIoredis() {
  try {
    return await import("ioredis");
  } catch (error) {
    throw driverError("Redis backend", "ioredis", error);
  }
}

/** Returns the function that opens connections. Errors: BACKEND_MISSING (definite). */
export async function loadRedisDriver(): Promise<OpenNode> {
  const { default: Redis } = await loadIoredis();
  const create = Redis as unknown as new (options: NodeOptions) => Client;
  return (options, events, limitMs = CONNECT_MS, signal) => {
    const connectionName = options["connectionName"] ?? "quorate";
    const client = new create({ ...options, ...PLAIN, connectionName });
    return open(client, Number(options["db"] ?? 0), events, limitMs, signal);
  };
}

async function open(
  client: Client,
  db: number,
  events: RedisEvents,
  limitMs: number,
  signal: AbortSignal | undefined,
): Promise<RedisConnection> {
  let timer: NodeJS.Timeout | undefined;
  try {
    signal?.throwIfAborted();
    await new Promise<void>((resolve, reject) => {
      // Only the event has the cause of a failure.
      client.on("error", reject);
      signal?.addEventListener("abort", () => reject(new Error("the attempt was ended")));
      timer = setTimeout(() => reject(new Error(`no answer in ${limitMs} ms`)), limitMs);
      const select = (): unknown => db !== 0 && client.callBuffer("select", [db]);
      client
        .connect()
        .then(select)
        .then(() => resolve(), reject);
    });
  } catch (error) {
    client.disconnect();
    throw failure(error, "unsent");
  } finally {
    clearTimeout(timer);
  }
  return connectionOf(client, client.stream as Socket, events);
}

function connectionOf(client: Client, socket: Socket, events: RedisEvents): RedisConnection {
  let isClosed = false;
  let inFlight = 0;
  const close = (): void => {
    isClosed = true;
    socket.destroy();
  };
  client.on("messageBuffer", (channel: Buffer, data: Buffer) => events.message(channel, data));
  client.on("smessageBuffer", (channel: Buffer, data: Buffer) => events.message(channel, data));
  client.on("end", () => {
    if (isClosed) return;
    close();
    events.broken();
  });
  socket.unref();
  return {
    send: async (command, args) => {
      if (isClosed || client.status !== "ready" || !socket.writable) {
        throw new RedisError("unsent", "the connection is closed");
      }
      if (socket.writableCorked === 0) {
        socket.cork();
        process.nextTick(() => socket.uncork());
      }
      if (inFlight++ === 0) socket.ref();
      try {
        // `ioredis` recognises subscriptions only by their names in lower case.
        return (await client.callBuffer(command.toLowerCase(), args.map(toArgument))) as RedisReply;
      } catch (error) {
        throw failure(error, "lost");
      } finally {
        if (--inFlight === 0) socket.unref();
      }
    },
    close,
  };
}

/** `ioredis` would send a plain `Uint8Array` as a list of numbers. */
function toArgument(value: RedisArgument): RedisArgument {
  if (typeof value !== "object" || Buffer.isBuffer(value)) return value;
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
}

function failure(error: unknown, otherwise: "unsent" | "lost"): RedisError {
  const { name, message, code } = error as NodeJS.ErrnoException;
  // Redis repeats the arguments of a command that it does not know.
  const text = (message || (code ?? name)).replace(/, with args beginning with.*/s, "");
  return new RedisError(name === "ReplyError" ? "refused" : otherwise, text);
}
