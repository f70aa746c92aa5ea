/**
 * The logs that are compared, behind one interface. Each flushes before it confirms an event. Each
 * encodes an event as JSON, and its reader parses it. No reader stores its position.
 */
import { setTimeout as sleep } from "node:timers/promises";

export type ProductName = "quorate" | "redis" | "table";

export interface Payload {
  /** When the event was published, in µs of the machine's monotonic clock. */
  readonly at: number;
  readonly text: string;
}

export interface Product {
  create(): Promise<unknown>;
  publish(payload: Payload): Promise<unknown>;
  publishMany(payloads: readonly Payload[]): Promise<unknown>;
  /** Calls `onEvent` with the number of events up to this one, until `signal` aborts. */
  read(onEvent: (payload: Payload, count: number) => void, signal: AbortSignal): Promise<void>;
  delete(): Promise<unknown>;
}

export const EVENT_BYTES = 200;
const READ_AT_ONCE = 5_000;
const CONNECTIONS = 8;

/** Each function connects, and returns a function that names a log. */
export const PRODUCTS: Readonly<
  Record<ProductName, (url: string) => Promise<(name: string) => Product>>
> = {
  quorate: async (url) => {
    const { connect } = await import("../../src/sdk/index.ts");
    const q = await connect(url);
    return (name) => {
      const topic = q.topic<Payload>(name);
      return {
        create: () => topic.explain(),
        publish: (payload) => topic.publish(payload),
        publishMany: (payloads) => topic.publishMany(payloads.map((payload) => ({ payload }))),
        read: async (onEvent, signal) => {
          for await (const { payload, position } of topic.read({ signal }))
            onEvent(payload, position + 1);
        },
        delete: () => topic.delete({ timeoutMs: 60_000 }),
      };
    };
  },

  redis: async (url) => {
    const { Redis } = await import("ioredis");
    // Concurrent commands then share a write, and with it a flush.
    const redis = new Redis(url, { enableAutoPipelining: true });
    return (name) => ({
      create: () => redis.ping(),
      publish: (payload) => redis.xadd(name, "*", "e", JSON.stringify(payload)),
      publishMany: (payloads) =>
        redis
          .pipeline(payloads.map((each) => ["xadd", name, "*", "e", JSON.stringify(each)]))
          .exec(),
      read: async (onEvent, signal) => {
        const reader = new Redis(url);
        for (let [last, count] = ["0", 0]; !signal.aborted;) {
          const reply = await reader.xread(
            "COUNT",
            READ_AT_ONCE,
            "BLOCK",
            100,
            "STREAMS",
            name,
            last,
          );
          for (const [id, [, json = ""]] of reply?.[0]?.[1] ?? []) {
            onEvent(JSON.parse(json) as Payload, ++count);
            last = id;
          }
        }
        reader.disconnect();
      },
      delete: () => redis.del(name),
    });
  },

  table: async (url) => {
    const { default: pg } = await import("pg");
    const pool = new pg.Pool({ connectionString: url, max: CONNECTIONS });
    return (name) => {
      const insert = { name, text: `insert into ${name} (payload) values ($1)` };
      const select = `select id, payload from ${name} where id > $1 order by id limit ${READ_AT_ONCE}`;
      const publish = (payload: Payload): Promise<unknown> =>
        pool.query({ ...insert, values: [JSON.stringify(payload)] });
      return {
        create: () => pool.query(`create table ${name} (id bigserial primary key, payload text)`),
        publish,
        publishMany: (payloads) => Promise.all(payloads.map(publish)),
        // This reader skips a row that commits after a later one. A correct reader would cost more.
        read: async (onEvent, signal) => {
          for (let last = 0; !signal.aborted; await sleep(20)) {
            const { rows } = await pool.query<{ id: string; payload: string }>(select, [last]);
            for (const { id, payload } of rows)
              onEvent(JSON.parse(payload) as Payload, (last = Number(id)));
          }
        },
        delete: () => pool.query(`drop table ${name}`),
      };
    };
  },
};
