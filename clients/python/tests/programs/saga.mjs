/** Runs a saga whose job step needs a worker of "pdfs". Arguments: URL, namespace. */
import { connect, define, steps } from "quorate";

const [url, namespace] = process.argv.slice(2);
const Pdfs = define.queue("pdfs");
const Reports = define.saga("reports");

const report = steps(Reports)
  .step("draft", { run: ({ input }) => `draft of ${String(input)}`, compensate: () => {} })
  .job("render", { queue: Pdfs, payload: ({ results }) => results.draft })
  .signal("approval", { timeoutMs: 600_000 });

const q = await connect(url);
q.namespace(namespace).saga(Reports).work(report);
