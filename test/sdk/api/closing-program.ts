/**
 * A program that receives SIGTERM while it holds a lock. With the argument `handles`, it installs
 * its own signal handler. With `leaves`, it relies on `closeOn` alone.
 */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "quorate";

const q = await connect("memory:", { closeOn: ["SIGTERM"] });
const other = await connect("memory:", { closeOn: ["SIGTERM"] });
// Keeps the process alive, as a listening server would.
const listening = setInterval(() => {}, 1_000);
if (process.argv[2] === "handles")
  process.once("SIGTERM", () => {
    void Promise.all([q.close(), other.close()]).then(() => clearInterval(listening));
  });
await other.lock("a").acquire();
// A handler still needs the other connection, which has no worker to wait for.
if (process.argv[2] === "leaves") {
  await q.queue("a").add(1);
  await new Promise<void>((begun) => {
    q.queue("a").work(async () => {
      begun();
      await once(process, "SIGUSR2");
      await sleep(100);
      await other
        .queue("a")
        .add(2)
        .catch((error: unknown) => process.send?.(String(error)));
    });
  });
}
await q.lock("a").run(async ({ signal }) => {
  process.send?.("works");
  await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
  await new Promise(setImmediate);
  process.send?.("has ended its work");
});
