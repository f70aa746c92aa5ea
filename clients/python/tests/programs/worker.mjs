/** The counterpart of worker.py in the TypeScript SDK. Arguments: URL, namespace, folder. */
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "quorate";

const [url, namespace, folder] = process.argv.slice(2);
const record = (event) => appendFileSync(`${folder}/events`, `${process.pid} ${event}\n`);

async function handle() {
  record("start");
  while (!existsSync(`${folder}/proceed`)) await sleep(20);
  await sleep(20);
  record("end");
  return "typescript";
}

const q = await connect(url);
process.once("SIGTERM", () => void q.close());
q.namespace(namespace)
  .queue("shared", { concurrency: 3, claimMs: 4_000, keepResultMs: 600_000 })
  .work(handle, { concurrency: 2 });
record("ready");
