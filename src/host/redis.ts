/**
 * Opens sockets to Redis through `ioredis`, an optional peer dependency that is loaded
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
  type RedisEvents,
  type RedisReply,
} from "../base/ports/redis.ts";
import { driverError } from "./driver-error.ts";
import {
  CONNECT_MS,
  shareSockets,
  type NodeOptions,
  type OpenNode,
  type RedisSocket,
} from "./redis-sharing.ts";

/** The subset of `ioredis.Redis` that Quorate uses. */
interface Client {
  readonly status: string;
  readonly stream: Socket | undefined;
  connect(): Promise<void>;
  disconnect(): void;
  callBuffer(command: string, args: RedisArgument[]): Promise<unknown>;
  on(event: string, listener: (...args: never[]) => void): unknown;
}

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

let shared: OpenNode | undefined;

/** Returns the function that opens connections. Errors: BACKEND_MISSING (definite). */
export async function loadRedisDriver(): Promise<OpenNode> {
  const { default: Redis } = await loadIoredis();
  const create = Redis as unknown as new (options: NodeOptions) => Client;
  return (shared ??= shareSockets((options, events) => {
    const connectionName = options["connectionName"] ?? "quorate";
    // If its own SELECT fails, `ioredis` goes on in database 0.
    const client = new create({ ...options, ...PLAIN, db: 0, connectionName });
    return socketOf(client, Number(options["db"] ?? 0), events);
  }));
}

function socketOf(client: Client, db: number, events: RedisEvents): RedisSocket {
  /** Set after the login. */
  let socket: Socket | undefined;
  const logIn = async (): Promise<void> => {
    await client.connect();
    // `ioredis` 5.4 is ready before the login is answered. A refusal then comes as an event.
    const answered = client.callBuffer("ping", []).catch(() => {});
    await Promise.all([answered, db !== 0 && client.callBuffer("select", [db])]);
    if (client.status !== "ready") throw new Error("the connection is closed");
    socket = client.stream?.unref();
    client.on("end", () => events.broken());
  };
  client.on("messageBuffer", (channel: Buffer, data: Buffer) => events.message(channel, data));
  client.on("smessageBuffer", (channel: Buffer, data: Buffer) => events.message(channel, data));
  return {
    ready: new Promise((resolve, reject) => {
      const fail = (error: unknown): void => reject(failure(error, "unsent"));
      // Only the event has the cause of a failure.
      client.on("error", fail);
      logIn().then(resolve, fail);
    }),
    send: async (command, args) => {
      if (client.status !== "ready" || socket?.writable !== true) {
        throw new RedisError("unsent", "the connection is closed");
      }
      if (socket.writableCorked === 0) {
        socket.cork();
        process.nextTick(() => socket?.uncork());
      }
      try {
        // `ioredis` recognises subscriptions only by their names in lower case.
        return (await client.callBuffer(command.toLowerCase(), args.map(toArgument))) as RedisReply;
      } catch (error) {
        throw failure(error, "lost");
      }
    },
    bytesRead: () => socket?.bytesRead ?? 0,
    keepProcessAlive: (isOn) => void (isOn ? socket?.ref() : socket?.unref()),
    close: () => void (socket === undefined ? client.disconnect() : socket.destroy()),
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
