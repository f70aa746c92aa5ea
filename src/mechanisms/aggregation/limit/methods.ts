/**
 * The methods of the rate limit in the protocol and the CLI.
 *
 * There is no `onOutage` here: an outage is an error, and the caller applies its own policy. The
 * caller needs that policy anyway, because this server can be unreachable too.
 */
import * as z from "zod";
import { fail } from "../../../base/errors.ts";
import { TIMEOUT_MS } from "../../../contract/keyspace.ts";
import { pageOf, paging, scanPage } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, read, stream, type Target, write } from "../../kit/methods/method.ts";
import type { Name } from "../../kit/values/name.ts";
import type { Deleted } from "../../kit/object/results.ts";
import type { LimitedRate } from "./calendar.ts";
import { limitDescriptor } from "./descriptor.ts";
import { ALGORITHMS, type LimitExplanation } from "./explanation.ts";
import { limit, type LimitHandle } from "./limit.ts";
import type { LimitOptions } from "./policy.ts";
import type { Admitted, NotAdmitted } from "./result.ts";

const rate = is.word
  .regex(
    /^(0|[1-9]\d{0,14})\/(([1-9]\d*)?(s|min|h|d)|month)$/,
    "expected a rate such as 100/min or 5/15min",
  )
  .describe("calls per period, such as 100/min, 5/15min or 1000/month") as unknown as z.ZodType<
  LimitedRate,
  string
>;
const burst = is.positive.optional().describe("calls allowed at once after an idle period");

/** Each call states its rate. Usage is counted separately for each period and algorithm. */
const ofKey = {
  key: z
    .union([
      is.text.min(1),
      z
        .array(z.union([is.word, z.number()]))
        .min(1)
        .max(32),
    ])
    .describe("whose calls are counted: text, or a list of parts"),
  rate,
  timeZone: is.word
    .optional()
    .describe("with a rate per d or month: the zone of its calendar; default UTC"),
  burst,
  algorithm: z
    .enum(["token-bucket", "sliding-log", "sliding-counter", "fixed-window"])
    .optional()
    .describe("how calls are counted; default token-bucket"),
  within: is
    .object({ rate, burst })
    .optional()
    .describe("a second limit, shared by the keys that differ only in their last part"),
};
const ofCall = {
  ...ofKey,
  cost: is.positive.optional().describe("how many calls this call counts as; default 1"),
  blockMs: is.positive.optional().describe("how long to refuse a key that has exceeded its rate"),
};

const remaining = is.count.describe("how many more calls would be admitted now");
const headers = z.record(z.string(), z.string()).describe("RateLimit headers for your response");
const retryAfterMs = is.durationMs.describe("when a retry is admitted, unless others come first");
const limited = is.refused(["limited"], { retryAfterMs, remaining, headers });
const admission = z.union([is.ok({ remaining, headers }), limited]);
const reservation = z.union([
  is.ok({ id: z.string().describe("pass it to settle"), remaining, headers }),
  limited,
]);

const state = z.enum(["limited", "free"]);
const rateInUse = {
  rate: z.string(),
  burst,
  algorithm: z.enum(ALGORITHMS),
  isGroup: z.boolean().describe("it belongs to within"),
};
const keyInUse = {
  key: z.array(z.string()),
  state,
  remaining,
  retryAt: is.instant.optional(),
  ...rateInUse,
};

const handle = (at: Target, options: Omit<LimitOptions, "onOutage">): LimitHandle =>
  limit(at, at.name, { ...options, onOutage: "closed" });

/** Replaces the limit's 1 s timeout with the general default, because here a timeout throws. */
const patient = ({ options }: Target): Target["options"] => ({
  ...options,
  timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
});

function admissionOf(at: Target, result: Admitted | NotAdmitted): z.output<typeof admission> {
  if (result.ok) return { ok: true, remaining: result.remaining, headers: result.headers };
  if (result.reason === "limited") return { ...result, reason: "limited" };
  throw outageError(at, "Admit or refuse the call by your own policy. It may have been counted.");
}

function outageError(at: Target, remedy: string): Error {
  const what = "the backend did not answer in time, is full, is damaged, or has moved";
  return fail("UNAVAILABLE", { object: `limit ${at.name}`, what, remedy, outcome: "indefinite" });
}

