/** Runs the fault table for handlers on Redis. With `--effort 6`, each fault has all its lengths. */
import { clientsIn, EXECUTOR_MODE } from "../../backends/postgres/executor-mode.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { isFull } from "../../support/effort.ts";
import { faultTable, type TableBackend } from "./fault-table.ts";

async function open(): Promise<TableBackend> {
  const server = await startRedis();
  const clients = clientsIn(EXECUTOR_MODE, server.url);
  const q = await clients.connect(server.url);
  return {
    q,
    connect: clients.connect,
    urlFor: async (username) => {
      await server.command("ACL", "SETUSER", username, "on", ">secret", "~*", "&*", "+@all");
      return Object.assign(new URL(server.url), { username, password: "secret" }).href;
    },
    allowLogin: (user, isAllowed) =>
      server.command("ACL", "SETUSER", user, isAllowed ? "on" : "off"),
    close: async () => {
      await Promise.all([q.close(), clients.close()]);
      await server.stop();
    },
  };
}

faultTable("Redis", open, redisMissing, isFull);
