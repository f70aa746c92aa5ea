/** Describes the saga for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/descriptor.ts";
import { changeResult, listInput, readMethod, writeMethod } from "../../kit/descriptor.ts";
import * as is from "../../kit/schema.ts";
import { SAGA } from "./definition.ts";
import { RUN_STATES } from "./layout.ts";
import { saga } from "./saga.ts";

const { integer, json, list, optional, text, withHelp: means } = is;
const one = { positional: ["id"] } as const;
const watches = { ...one, cost: "1 round trip, 1 watch" } as const;
const withReason = { id: text, reason: means("the reason, for the run's record", optional(text)) };

export const sagaDescriptor: Descriptor = {
  ...SAGA,
  mechanism: "agreement",
  createdBy: ["start"],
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
    "a run ends done or compensated, or it needs attention; if it turns back, each step that may have begun is compensated",
  failureModes: [
    "a step or compensation can run twice, with the same key: the receiver must deduplicate",
    "a step that timed out can reach its receiver after its compensation: the receiver needs a guard",
    "other runs see the effects of a run that has not finished, unless they take the same semantic lock",
    "a run that needs attention keeps its locks, and stays until an operator resolves it",
    "a step that no worker has waits for an hour, and then fails",
    "the input, results and signals of a run are limited to 256 KiB together",
  ],
  layout: [
    "saga/<name>/R<id>: JSON record of a run",
    "saga/<name>/S<state>…<id>: index by state; keys with a lowercase letter hold jobs, as in a queue",
    "saga-lock/<lock>/<ticket>: a run that holds a semantic lock or waits for it",
  ],
  methods: {
    start: writeMethod(
      "start a run; the CLI does not check the input, and keeps the run for 24 hours",
      json,
      { input: json, id: means("start nothing if a run has this id", optional(text)) },
      { positional: ["input"] },
    ),
    list: readMethod("list runs", list(json), listInput(...RUN_STATES), {
      cost: "2 round trips for 32 runs",
    }),
    get: readMethod("show a run, and what it waits for", optional(json), { id: text }, one),
    follow: readMethod(
      "show a run until it has finished",
      json,
      { id: text },
      { ...watches, streams: true },
    ),
    result: readMethod(
      "wait until a run has finished or needs attention",
      json,
      { id: text, waitMs: means("how long to wait", optional(integer)) },
      { ...watches, waits: true },
    ),
    explain: readMethod(
      "count the runs in each state, and show the workers",
      json,
      {},
      { cost: "2 round trips" },
    ),
    watch: readMethod(
      "show the counts whenever they change",
      json,
      {},
      { streams: true, cost: "2 round trips a second" },
    ),
    signal: writeMethod(
      "send a signal to a run",
      changeResult,
      { id: text, name: text, value: json },
      { positional: ["id", "name", "value"] },
    ),
    cancel: writeMethod(
      "compensate a run that has not reached its pivot",
      changeResult,
      withReason,
      { ...one, preview: "get" },
    ),
    retry: writeMethod(
      "repeat the failed step of a run that needs attention",
      changeResult,
      { id: text },
      one,
    ),
    retryAll: writeMethod(
      "retry all runs that need attention",
      integer,
      {},
      { cost: "2 round trips for 32 runs", isBulk: true, preview: "explain" },
    ),
    skip: writeMethod(
      "continue a run that needs attention without its failed step",
      changeResult,
      { id: text, result: means("the result that later steps see", optional(json)) },
      { ...one, preview: "get" },
    ),
    compensate: writeMethod(
      "undo a run that needs attention, even after its pivot",
      changeResult,
      withReason,
      { ...one, preview: "get" },
    ),
    delete: writeMethod(
      "delete a run that has finished or needs attention, without compensating it",
      changeResult,
      { id: text },
      { ...one, deletes: true, preview: "get" },
    ),
  },
  examples: [
    "orders start '{\"cents\":500}' --id order-7",
    "orders signal order-7 approved true",
    "orders list --state needs-attention",
    "orders cancel order-7 --reason duplicate --yes",
  ],
  lists: true,
  handle: saga,
  inspectOptions: {},
};
