/**
 * The schema of an error response. A server loads `problem.ts` at startup, so the schema is kept
 * out of that file.
 */
import * as z from "zod";
import { ERROR_CODES } from "../base/errors.ts";

export const problemSchema: z.ZodType = z.strictObject({
  title: z.string(),
  status: z.int(),
  detail: z.string().describe("what went wrong"),
  code: z.enum(Object.keys(ERROR_CODES)),
  outcome: z
    .enum(["definite", "indefinite"])
    .describe("definite: the request certainly had no effect; indefinite: it may have had one"),
  retry: z.enum(["never", "now", "backoff"]).describe("when the same request can succeed"),
  object: z.string(),
  remedy: z.string(),
  holder: z.string().optional(),
  details: z.record(z.string(), z.union([z.string(), z.number(), z.boolean()])).optional(),
});
