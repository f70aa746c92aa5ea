/** The methods of the dispatch in the protocol and the CLI. */
import * as z from "zod";
import { ID_LENGTH_MAX, YEAR_MS } from "../../kit/values/arguments.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  bulkDeletion,
  explains,
  itemDeletion,
  read,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import { notFound } from "../../kit/object/results.ts";
import { waitIfAsked } from "../contention/methods.ts";
import { dispatchDescriptor } from "./descriptor.ts";
import { dispatch, type DispatchExplanation, type DispatchHandle } from "./dispatch.ts";
import { CANDIDATES_MAX } from "./procedures.ts";
import type { Offer, TakerRefused } from "./taker.ts";

const anyId = is.word.max(ID_LENGTH_MAX);
const periodMs = is.positive.max(YEAR_MS);
const job = anyId.describe("the id of the job");
const taker = anyId.describe("the id of the candidate");
const keepMs = periodMs.optional().describe("how long an ended job is kept; default 1 hour");
const payload = is.userValue.optional();
const offerId = z.string().describe("the id of the offer");
const token = z.int().describe("the fencing token");

const response = {
  job,
  taker,
  offerId: anyId.optional().describe("respond only to the offer with this id"),
};
const hold = { id: offerId, expiresAt: is.instant, token };
const REFUSALS = [
  "expired",
  "taken",
  "completed",
  "cancelled",
  "not-found",
  "not-offered",
] as const;
const winner = { taker: z.string().optional().describe("the candidate that accepted the job") };
/** The refusals of a response to an open offer. */
const offerRefused = is.refused(REFUSALS, winner);
/** The refusals of a change to an accepted job. */
const holdRefused = is.refused([...REFUSALS, "not-accepted"], winner);

const handle = (at: Target, keepMs?: number): DispatchHandle => dispatch(at, at.name, { keepMs });

type OfferRefused = TakerRefused & { readonly reason: (typeof REFUSALS)[number] };

/** `accept` and `decline` need an open offer, so they never refuse with `not-accepted`. */
function ofOpenOffer<T extends { readonly ok: true }>(
  result: Promise<T | TakerRefused>,
): Promise<T | OfferRefused> {
  return result as Promise<T | OfferRefused>;
}

type OfferData = Pick<Offer, "id" | "job" | "accepted" | "expiresAt" | "token" | "payload">;

function dataOf({ id, job, accepted, expiresAt, token, payload }: Offer): OfferData {
  return { id, job, accepted, expiresAt, token, payload };
}

