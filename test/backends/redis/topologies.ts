/** Starts several Redis servers for a test: a replica, a Sentinel, or a Cluster. */
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { startRedis, type RedisProcess } from "./redis-process.ts";

/** A server that keeps nothing on disk, and that copies its data to a replica without a delay. */
export const VOLATILE: readonly string[] = ['save ""', "repl-diskless-sync-delay 0"];
/** The name under which the Sentinel knows the primary. */
export const PRIMARY_NAME = "main";

const SLOTS = 16_384;

/** Waits until the reply to `command` matches `pattern`. */
export async function untilReplies(
  server: RedisProcess,
  pattern: RegExp,
  ...command: readonly [string, ...(string | number)[]]
): Promise<void> {
  let reply = "";
  await until(
    async () => pattern.test((reply = JSON.stringify(await server.command(...command)))),
    () => `${pattern} in ${reply}`,
  );
}

/** Makes `replica` follow `primary`. Resolves when it has all data. */
export async function replicate(primary: RedisProcess, replica: RedisProcess): Promise<void> {
  await replica.command("REPLICAOF", "127.0.0.1", primary.port);
  await untilReplies(replica, /master_link_status:up/, "INFO", "replication");
  await untilReplies(primary, /state=online/, "INFO", "replication");
}

/** Starts a Sentinel for `primary`. Resolves when it knows a replica that it could promote. */
export async function startSentinel(primary: RedisProcess): Promise<RedisProcess> {
  const config = [`sentinel monitor ${PRIMARY_NAME} 127.0.0.1 ${primary.port} 1`];
  const sentinel = await startRedis({ program: "redis-sentinel", config });
  await untilReplies(sentinel, /"master-link-status","ok"/, "SENTINEL", "REPLICAS", PRIMARY_NAME);
  return sentinel;
}

/** Tells `sentinel` of a new primary, as another Sentinel does after its failover. */
export async function announce(sentinel: RedisProcess, primary: RedisProcess): Promise<void> {
  const hello = ["127.0.0.1", 1, "a".repeat(40), 1, PRIMARY_NAME, "127.0.0.1", primary.port, 1];
  await sentinel.command("PUBLISH", "__sentinel__:hello", hello.join());
}

/** Starts a Cluster whose `primaries` share the slots. The `spares` are members without slots. */
export async function startCluster(primaries = 3, spares = 0): Promise<readonly RedisProcess[]> {
  const nodes: RedisProcess[] = [];
  for (let at = 0; at < primaries + spares; at++) {
    const [from, to] = [at, at + 1].map((each) => Math.floor((each * SLOTS) / primaries));
    nodes.push(await addNode(nodes, at < primaries ? [from ?? 0, (to ?? 0) - 1] : undefined));
  }
  await untilJoined(nodes);
  return nodes;
}

/** Starts a primary with a range of `slots` or none, and introduces it to `nodes`. */
export async function addNode(
  nodes: readonly RedisProcess[],
  slots?: readonly [from: number, to: number],
): Promise<RedisProcess> {
  const bus = await freePort();
  const config = [...VOLATILE, "cluster-enabled yes", `cluster-port ${bus}`];
  const node = await startRedis({ config });
  if (slots !== undefined) await node.command("CLUSTER", "ADDSLOTSRANGE", ...slots);
  await node.command("CLUSTER", "SET-CONFIG-EPOCH", nodes.length + 1);
  for (const other of nodes) await other.command("CLUSTER", "MEET", "127.0.0.1", node.port, bus);
  return node;
}

export async function untilJoined(nodes: readonly RedisProcess[]): Promise<void> {
  const isComplete = new RegExp(`cluster_state:ok.*cluster_known_nodes:${nodes.length}`);
  for (const node of nodes) {
    await untilReplies(node, isComplete, "CLUSTER", "INFO");
    await untilReplies(node, /^(?!.*handshake)/, "CLUSTER", "NODES");
  }
}

/** Moves the slot of `store` key by key, as `redis-cli` does. `halfway` runs after the first key. */
export async function moveStore(
  store: string,
  from: RedisProcess,
  to: RedisProcess,
  halfway?: () => Promise<unknown>,
): Promise<void> {
  const slot = Number(await from.command("CLUSTER", "KEYSLOT", `{${store}}`));
  const idOf = async (node: RedisProcess) => String(await node.command("CLUSTER", "MYID"));
  await to.command("CLUSTER", "SETSLOT", slot, "IMPORTING", await idOf(from));
  await from.command("CLUSTER", "SETSLOT", slot, "MIGRATING", await idOf(to));
  for (let moved = 0; ; moved++) {
    const [key] = (await from.command("CLUSTER", "GETKEYSINSLOT", slot, 1)) as readonly string[];
    if (key === undefined) break;
    await from.command("MIGRATE", "127.0.0.1", to.port, key, 0, 60_000);
    if (moved === 0) await halfway?.();
  }
  for (const node of [to, from])
    await node.command("CLUSTER", "SETSLOT", slot, "NODE", await idOf(to));
}

/** Returns the ids of the connections that Quorate's clients have to `server`. */
export async function socketsOf(server: RedisProcess): Promise<readonly string[]> {
  return (
    String(await server.command("CLIENT", "LIST")).match(/^id=\d+(?=.* name=quorate )/gm) ?? []
  );
}

/** Returns the URL that lists all `nodes`. */
export function urlOf(nodes: readonly RedisProcess[]): string {
  return `redis://${nodes.map(({ port }) => `127.0.0.1:${port}`).join()}`;
}

/** Returns all keys of database 0. */
export async function keysOf(server: RedisProcess): Promise<readonly string[]> {
  return (await server.command("KEYS", "*")) as readonly string[];
}
