/** A child process of the load generator. */
import { connect } from "../../../src/sdk/index.ts";
import { CALLERS, type Load, type LoadRequest, type Tally } from "./load-generator.ts";

const [url, number] = process.argv.slice(2);
const q = await connect(url);
const limit = q.limit("crowd", { rate: "1000000/s", onOutage: "closed" });
const queue = q.queue("crowd");
let worker: unknown;
let worked = 0;

const LOADS: Readonly<Record<Load, (caller: number) => Promise<unknown>>> = {
  lock: () => q.lock("crowd").run(() => {}),
  limit: async () => {
    const result = await limit.allow("all", { timeoutMs: 10_000 });
    if (!result.ok) throw new Error(JSON.stringify(result));
  },
  queue: (caller) => {
    worker ??= queue.work(() => void worked++, { concurrency: 64 });
    return queue.add(caller);
  },
};

async function run({ load, ms }: LoadRequest): Promise<Tally> {
  const end = performance.now() + ms;
  const errors: string[] = [];
  let operations = 0;
  const callers = Array.from({ length: CALLERS }, async (_, at) => {
    do {
      await LOADS[load](Number(number) * CALLERS + at).then(
        () => operations++,
        (error: unknown) => errors.push(String(error)),
      );
    } while (performance.now() < end);
  });
  await Promise.all(callers);
  return { operations, errors };
}

process.on("message", async (request: LoadRequest | "worked") => {
  process.send?.(request === "worked" ? worked : await run(request));
});
process.once("disconnect", () => process.exit());
process.send?.("ready");
