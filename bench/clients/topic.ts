/** A producer or reader of the topic benchmark. It runs one command of its parent at a time. */
import { setTimeout as sleep } from "node:timers/promises";
import { must } from "../../src/base/assert.ts";
import { quantile } from "../drivers.ts";
import {
  EVENT_BYTES,
  type Payload,
  type Product,
  type ProductName,
  PRODUCTS,
} from "../topic/products.ts";

/** Each caller publishes `atOnce` events per call, until `ms` have passed or all have `events`. */
export interface Load {
  readonly callers: number;
  readonly atOnce: number;
  readonly ms?: number;
  readonly events?: number;
  readonly pauseMs?: number;
}

/** The offset gives every time 13 digits, so that every event has the same size. */
const nowUs = (): number => 1e12 + (Number(process.hrtime.bigint() / 1_000n) % 1e12);
const text = "x".repeat(EVENT_BYTES - JSON.stringify({ at: nowUs(), text: "" }).length);
const payload = (): Payload => ({ at: nowUs(), text });

let open: ((name: string) => Product) | undefined;
const logOf = (name: string): Product => must(open, "a connection")(name);
let reader = { count: 0, delaysMs: [] as number[], stop: (): Promise<void> => Promise.resolve() };

const commands = {
  async connect(product: ProductName, url: string): Promise<void> {
    open = await PRODUCTS[product](url);
  },
  create: async (name: string): Promise<void> => void (await logOf(name).create()),
  delete: async (name: string): Promise<void> => void (await logOf(name).delete()),

  /** Returns the number of events. */
  async publish(name: string, load: Load): Promise<number> {
    const { callers, atOnce, ms = Infinity, events = Infinity, pauseMs } = load;
    const [log, endsAt] = [logOf(name), performance.now() + ms];
    let count = 0;
    const caller = async (): Promise<void> => {
      while (count < events && performance.now() < endsAt) {
        count += atOnce;
        if (atOnce === 1) await log.publish(payload());
        else await log.publishMany(Array.from({ length: atOnce }, payload));
        if (pauseMs !== undefined) await sleep(pauseMs);
      }
    };
    await Promise.all(Array.from({ length: callers }, caller));
    return count;
  },

  async startReading(name: string): Promise<void> {
    const stop = new AbortController();
    const reading = logOf(name).read(({ at }, count) => {
      reader.count = count;
      if (count <= 1_000) reader.delaysMs.push((nowUs() - at) / 1_000);
    }, stop.signal);
    reader = { count: 0, delaysMs: [], stop: () => (stop.abort(), reading) };
    await sleep(50);
  },

  /** Waits for `count` events. Returns the delays of the first ones, from publishing to reading. */
  async awaitEvents(count: number): Promise<{ readonly p50Ms: number; readonly p99Ms: number }> {
    while (reader.count < count) await sleep(1);
    const delaysMs = reader.delaysMs.toSorted((a, b) => a - b);
    return { p50Ms: quantile(delaysMs, 0.5), p99Ms: quantile(delaysMs, 0.99) };
  },
  stopReading: (): Promise<void> => reader.stop(),
};

export interface Commands {
  connect(product: ProductName, url: string): Promise<void>;
  create(name: string): Promise<void>;
  delete(name: string): Promise<void>;
  publish(name: string, load: Load): Promise<number>;
  startReading(name: string): Promise<void>;
  awaitEvents(count: number): Promise<{ readonly p50Ms: number; readonly p99Ms: number }>;
  stopReading(): Promise<void>;
}

process.on("message", ([name, ...args]: [keyof Commands, ...unknown[]]) => {
  const command = (commands satisfies Commands)[name] as (...args: unknown[]) => Promise<unknown>;
  void command(...args).then((reply) => process.send?.({ reply }));
});
process.once("disconnect", () => process.exit());
process.send?.({ reply: 0 });
