/** A process that kills itself at the worst moment. Arguments: url, what to do, and a library or the url of a receiver. */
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
