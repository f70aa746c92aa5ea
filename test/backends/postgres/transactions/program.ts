/**
 * A process that kills itself right after committing a transaction or relaying a message. The
 * arguments are the database URL, then either `commit LIBRARY` or `relay RECEIVER_URL`.
 */
import { connect, define } from "../../../../src/sdk/index.ts";
import { libraries } from "./libraries.ts";

const [url = "", task, name = ""] = process.argv.slice(2);
const q = await connect(url);

if (task === "commit") {
  const db = await libraries[name]?.(url);
  await db?.transaction(async (tx, run) => {
    await run(`insert into notes values ('killed ${name}')`);
    await q.queue(["killed", name]).add("job", { tx });
  });
  process.kill(process.pid, "SIGKILL");
} else {
  q.outbox(define.outbox("relayed", { claimMs: 500 })).relay(async ({ id }) => {
    await fetch(name, { headers: { id } });
    process.kill(process.pid, "SIGKILL");
  });
}
