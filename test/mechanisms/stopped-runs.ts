/** Helps the tests of stopped workers on slow links. */
import type { OnCommitment } from "../../src/contract/layer.ts";
import { saga } from "../../src/mechanisms/agreement/saga/saga.ts";
import type { WorkOptions } from "../../src/mechanisms/kit/worker.ts";
import { define, steps } from "../../src/sdk/index.ts";
import type { Virtual } from "../../src/testing/index.ts";

/** Starts runs whose outcomes store their inputs again. Returns a function that starts their worker. */
export async function startRuns({ q }: Virtual, count: number, bytes: number, name = "s") {
  const definition = define.saga<string, { only: number }>(name);
  for (let n = 0; n < count; n++) await q.saga(definition).start("p".repeat(bytes));
  const work = (on: OnCommitment, handler: () => Promise<unknown>, options: WorkOptions) => {
    const run = () => handler().then(() => 0);
    return saga(on, definition).work(steps(definition).step("only", { run }), options);
  };
  const open = async () => (await q.saga(definition).explain()).running;
  return { work, open };
}

export const successesIn = (args: unknown): number =>
  JSON.stringify(args).split('"is":"done"').length - 1;
