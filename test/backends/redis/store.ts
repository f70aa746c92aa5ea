/** Helpers for the tests that look at a store in Redis, or change the server under it. */
import { describe, test, type TestContext } from "node:test";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { openRedis } from "../../../src/backends/redis/redis.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { RedisArgument, RedisConnect } from "../../../src/base/ports/redis.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { loadRedisDriver } from "../../../src/host/redis.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { redisMissing, type RedisProcess } from "./redis-process.ts";
import { Scene } from "./scene.ts";

export const PREFIX = "{quorate}:";
/** A user with the store's keys and channels, and without INFO and CONFIG. */
export const APP_USER = `user app on >secret ~${PREFIX}* &${PREFIX}* +@all -@dangerous`;

type SceneTest = (title: string, body: (scene: Scene, t: TestContext) => Promise<void>) => void;

/** Defines a suite whose tests run at the same time, each with its own servers. */
export function onRedis(title: string, suite: (test: SceneTest) => void, concurrency = 4): void {
  describe(title, { skip: redisMissing, timeout: 240_000, concurrency }, () => {
    suite((name, body) => void test(name, (t) => body(new Scene(t), t)));
  });
}

export async function proxyFor(scene: Scene, server: RedisProcess): Promise<TcpProxy> {
  return scene.atEnd(await TcpProxy.start(server.url), (proxy) => proxy.close());
}

export function asApp({ url }: { readonly url: string }): string {
  return url.replace("//", "//app:secret@");
}

export async function put(
  keyspace: Keyspace,
  key: string,
  value = "",
  lease = 0n,
): Promise<number> {
  return (await keyspace.call({ kind: "put", key: utf8(key), value: utf8(value), lease })).revision;
}

/** Moves the clock that the scripts of `openShifted` see. Redis has no command for that. */
export async function shiftClock(server: RedisProcess, seconds: number): Promise<void> {
  await server.command("HSET", `${PREFIX}meta`, "shift", seconds);
}

const SHIFTED_TIME = `call('TIME') time[1] = time[1] + (call('HGET', META, 'shift') or 0)`;

/** Opens a keyspace that does not poll, and whose scripts obey `shiftClock`. */
export async function openShifted(
  scene: Scene,
  { port }: RedisProcess,
  login: object = {},
): Promise<Keyspace> {
  const shift = (text: string): string => text.replace("call('TIME')", SHIFTED_TIME);
  return scene.atEnd(await openEdited({ port, ...login }, shift), (keyspace) => keyspace.close());
}

/** Opens a keyspace that passes all text through `edit` before it sends it, including its script. */
export async function openEdited(
  node: { readonly port: number },
  edit: (text: string) => string,
  procedures: Parameters<typeof procedureSet>[0] = [],
): Promise<Keyspace> {
  const openNode = await loadRedisDriver();
  const edited = (each: RedisArgument): RedisArgument =>
    typeof each === "string" ? edit(each) : each;
  const connect: RedisConnect = async (events) => {
    const options = { host: "127.0.0.1", ...node };
    const socket = await openNode(options, events);
    return {
      send: (name, args) => socket.send(name, args.map(edited)),
      close: (cause) => socket.close(cause),
      openSubscriber: (own) => socket.openBeside(options, own),
    };
  };
  const guarantee = {
    consistency: "best-effort",
    durability: "process",
    time: "backend",
    fencing: "monotonic",
    watch: "resumable",
  } as const;
  return await openRedis({
    connect,
    prefix: PREFIX,
    creates: true,
    server: { guarantee },
    label: "redis",
    clock: hostClock,
    entropy: hostEntropy,
    procedures: procedureSet(procedures),
    policy: NEVER,
    clientName: "test",
  });
}
