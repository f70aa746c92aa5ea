/** The input fields that say how a job or a message is run. */
import * as z from "zod";
import { DURATION_MS_MAX, HANDLER_MS_MAX } from "../../../contract/retry-options.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { parseRate, type Rate, RATE_REMEDY } from "../../kit/values/rate.ts";
import type { JobPolicy } from "./producer.ts";

type Fields<T> = { readonly [K in keyof T]-?: z.ZodOptional<z.ZodType<Exclude<T[K], undefined>>> };

export const durationMs: z.ZodNumber = z.number().min(0).max(DURATION_MS_MAX);

export const rate: z.ZodType<Rate> = is.word
  .refine((text) => parseRate(text) !== undefined, RATE_REMEDY)
  .meta({ examples: ["100/min"] }) as z.ZodType as z.ZodType<Rate>;

export const policyFields: Fields<JobPolicy> = {
  key: is.word.optional().describe("those with the same key start in order, one at a time"),
  tenant: is.word.optional().describe("tenants take turns, however many jobs each has"),
  weight: z.number().min(0.1).max(10_000).optional().describe("the tenant's share; default 1"),
  retry: is
    .object({
      attempts: is.positive.optional().describe("9007199254740991 means no limit"),
      minMs: durationMs.optional(),
      maxMs: durationMs.optional(),
    })
    .optional()
    .describe("the number of attempts, and the first and the longest delay between them"),
  attemptTimeoutMs: z
    .number()
    .positive()
    .max(HANDLER_MS_MAX)
    .optional()
    .describe("an attempt fails after this time"),
};
