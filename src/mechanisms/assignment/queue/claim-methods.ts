/** The methods of the protocol and the CLI that run jobs or messages by claim id. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, type Target, write } from "../../kit/methods/method.ts";
import { PAUSE_SCOPES } from "../../kit/worker/snooze.ts";
import { durationMs } from "./add-fields.ts";
import type { ClaimMethods, JobClaim } from "./claim-types.ts";
import { CLAIM_LIMIT_MAX } from "./claims.ts";
import { LOG_LINES_MAX } from "./layout.ts";
import { CLAIM_MS_MIN } from "./policy.ts";

type Optional<S extends z.ZodType> = z.ZodOptional<S>;

export const claimId: z.ZodString = is.word.describe("the claimId that claim has returned");

const claimMs = durationMs
  .min(CLAIM_MS_MIN)
  .optional()
  .describe(
    "how long the claim lasts from now; default: the policy's claimMs (10,000 if unset), or the claim's original one if that is longer",
  );

export const claimInput: Readonly<Record<"limit" | "claimMs" | "waitMs", Optional<z.ZodNumber>>> = {
  limit: is.positive.max(CLAIM_LIMIT_MAX).optional().describe("claim at most this many; default 1"),
  claimMs,
  waitMs: is.waitMs,
};

export const claims: z.ZodType<readonly (Omit<JobClaim<unknown>, "token"> & { token: number })[]> =
  z
    .array(
      is.object({
        claimId: z
          .string()
          .describe("names this claim in extend, complete, fail, snooze and release"),
        id: z.string().describe("the same for all attempts"),
        effectKey: z.string().describe("an idempotency key that no other job has"),
        payload: is.userValue.optional(),
        attempt: is.positive,
        maxAttempts: is.count.describe("it fails for good if the attempt with this number fails"),
        snoozes: is.count.describe("how often it has snoozed"),
        tenant: z.string().optional(),
        key: z.string().optional().describe("its ordering key"),
        addedAt: is.instant,
        lostClaims: is.count.describe("earlier claims that expired; from 2 on, run it alone"),
        token: z.int().describe("a fencing token that grows with each claim"),
        expiresAt: is.instant,
        traceparent: z.string().optional().describe("the W3C trace context of the producer"),
        plannedAt: is.instant.optional().describe("the planned time, if a schedule has added it"),
        attemptTimeoutMs: is.durationMs.optional().describe("the attempt fails after this time"),
      }),
    )
    .describe("empty if waitMs has passed") as z.ZodType as never;

export const CLAIM_COST = "1 round trip, 1 flush; 3 round trips, 2 flushes and 1 watch if it waits";

export const settled: z.ZodType<Awaited<ReturnType<ClaimMethods<unknown>["complete"]>>> = z.union([
  is.accepted,
  is.refused(["lost", "cancelled", "not-found"]),
]);

/** Returns `extend`, `fail`, `snooze` and `release`. `claim` and `complete` differ between the primitives. */
export function claimMethods(
  item: string,
  handle: (at: Target) => Pick<ClaimMethods<unknown>, "extend" | "fail" | "snooze" | "release">,
): Api["methods"] {
  return {
    extend: write({
      summary: `extend the claim on a ${item}, report progress, and learn whether it was cancelled`,
      positional: ["claimId"],
      input: {
        claimId,
        claimMs,
        progress: is.userValue.optional().describe("replaces the progress that get shows"),
        logs: z.array(is.text).max(LOG_LINES_MAX).optional().describe("lines to append to its log"),
      },
      result: z.union([
        is.ok({ expiresAt: is.instant }),
        is.refused(["lost", "cancelled", "timeout", "not-found"]),
      ]),
      call: (at, { claimId, ...options }) =>
        handle(at).extend(claimId, { ...options, ...at.options }),
    }),
    fail: write({
      summary: `record a failed attempt of a claimed ${item}`,
      idempotent: true,
      positional: ["claimId", "error"],
      input: {
        claimId,
        error: is.text.describe("what went wrong; 1,000 characters are kept"),
        stack: is.text.optional().describe("where it went wrong; 1,000 characters are kept"),
        final: z.boolean().optional().describe("make no further attempt"),
        delayMs: durationMs.optional().describe("the delay before the next attempt"),
        at: is.instant.optional().describe("the time of the next attempt"),
      },
      result: settled,
      call: (at, { claimId, error, ...options }) =>
        handle(at).fail(claimId, error, { ...options, ...at.options }),
    }),
    snooze: write({
      summary: `run a claimed ${item} again later; the attempt does not count`,
      idempotent: true,
      positional: ["claimId"],
      input: {
        claimId,
        delayMs: durationMs.optional().describe("how long it waits; give this or at"),
        at: is.instant.optional().describe("when it runs again"),
        pause: z
          .enum(PAUSE_SCOPES)
          .optional()
          .describe("until then, also hold back those with its key or tenant, or all"),
        reason: is.text.optional().describe("why, for get and explain; 200 characters are kept"),
      },
      result: settled,
      call: (at, { claimId, ...options }) =>
        handle(at).snooze(claimId, { ...options, ...at.options }),
    }),
    release: write({
      summary: `give a claimed ${item} back; the attempt does not count`,
      idempotent: true,
      positional: ["claimId"],
      input: { claimId },
      result: settled,
      call: (at, { claimId }) => handle(at).release(claimId, at.options),
    }),
  };
}
