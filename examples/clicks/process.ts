/** Publishes the clicks of the web servers, counts them per page and second, and reports the counts. */
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define } from "quorate";
import type { OwnedPartition } from "quorate/assignment";
import { countInMemory } from "./in-memory.ts";
import type { Click, Feed, FeedRequest, LateReport, WindowReport } from "./protocol.ts";
import { WINDOW_MS } from "./protocol.ts";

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

async function post(path: string, body: FeedRequest | WindowReport | LateReport): Promise<unknown> {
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

// Processes die so often here that a harmless report could use up the default five attempts.
const retry = { attempts: 1_000 };
// A report can be repeated after a kill. Its position lets the dashboard ignore the repetition.
q.topic({ ...PerSecond.results, retry }).work(
  ({ position, payload: { key, startAt, value } }) =>
    post("/window", { position, page: key, startMs: startAt.getTime(), clicks: value.clicks }),
  { group: "dashboard", from: "beginning" },
);
q.topic({ ...PerSecond.late, retry }).work(
  ({ position, payload }) => post("/late", { position, id: (payload.payload as Click).id }),
  { group: "dashboard", from: "beginning" },
);
console.log("ready");
