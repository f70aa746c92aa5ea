/**
 * DBOS's side. It calls the workflow directly, which is its fastest way: the run stays in the calling
 * process, and neither a queue nor the result is polled.
 */
import { DBOS } from "@dbos-inc/dbos-sdk";
import { itemsOf, type Product, type ProductContext } from "./product.ts";

/** The connections of all processes together. The default is 10 for each process. */
const CONNECTIONS = 64;

// DBOS uses `pg` in a deprecated way, which would print a warning in each process.
process.noDeprecation = true;

export async function open({ url, at, processes, step }: ProductContext): Promise<Product> {
  const run = DBOS.registerWorkflow(
    async (input: number) => {
      const reserved = await DBOS.runStep(() => step(input), { name: "reserve" });
      const charged = await DBOS.runStep(() => step(reserved), { name: "charge" });
      return await DBOS.runStep(() => step(charged), { name: "ship" });
    },
    { name: "bench" },
  );
  const fanOut = DBOS.registerWorkflow(
    (input: number) =>
      Promise.all(itemsOf(input).map((item) => DBOS.runStep(() => step(item), { name: "item" }))),
    { name: "fan-out" },
  );
  DBOS.setConfig({
    name: "bench",
    systemDatabaseUrl: url,
    systemDatabasePoolSize: Math.max(10, Math.ceil(CONNECTIONS / processes)),
    executorID: `process-${at}`,
    enableOTLP: false,
    logLevel: "error",
  });
  await DBOS.launch();
  return { run: (input) => run(input), fanOut: (input) => fanOut(input) };
}
