/** Starts one instance, and stops it cleanly at SIGTERM or SIGINT. */
import { once } from "node:events";
import { createServer } from "node:http";
import { getRequestListener } from "@hono/node-server";
import pg from "pg";
import { connect } from "quorate";
import { postgres } from "quorate/postgres";
import { z } from "zod";
import { createApp } from "./app.ts";
import { transactOn } from "./database.ts";
import { exactlyOnce } from "./exactly-once.ts";
import { work } from "./work.ts";

const Environment = z.object({
  DATABASE_URL: z.string(),
  WEBHOOK_SECRET: z.string().min(32),
  JWT_SECRET: z.string().min(32),
  OPS_PASSWORD: z.string().min(32),
  REPORT_CRON: z.string().default("0 * * * *"),
  HOST: z.string().default("127.0.0.1"),
  PORT: z.coerce.number().default(3000),
});
const env = Environment.parse(process.env);

const pool = new pg.Pool({
  connectionString: env.DATABASE_URL,
  max: 16, // Quorate keeps 3
  connectionTimeoutMillis: 10_000,
});
// Without both listeners, a restart of PostgreSQL ends the process.
pool.on("error", (error) => console.error(error.message)); // for idle connections
pool.on("connect", (client) => client.on("error", () => {})); // for those in a transaction
const q = await connect(postgres({ pool }), { service: "saas", logger: console });
const transact = transactOn(pool);

const shutdown = new AbortController();
const effects = exactlyOnce(q, transact, console.log);
const working = work(q, transact, effects, env.REPORT_CRON, shutdown.signal);
const server = createServer(getRequestListener(createApp(q, transact, env, shutdown.signal).fetch));
server.listen(env.PORT, env.HOST, () => console.log("listening"));

await Promise.race([once(process, "SIGTERM"), once(process, "SIGINT"), working]);
console.log("stopping");
shutdown.abort(); // the workers take no more work, and the console ends its streams
server.keepAliveTimeout = 1; // do not wait for a client's next request
setTimeout(() => server.closeAllConnections(), 25_000).unref();
await Promise.all([once(server.close(), "close"), working]);
await q.close(); // after the last request and the last job, and before the pool
await pool.end();
