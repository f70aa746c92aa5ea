/** Runs a schedule that adds one job in each run. With the argument `broken`, runs and jobs fail. */
import { connect } from "../../src/sdk/index.ts";

const q = await connect();
const [retry, options] = [{ attempts: 1 }, { onError: (): void => {} }];
const work = (): void => {
  if (process.argv[2] === "broken") throw new Error("the disk is full");
};
const exports = q.queue("exports", { retry });
exports.work(work, options);
q.schedule("report", { everyMs: 86_400_000, retry }).work(
  () => exports.add(null).then(work),
  options,
);
