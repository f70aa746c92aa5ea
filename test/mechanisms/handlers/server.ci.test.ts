/** Runs the fault table for handlers on a server with authentication. */
import { scryptSync } from "node:crypto";
import type { AuthCommand } from "../../../src/contract/auth.ts";
import { connect } from "../../../src/sdk/index.ts";
import { serve } from "../aggregation/server-process.ts";
import { faultTable } from "./fault-table.ts";

const cleanups: (() => Promise<void>)[] = [];

/** Hashes with a low cost, because the table logs in hundreds of times. */
function cheapHash(password: string): string {
  const salt = Buffer.alloc(16);
  const parts = [salt, scryptSync(password, salt, 32, { N: 2 })];
  return `$scrypt$ln=1,r=8,p=1$${parts.map((each) => each.toString("base64").replaceAll("=", "")).join("$")}`;
}

async function serveWith(password: string): Promise<URL> {
  const { url } = await serve({ after: (cleanup) => void cleanups.push(cleanup) });
  await using q = await connect(url);
  const commands: readonly AuthCommand[] = [
    { kind: "addUser", name: "root", password: cheapHash(password) },
    { kind: "grantRole", name: "root", role: "root" },
    { kind: "enable" },
  ];
  for (const order of commands) await q.commitment.keyspace.call({ kind: "auth", order });
  return new URL(url.replace("//", `//root:${password}@`));
}

faultTable("a server", async () => {
  // A changed password would end the logins of all rows, so a second server refuses them instead.
  const [server, refusing] = await Promise.all([serveWith("right"), serveWith("rotated")]);
  const q = await connect(server.href);
  return {
    q,
    urlFor: () => Promise.resolve(server.href),
    allowLogin: (_row, isAllowed, proxy) =>
      Promise.resolve((proxy.port = Number((isAllowed ? server : refusing).port))),
    close: async () => {
      await q.close();
      for (const cleanup of cleanups) await cleanup();
    },
  };
});
