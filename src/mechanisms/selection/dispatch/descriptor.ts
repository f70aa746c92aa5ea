/** Describes the dispatch for the docs, the CLI and `explain`. */
import {
  type Descriptor,
  type Method,
  readMethod,
  writeMethod,
  streamMethod,
} from "../../kit/descriptor.ts";
import type { Schema } from "../../kit/schema.ts";
import { flag, integer, json, list, withHelp, optional, shape, text } from "../../kit/schema.ts";
import { DISPATCH, dispatch } from "./dispatch.ts";

const candidates: Schema<readonly string[]> = {
  accepts: 'names as ann,bob or ["ann","bob"]',
  read: (value) =>
    typeof value === "string" && !value.startsWith("[") ? value.split(",") : list(text).read(value),
};
const result = shape({
  ok: flag,
  duplicate: optional(flag),
  taker: optional(text),
  id: optional(text),
  expiresAt: optional(json),
  token: optional(integer),
  reason: optional(text),
  why: optional(text),
});
const offer = shape({
  job: text,
  id: text,
  accepted: flag,
  expiresAt: json,
  token: optional(integer),
  payload: optional(json),
});
const job = shape({
  state: text,
  changedAt: json,
  taker: optional(text),
  expiresAt: optional(json),
  asked: list(text),
  remaining: list(text),
  payload: optional(json),
});
const search = {
  job: text,
  to: withHelp("the candidates, best first", candidates),
  respondMs: withHelp("how long each candidate has to respond", integer),
  holdMs: withHelp("how long the taker holds the job (default: 1 hour)", optional(integer)),
  payload: withHelp("job data that candidates can read", optional(json)),
};

function response(summary: string, more: Readonly<Record<string, Schema<unknown>>> = {}): Method {
  const offerId = withHelp("respond only to the offer with this id", optional(text));
  return writeMethod(
    summary,
    result,
    { job: text, taker: text, offerId, ...more },
    { positional: ["job", "taker"] },
  );
}

export const dispatchDescriptor: Descriptor = {
  ...DISPATCH,
  mechanism: "selection",
  createdBy: ["offer"],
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
    "a new job can get a free candidate before the jobs that wait for that candidate",
    "a job that is offered again more than keepMs after its end may be done again",
  ],
  layout: [
    "dispatch/<name>/j/<job>: state, candidates, taker, deadline, payload",
    "dispatch/<name>/t/<taker>: the taker's offered or accepted job",
    "dispatch/<name>/w/<length>/<taker>/<time>/<job>: a job that waits for this candidate",
    "dispatch/<name>/j/: marks that a cleanup of ended jobs is scheduled",
  ],
  options: shape({
    keepMs: withHelp("how long an ended job is remembered (default: 1 hour)", optional(integer)),
  }),
  methods: {
    offer: writeMethod("find a taker for a job", result, search, {
      positional: ["job"],
      needs: ["to", "respondMs"],
      waits: true,
      cost: "2 round trips, 1 flush, 1 watch",
    }),
    offersFor: readMethod(
      "follow the offers for a taker",
      offer,
      { taker: text },
      { positional: ["taker"], streams: true, cost: "1 watch, up to 2 round trips for each offer" },
    ),
    current: readMethod(
      "show the offer or job that a taker has",
      offer,
      { taker: text },
      { positional: ["taker"], cost: "1 or 2 round trips" },
    ),
    accept: response("take an offered job"),
    extend: response("move the deadline of an accepted job", {
      holdMs: withHelp("how long the hold lasts from now (default: as offered)", optional(integer)),
    }),
    decline: response("pass an offer on to the next candidate"),
    complete: response("end an accepted job and free its taker"),
    release: response("give an accepted job to the remaining candidates"),
    cancel: writeMethod(
      "cancel a job permanently and free its taker",
      result,
      { job: text },
      { positional: ["job"] },
    ),
    get: readMethod("show the state of a job", job, { job: text }, { positional: ["job"] }),
    follow: readMethod(
      "follow a job until it has ended",
      job,
      { job: text },
      { positional: ["job"], streams: true, cost: "1 round trip, 1 watch" },
    ),
    watch: streamMethod("show the totals, then each change", "1 poll a second"),
  },
  examples: [
    `rides offer ride-1 --to ann,bob --respond-ms 60000 --wait-ms 0 || echo "no taker yet"`,
    "rides decline ride-1 ann",
    "rides accept ride-1 bob",
    "rides complete ride-1 bob",
  ],
  handle: dispatch,
  inspectOptions: {},
};
