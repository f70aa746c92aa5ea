/** A worker process for the test to kill. Each item calls the test, and waits for the reply. */
import { connect, define, JobError, type StepContext, steps } from "../../../../src/sdk/index.ts";

export type Call = Pick<StepContext, "action" | "key"> & { readonly index: number };

const waiting: ((isAccepted: unknown) => void)[] = [];
process.on("message", (isAccepted) => waiting.shift()?.(isAccepted));
process.once("disconnect", () => process.exit());

async function call({ action, key, index }: Call): Promise<number> {
  process.send?.({ action, key, index } satisfies Call);
  if (await new Promise((resolve) => waiting.push(resolve))) return index;
  throw new JobError("declined", { retry: false });
}

const Invite = define.saga<number>("invite", { claimMs: 1_000 });
const list = steps(Invite).each("all", {
  items: ({ input: length }) => Array.from({ length }, (_, index) => `user-${index}`),
  concurrency: 64,
  run: call,
  compensate: call,
});
const q = await connect();
await q.saga(Invite).work(list, { onError: () => {} }).done;
