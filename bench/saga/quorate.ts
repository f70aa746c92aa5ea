/** Quorate's side. It uses only the public API. */
import { connect, define, type Steps, steps } from "../../src/sdk/index.ts";
import { itemsOf, type Product, type ProductContext, SLEEPERS } from "./product.ts";

/** An overloaded backend must show as a low rate, and not as an outage. */
const PATIENT = { timeoutMs: 60_000 };
const WORKING = { concurrency: 256 };

const Bench = define.saga<number>("bench");
const FanOut = define.saga<number, { all: number[] }>("fan-out");
const Locked = define.saga<number>("locked");
const Sleepers = define.saga<number>(SLEEPERS);
const compensate = (): void => {};

export async function open({ url, step }: ProductContext): Promise<Product> {
  const q = await connect(url);
  const [runs, sleepers] = [q.saga(Bench), q.saga(Sleepers)];
  const withThree = (list: Steps<number>) =>
    list
      .step("reserve", { run: ({ input }) => step(input), compensate })
      .step("charge", { run: ({ results }) => step(results.reserve), compensate })
      .step("ship", { run: ({ results }) => step(results.charge), compensate });
  const sleeping = steps(Sleepers)
    .step("reserve", { run: ({ input }) => step(input), compensate })
    .sleep("wait", { delayMs: 86_400_000 })
    .step("ship", { run: ({ results }) => step(results.reserve), compensate });
  const all = steps(FanOut).each("all", {
    items: ({ input }) => itemsOf(input),
    run: ({ item }) => step(item),
    compensate,
    ...WORKING,
  });
  runs.work(withThree(steps(Bench)), WORKING);
  q.saga(Locked).work(withThree(steps(Locked).lock("one", { names: () => ["one"] })), WORKING);
  q.saga(FanOut).work(all, WORKING);
  let sleepersWork: unknown;
  const runOf = (saga: typeof runs) => async (input: number) => {
    const result = await (await saga.start(input, PATIENT)).result();
    return result.ok ? result.results["ship"] : result.why;
  };
  return {
    run: runOf(runs),
    locked: runOf(q.saga(Locked)),
    fanOut: async (input) => {
      const result = await (await q.saga(FanOut).start(input, PATIENT)).result();
      return result.ok ? result.results.all : [result.why];
    },
    startSleeper: (input) => {
      sleepersWork ??= sleepers.work(sleeping, WORKING);
      return sleepers.start(input, PATIENT);
    },
  };
}
