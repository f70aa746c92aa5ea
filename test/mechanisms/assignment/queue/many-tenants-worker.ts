/** A worker process for the test to kill. Each job tells the test, which decides how it ends. */
import { connect } from "quorate";

const waiting = new Map<string, (fails: boolean) => void>();
process.on("message", ([id, fails]: [string, boolean]) => waiting.get(id)?.(fails));
process.once("disconnect", () => process.exit());

const q = await connect(process.env["QUORATE_URL"], { accept: "best-effort" });
process.send?.("connected");
// The worker has no definition, so the caps can come only from the store.
await q.queue<string>("imports").work(
  async ({ id, payload }) => {
    const fails = await new Promise((resolve) => {
      waiting.set(id, resolve);
      process.send?.([id, payload]);
    });
    waiting.delete(id);
    if (fails) throw new Error("the import has failed");
  },
  { concurrency: 16, onError: () => {} },
).done;
