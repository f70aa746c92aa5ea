/** Runs a Redis or Valkey server for a test, on a free port and with a temporary directory. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { RedisArgument, RedisReply } from "../../../src/base/ports/redis.ts";
import { loadRedisDriver } from "../../../src/host/redis.ts";
import { freePort } from "../../support/free-ports.ts";
import { launch, type Launched } from "../../support/launch.ts";

export type RedisProgram = "redis-server" | "redis-sentinel" | "valkey-server";

export interface RedisProcessOptions {
  /** Default: `redis-server`. */
  readonly program?: RedisProgram;
  /** Lines of the configuration file. Default: `DURABLE`. */
  readonly config?: readonly string[];
  /** The directory that receives the data directory. Default: the one for temporary files. */
  readonly parent?: string;
}

/** A reply whose strings are decoded. */
export type TextReply = null | number | string | readonly TextReply[];

export interface RedisProcess {
  readonly url: string;
  readonly port: number;
  readonly directory: string;
  /** Runs one command on a new connection. */
  command(name: string, ...args: readonly RedisArgument[]): Promise<TextReply>;
  signal(name: "SIGSTOP" | "SIGCONT"): void;
  /** Sends SIGKILL and keeps the data directory. */
  kill(): Promise<void>;
  /** Kills the server if it runs, and starts it again on the same port. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

/** The settings with which a single server loses no acknowledged write. */
export const DURABLE: readonly string[] = ["appendonly yes", "appendfsync always", 'save ""'];

/** Matches a command that runs a script, as a proxy sees it. */
export const SCRIPT: RegExp = /\r\n(eval|evalsha|fcall)\r\n/;

/** Returns the reason to skip tests that need `program`, or false if it is on the PATH. */
export function programMissing(program: RedisProgram): string | false {
  return spawnSync(program, ["--version"]).error === undefined
    ? false
    : `${program} is not installed`;
}

export const redisMissing: string | false = programMissing("redis-server");

/** Resolves when the server accepts clients. */
export async function startRedis(options: RedisProcessOptions = {}): Promise<RedisProcess> {
  const { program = "redis-server", config = DURABLE, parent = tmpdir() } = options;
  const directory = mkdtempSync(join(parent, "quorate-redis-"));
  const port = await freePort();
  const lines = [`port ${port}`, "bind 127.0.0.1", `dir "${directory}"`, ...config];
  writeFileSync(join(directory, "redis.conf"), `${lines.join("\n")}\n`);
  const ready = /ready to accept connections|Sentinel ID is/i;
  const start = (): Promise<Launched> =>
    launch([program, join(directory, "redis.conf")], directory, ready);
  let running = await start();
  return {
    url: `redis://127.0.0.1:${port}`,
    port,
    directory,
    command: (name, ...args) => runCommand(port, name, args),
    signal: (name) => running.signal(name),
    kill: () => running.kill(),
    restart: async () => {
      await running.kill();
      running = await start();
    },
    stop: async () => {
      await running.kill();
      // A child that rewrites the log can still add a file. Unlike `rmSync`, `rm` then lists again.
      await rm(directory, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}

/** Connections with different names share no socket. */
let commands = 0;

async function runCommand(
  port: number,
  name: string,
  args: readonly RedisArgument[],
): Promise<TextReply> {
  const openNode = await loadRedisDriver();
  const connection = await openNode(
    { host: "127.0.0.1", port, connectionName: `test-${++commands}` },
    { message: () => {}, broken: () => {} },
  );
  try {
    return decode(await connection.send(name, args));
  } finally {
    connection.close();
  }
}

function decode(reply: RedisReply): TextReply {
  if (reply === null || typeof reply === "number") return reply;
  return reply instanceof Uint8Array ? Buffer.from(reply).toString() : reply.map(decode);
}
