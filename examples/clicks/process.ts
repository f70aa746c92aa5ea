/** Publishes the clicks of the web servers, counts them per page and second, and reports the counts. */
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define, type OwnedPartition, type TopicDefinition } from "quorate";
import { countInMemory } from "./in-memory.ts";
import {
  WINDOW_MS,
  type Click,
  type Feed,
  type LateReport,
  type WindowReport,
} from "./protocol.ts";

const { QUORATE_URL, SITE = "", SERVERS, DELAY_MS, UNSAFE } = process.env;
const [partitions, delayMs] = [Number(SERVERS), Number(DELAY_MS)];

const Clicks = define.topic<Click>("clicks", { partitions });
const PerSecond = define.windows("clicks-per-second", {
  source: Clicks,
  window: { type: "tumbling", sizeMs: WINDOW_MS },
  key: (click) => click.page,
  time: (click) => click.atMs,
  delayMs,
  // Every web server has clicks all the time. If one is silent, its publisher is down: wait for it.
  idleMs: Infinity,
  aggregate: ({ count }) => ({ clicks: count() }),
});

async function post(path: string, body: object = {}): Promise<unknown> {
  return await (await fetch(SITE + path, { method: "POST", body: JSON.stringify(body) })).json();
}

// A short session lets the other processes take over soon after a kill.
const q = await connect(QUORATE_URL, { sessionTtlMs: 2_000 });
const clicks = q.topic(Clicks);

/**
 * Copies the clicks of one web server to its partition. The new producer fences the old one, so the
 * partition's next position is exactly the number of clicks that were copied.
 */
async function publish({ partition, signal }: OwnedPartition): Promise<void> {
  const producer = await clicks.producer(`server-${partition}`);
  let from = (await clicks.explain()).partitions[partition]?.next ?? 0;
  for (; !signal.aborted; await sleep(50)) {
    const feed = (await post("/feed", { server: partition, from })) as Feed;
    if (feed.hasEnded && UNSAFE === undefined) await q.windows(PerSecond).flush({ signal });
    await producer.publishMany(feed.clicks.map((payload) => ({ payload, partition })));
    from += feed.clicks.length;
  }
}

// The faults make calls fail. The group then runs the callback again.
q.group("publishers", { partitions }).work(publish, { onError: () => {} });

if (UNSAFE === undefined) q.windows(PerSecond).work();
else countInMemory(q, Clicks, PerSecond.results.name, delayMs);

/** Sends a topic to the dashboard, from the position that the dashboard has reached. */
function report<T>(
  path: "/windows" | "/late",
  topic: TopicDefinition<never, T>,
  reportOf: (payload: T, position: number) => WindowReport | LateReport,
): void {
  const send = async ({ signal }: OwnedPartition): Promise<void> => {
    const from = (await post(`${path}/next`)) as number;
    for await (const { payload, position } of q.topic(topic).read({ from, signal }))
      await post(path, reportOf(payload, position));
  };
  q.group(["reporters", path], { partitions: 1 }).work(send, { onError: () => {} });
}

report("/windows", PerSecond.results, ({ key, startAt, value }, position) => {
  return { position, page: key, startMs: startAt.getTime(), clicks: value.clicks };
});
report("/late", PerSecond.late, ({ payload }, position) => {
  if (payload === undefined) throw new Error("a late click was too large to copy");
  return { position, id: payload.id };
});
console.log("ready");
