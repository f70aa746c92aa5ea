/** A node of the store. It owns some ranges, routes requests to the others, and plans queries. */
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define, type ShardRequest } from "quorate";
import {
  keysIn,
  pick,
  post,
  REFUSED,
  regionOf,
  UNKNOWN,
  type Query,
  type Reply,
  type Row,
  type Totals,
} from "./protocol.ts";

const { PORT, STORAGE = "", NODES = "", UNSAFE } = process.env;
const [SHARDS_MIN, SHARDS_MAX] = [4, 12];

const Table = define.shards("table", { by: "key", boundaries: ["k25", "k50", "k75"] });

const q = await connect(process.env["QUORATE_URL"], { sessionTtlMs: 2_000 });
const shards = q.shards(Table);
const router = await shards.router();
/** The rows that this node has loaded. Only those of the ranges that it owns are current. */
const rows = new Map<string, Row>();
const rowOf = (key: string): Row => rows.get(key) ?? { amount: 0, version: 0 };
/** Only `--unsafe` uses this. */
let lastToken = 0;

/** A reply of the storage can arrive after a newer one. */
function remember(key: string, row: Row): void {
  if (row.version > rowOf(key).version) rows.set(key, row);
}

const owner = shards.work(
  async ({ start, end, token, serve }) => {
    const opened = await post<[string, Row][]>(`${STORAGE}/open`, { start, end, token });
    if (!opened.ok) throw new Error("the storage did not open the range");
    for (const [key, row] of opened.value) remember(key, row);
    lastToken = Math.max(lastToken, token);
    await serve();
  },
  { address: `http://127.0.0.1:${PORT}`, onError: () => {} },
);

/** Runs `work` only if this node owns what the request names. The hand-over waits for `work`. */
async function ifOwner<T>(
  request: ShardRequest,
  work: (owned: { token: number }) => Reply<T> | Promise<Reply<T>>,
): Promise<Reply<T>> {
  if (UNSAFE !== undefined) return await work({ token: lastToken });
  const result = await owner.tryRun(request, work);
  return result.ok ? result.value : REFUSED;
}

function add(totals: Totals, region: string, count: number, sum: number): void {
  const total = (totals[region] ??= { count: 0, sum: 0 });
  total.count += count;
  total.sum += sum;
}

/** The part of a query that runs where the data is: it filters, groups and sums. */
function aggregate(query: Query): Totals {
  const totals: Totals = {};
  for (const key of keysIn(query)) {
    const { amount } = rowOf(key);
    if (amount % query.multipleOf === 0) add(totals, regionOf(key), 1, amount);
  }
  return totals;
}

/** Sends a query to each shard of its range. If one refuses, only its part is planned again. */
async function scatter(query: Query, deadline: AbortSignal): Promise<Totals[]> {
  deadline.throwIfAborted();
  const routes = router.routeRange({ start: query.start, end: query.end });
  const parts = routes.map(async (route) => {
    const part = { ...query, start: route.start, end: route.end };
    const reply = route.ok
      ? await post<Totals>(`${route.address}/partial`, { ...route, ...part })
      : route;
    return reply.ok ? [reply.value] : await sleep(50).then(() => scatter(part, deadline));
  });
  return (await Promise.all(parts)).flat();
}

/** What an operator or a load balancer would do, at random. Returns what it did. */
async function reshape(): Promise<Reply<string>> {
  const all = router.shards;
  const shard = pick(all);
  const [next, boundary] = [all[all.indexOf(shard) + 1], pick(keysIn(shard).slice(1))];
  const changes = {
    split: () =>
      all.length < SHARDS_MAX && boundary !== undefined && shards.split(shard.id, { boundary }),
    merge: () => all.length > SHARDS_MIN && next !== undefined && shards.merge(shard.id, next.id),
    move: () => shards.move(shard.id, { to: pick(NODES.split(",")) }),
    unpin: () => shard.pinnedTo !== undefined && shards.unpin(shard.id),
  };
  const [change, apply] = pick(Object.entries(changes));
  const result = await apply();
  return result && result.ok ? { ok: true, value: change } : REFUSED;
}

type KeyRequest = { key: string; epoch: number; amount: number };

const handlers: Record<string, (body: never) => Promise<Reply<unknown>>> = {
  routes: async () => ({ ok: true, value: router.routeRange() }),
  read: ({ key, epoch }: KeyRequest) =>
    ifOwner({ key, epoch }, () => ({ ok: true, value: rowOf(key) })),
  write: ({ key, epoch, amount }: KeyRequest) =>
    ifOwner({ key, epoch }, async ({ token }) => {
      const written = await post<Row>(`${STORAGE}/write`, { key, amount, token });
      if (written.ok) remember(key, written.value);
      return written;
    }),
  partial: ({ shard, epoch, ...query }: Query & { shard: number; epoch: number }) =>
    ifOwner({ shard, epoch }, () => ({ ok: true, value: aggregate(query) })),
  query: async (query: Query) => {
    const totals: Totals = {};
    for (const part of await scatter(query, AbortSignal.timeout(3_000)))
      for (const [region, { count, sum }] of Object.entries(part)) add(totals, region, count, sum);
    return { ok: true, value: totals };
  },
  reshape,
};

createServer(async (request, response) => {
  const reply = json(request).then((body) =>
    handlers[request.url?.slice(1) ?? ""]?.(body as never),
  );
  response.end(JSON.stringify(await reply.catch(() => UNKNOWN)));
}).listen(Number(PORT), "127.0.0.1", () => console.log("ready"));
