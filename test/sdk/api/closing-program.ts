/** A program that is told to end while it works: `closing-program.js handles|leaves`, whether it handles the signal itself. */
import { connect } from "../../../src/sdk/index.ts";

const q = await connect("memory:", { closeOn: ["SIGTERM"] });
const other = await connect("memory:", { closeOn: ["SIGTERM"] });
// As a server that listens: without the signal it would go on for ever.
const listening = setInterval(() => {}, 1_000);
if (process.argv[2] === "handles")
  process.once("SIGTERM", () => {
    void Promise.all([q.close(), other.close()]).then(() => clearInterval(listening));
  });
await other.lock("a").acquire();
await q.lock("a").run(async ({ signal }) => {
  process.send?.("works");
  await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
  await new Promise(setImmediate);
  process.send?.("has ended its work");
});
