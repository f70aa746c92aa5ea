/** Describes the saga for the docs, the CLI and `explain`. */
import { tenantTables } from "../../assignment/queue/tenant-views.ts";
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { SAGA } from "./definition.ts";
import { saga } from "./saga.ts";
import { WORKERS } from "../../kit/methods/metric.ts";
import type { SagaExplanation } from "./explanation.ts";

export const sagaDescriptor: Descriptor = {
  ...SAGA,
  mechanism: "agreement",
  layer: "commitment",
  summary: "Runs steps in other systems, and undoes them if the run cannot finish",
  answers: {
    who: "clients that start runs, workers that run their steps, and the systems that the steps call",
    shape: "centralised: each run has one record, and each step runs as a job",
    what: "whether all steps of a run happen, or are all undone",
    how: "a step's compensation is recorded before the step runs; a failure starts them in reverse order",
    failure:
      "another worker repeats the step of an unresponsive worker; a run that can go neither way needs attention",
    speed: "one round trip and flush per step, shared by all runs of a worker",
  },
  guarantee:
    "a run ends done or compensated, or it needs attention; its compensation covers each step that may have begun",
  failureModes: [
    "a step or compensation can run twice, with the same key: the receiver must deduplicate",
    "a step that timed out can reach its receiver after its compensation: the receiver needs a guard",
    "other runs see the effects of a run that has not finished, unless they take the same semantic lock",
    "a run that needs attention keeps its locks, until a retry succeeds or an operator resolves it",
    "a step that no worker has waits for an hour, and then fails",
    "the input, results and signals of a run are limited to 256 KiB together",
    "a child that is done is compensated if its parent compensates",
  ],
  layout: [
    "saga/<name>/R<id>: JSON record of a run",
    "saga/<name>/S<state>…<id>: index by state; keys with a lowercase letter hold jobs, as in a queue",
    "saga/<name>/E<nonce>/<step>/…: the list and the items of an each or child step",
    "saga-lock/<lock>/<ticket>: a run that holds a semantic lock or waits for it",
  ],
  examples: [
    "orders start '{\"cents\":500}' --id order-7",
    "orders signal order-7 approved true",
    "orders list --state needs-attention",
    "orders cancel order-7 --reason duplicate --yes",
  ],
  tables: tenantTables,
  handle: saga,
  find: async (on, name, id, options) => {
    const run = await saga(on, name).get(id, options);
    return run ? [{ id, state: run.state, at: run.endedAt ?? run.startedAt, detail: run.why }] : [];
  },
  inspectOptions: {},
  metrics: [
    {
      name: "quorate_saga_runs",
      help: "Open runs of a saga, by state.",
      read: ({ running, waiting, compensating, needsAttention }: SagaExplanation) => {
        return { running, waiting, compensating, "needs-attention": needsAttention };
      },
    },
    WORKERS,
  ],
};
