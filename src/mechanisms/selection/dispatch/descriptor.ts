/** Describes the dispatch for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { DISPATCH, dispatch } from "./dispatch.ts";

export const dispatchDescriptor: Descriptor = {
  ...DISPATCH,
  mechanism: "selection",
  layer: "commitment",
  summary: "Offers a job to one candidate at a time until one accepts",
  answers: {
    who: "clients that offer or take jobs, through any process",
    shape: "centralised: one record for each job and for each occupied taker",
    what: "which candidate takes a job, when candidates may decline or not respond",
    how: "an offer reserves one candidate until a deadline, and accepting assigns the job in one atomic step",
    failure:
      "the search continues in the backend, and a taker keeps its job until the hold expires",
    speed: "one round trip for each response; a silent candidate costs respondMs",
  },
  guarantee: "no job has two takers, no taker has two jobs, and only an open offer can be accepted",
  failureModes: [
    "a taker that accepts and never returns keeps the job for holdMs",
    "a taker that works past holdMs without extend loses the job to the next candidate: check the token",
    "an offline candidate delays the job by respondMs: offer only to candidates that are online",
    "a job that is offered again more than keepMs after its end may be done again",
  ],
  layout: [
    "dispatch/<name>/j/<job>: state, candidates, taker, deadline, payload",
    "dispatch/<name>/t/<taker>: the taker's offered or accepted job",
    "dispatch/<name>/w/<length>/<taker>/<time>/<job>: a job that waits for this candidate",
    "dispatch/<name>/j/: marks that a cleanup of ended jobs is scheduled",
  ],
  examples: [
    `rides offer ride-1 --to ann,bob --respond-ms 60000 --wait-ms 0 || echo "no taker yet"`,
    "rides decline ride-1 ann",
    "rides accept ride-1 bob",
    "rides complete ride-1 bob",
  ],
  handle: dispatch,
  inspectOptions: {},
};