/** With the wrong period or algorithm, a reset finds no key. So its refusal names the rates in use. */
async function reset(at: Target, target: LimitHandle, key: Name): Promise<Deleted> {
  const result = await target.reset(key, at.options);
  if (result.ok) return result;
  const rates = (await target.explain(at.options).catch(() => undefined))?.rates;
  if (rates === undefined) return result;
  const used = rates.filter(({ isGroup }) => !isGroup).map((r) => `${r.rate} (${r.algorithm})`);
  return { ...result, why: `${result.why}; rates in use: ${used.join(", ") || "none"}` };
}

export const limitApi: Api = {
  descriptor: limitDescriptor,
  explanation: explains<LimitExplanation>()(
    is.object({
      ...is.explanation,
      keys: is.count.describe("the keys with recorded usage"),
      rates: z.array(is.object(rateInUse)),
      limited: z
        .array(is.object(keyInUse))
        .describe("up to 20 of the keys that are at their limit"),
      isComplete: z.boolean().describe("false if further keys may be at their limit"),
    }),
  ),
  methods: {
    allow: write({
      summary: "admit a call now if the rate allows it",
      creates: true,
      positional: ["key"],
      input: ofCall,
      result: admission,
      call: async (at, { key, cost, ...options }) =>
        admissionOf(at, await handle(at, options).allow(key, { cost, ...patient(at) })),
    }),
    wait: write({
      summary: "wait until the rate allows a call; refuse at once if that takes too long",
      creates: true,
      waits: true,
      positional: ["key"],
      input: { ...ofCall, waitMs: is.waitMs },
      result: admission,
      call: async (at, { key, cost, waitMs, ...options }) =>
        admissionOf(at, await handle(at, options).wait(key, { cost, waitMs, ...patient(at) })),
    }),
    reserve: write({
      summary: "admit a call now by an estimate of its cost, which settle corrects",
      creates: true,
      positional: ["key"],
      input: ofCall,
      result: reservation,
      call: async (at, { key, cost, ...options }) => {
        const result = await handle(at, options).reserve(key, { cost, ...patient(at) });
        const admitted = admissionOf(at, result);
        return admitted.ok ? { ...admitted, id: result.ok ? result.id : "" } : admitted;
      },
    }),
    settle: write({
      summary: "book the true cost of a reservation; each repeated call books the difference again",
      creates: true,
      positional: ["key", "id"],
      input: {
        ...ofKey,
        id: is.word.describe("the id that reserve has returned"),
        cost: is.count.describe("the true cost; 0 cancels the reservation"),
      },
      result: is.accepted,
      call: async (at, { key, id, cost, ...options }) => {
        const result = await handle(at, options).settle(key, id, cost);
        if (result.ok) return result;
        throw outageError(
          at,
          "The cost may have been booked. Repeat the call only if it may count twice.",
        );
      },
    }),
    get: read({
      summary: "show what a key has left, without using any of it",
      positional: ["key"],
      input: ofKey,
      result: is.ok({
        key: z.string(),
        rate: z.string(),
        remaining,
        resetMs: is.durationMs.describe("when the full capacity is available again"),
      }),
      call: async (at, { key, ...options }) => ({
        ok: true,
        ...(await handle(at, options).get(key, at.options)),
      }),
    }),
    list: read({
      summary: "list the keys in use",
      cost: "2 round trips for up to 512 keys",
      input: { state: state.optional(), ...paging },
      result: pageOf(keyInUse),
      call: (at, { state, limit, after }) =>
        scanPage(
          at,
          handle(at, { rate: "1/s" }).list({ after, ...at.options }),
          limit,
          (key) => key.state === (state ?? key.state),
        ),
    }),
    reset: write({
      summary: "clear the usage and the block of a key",
      destructive: true,
      preview: "get",
      positional: ["key"],
      input: ofKey,
      result: z.union([is.ok(), is.refused(["not-found"])]),
      call: (at, { key, ...options }) => reset(at, handle(at, options), key),
    }),
  },
  streams: {
    follow: stream({
      summary: "show what a key has left, then each change",
      cost: "1 round trip a second",
      positional: ["key"],
      input: ofKey,
      call: (at, { key, ...options }) => handle(at, options).follow(key, at.options),
    }),
    watch: stream({
      summary: "show the rates and the keys at their limit, then each change",
      cost: "2 to 4 round trips a second",
      input: {},
      call: (at) => handle(at, { rate: "1/s" }).watch(at.options),
    }),
  },
};