export const dispatchApi: Api = {
  descriptor: dispatchDescriptor,
  explanation: explains<DispatchExplanation>()(
    is.object({
      ...is.explanation,
      offered: is.count.describe("how many offers wait for a response"),
      taken: is.count.describe("how many takers are busy with a job"),
    }),
  ),
  methods: {
    offer: write({
      summary: "find a taker for a job",
      cost: "2 round trips, 1 flush, 1 watch",
      positional: ["job"],
      waits: true,
      creates: true,
      input: {
        job,
        to: z.array(anyId).max(CANDIDATES_MAX).describe("the candidates, best first"),
        respondMs: periodMs.describe("how long each candidate has to respond"),
        holdMs: periodMs.optional().describe("how long the taker holds the job; default 1 hour"),
        payload: payload.describe("job data that candidates can read"),
        keepMs,
        waitMs: is.waitMs,
      },
      result: z.union([
        is.ok({ ...is.accepted.shape, taker }),
        is.refused(["nobody", "cancelled", "pending"]),
      ]),
      call: (at, { job, keepMs, ...search }) =>
        handle(at, keepMs).offer(job, { ...search, ...at.options }),
    }),
    current: read({
      summary: "show the offer or job that a taker has, or wait for one",
      cost: "1 or 2 round trips; 1 watch if it has to wait",
      positional: ["taker"],
      waits: true,
      input: { taker, waitMs: waitIfAsked },
      result: z.union([
        is.ok({ ...hold, job, accepted: z.boolean(), token: token.optional(), payload }),
        is.refused(["not-found"]),
      ]),
      call: async (at, { taker, waitMs }) => {
        const offer = await handle(at).current(taker, { waitMs, ...at.options });
        return offer ? { ok: true as const, ...dataOf(offer) } : notFound(`offer for ${taker}`);
      },
    }),
    accept: write({
      summary: "take an offered job",
      positional: ["job", "taker"],
      idempotent: true,
      input: response,
      result: z.union([is.ok({ ...is.accepted.shape, ...hold }), offerRefused]),
      call: (at, { job, taker, offerId }) =>
        ofOpenOffer(handle(at).accept(job, taker, { offerId, ...at.options })),
    }),
    decline: write({
      summary: "pass an offer on to the next candidate",
      positional: ["job", "taker"],
      input: response,
      result: z.union([is.accepted, offerRefused]),
      call: (at, { job, taker, offerId }) =>
        ofOpenOffer(handle(at).decline(job, taker, { offerId, ...at.options })),
    }),
    extend: write({
      summary: "move the deadline of an accepted job",
      positional: ["job", "taker"],
      input: {
        ...response,
        holdMs: periodMs
          .optional()
          .describe("how long the hold lasts from now; default as offered"),
      },
      result: z.union([is.ok(hold), holdRefused]),
      call: (at, { job, taker, ...options }) =>
        handle(at).extend(job, taker, { ...options, ...at.options }),
    }),
    complete: write({
      summary: "end an accepted job and free its taker",
      positional: ["job", "taker"],
      idempotent: true,
      input: response,
      result: z.union([is.accepted, holdRefused]),
      call: (at, { job, taker, offerId }) =>
        handle(at).complete(job, taker, { offerId, ...at.options }),
    }),
    release: write({
      summary: "give an accepted job to the remaining candidates",
      positional: ["job", "taker"],
      input: response,
      result: z.union([is.accepted, holdRefused]),
      call: (at, { job, taker, offerId }) =>
        handle(at).release(job, taker, { offerId, ...at.options }),
    }),
    cancel: write({
      summary: "cancel a job permanently and free its taker",
      positional: ["job"],
      idempotent: true,
      input: { job, keepMs },
      result: z.union([
        is.ok({ ...is.accepted.shape, ...winner }),
        is.refused(["completed"], winner),
      ]),
      call: (at, { job, keepMs }) => handle(at, keepMs).cancel(job, at.options),
    }),
    get: read({
      summary: "show the state of a job",
      positional: ["job"],
      input: { job },
      result: z.union([
        is.ok({
          job,
          state: z.enum(["offered", "waiting", "taken", "completed", "cancelled", "nobody"]),
          changedAt: is.instant,
          taker: z.string().optional().describe("the candidate that has the offer or the job"),
          expiresAt: is.instant.optional(),
          asked: z.array(z.string()).describe("the candidates that have had the offer"),
          remaining: z.array(z.string()),
          payload,
        }),
        is.refused(["not-found"]),
      ]),
      call: async (at, { job }) => {
        const found = await handle(at).get(job, at.options);
        return found ? { ok: true as const, ...found } : notFound(`job ${job}`);
      },
    }),
    delete: write({
      ...itemDeletion,
      summary: "delete a job that has ended",
      cost: "2 round trips, 1 flush",
      positional: ["job"],
      input: { job },
      call: (at, { job }) => handle(at).delete(job, at.options),
    }),
    deleteAll: bulkDeletion("delete all ended jobs", "3 round trips for 32 jobs", handle),
  },
  streams: {
    offersFor: stream({
      summary: "follow the offers for a taker",
      cost: "1 watch, up to 2 round trips for each offer",
      positional: ["taker"],
      input: { taker },
      async *call(at, { taker }) {
        for await (const offer of handle(at).offersFor(taker, at.options)) yield dataOf(offer);
      },
    }),
    follow: stream({
      summary: "follow a job until it has ended",
      positional: ["job"],
      input: { job },
      call: (at, { job }) => handle(at).follow(job, at.options),
    }),
    watch: stream({
      summary: "show the totals, then each change",
      cost: "1 poll a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
};
