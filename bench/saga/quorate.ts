/** Quorate's side. It uses only the public API. */
import { connect, define, steps } from "../../src/sdk/index.ts";
import { type Product, type ProductContext, SLEEPERS } from "./product.ts";

/** An overloaded backend must show as a low rate, and not as an outage. */
const PATIENT = { timeoutMs: 60_000 };
const WORKING = { concurrency: 256 };

const Bench = define.saga<number>("bench");
const Sleepers = define.saga<number>(SLEEPERS);
const compensate = (): void => {};

export async function open({ url, step }: ProductContext): Promise<Product> {
  const q = await connect(url);
  const [runs, sleepers] = [q.saga(Bench), q.saga(Sleepers)];
  const three = steps(Bench)
    .step("reserve", { run: ({ input }) => step(input), compensate })
    .step("charge", { run: ({ results }) => step(results.reserve), compensate })
    .step("ship", { run: ({ results }) => step(results.charge), compensate });
  const sleeping = steps(Sleepers)
    .step("reserve", { run: ({ input }) => step(input), compensate })
    .sleep("wait", { delayMs: 86_400_000 })
    .step("ship", { run: ({ results }) => step(results.reserve), compensate });
  runs.work(three, WORKING);
  let sleepersWork: unknown;
  return {
    run: async (input) => {
      const result = await (await runs.start(input, PATIENT)).result();
      return result.ok ? result.results["ship"] : result.why;
    },
    startSleeper: (input) => {
      sleepersWork ??= sleepers.work(sleeping, WORKING);
      return sleepers.start(input, PATIENT);
    },
  };
}
