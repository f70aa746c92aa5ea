/** The schema of the wait graph in the protocol. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import type { WaitGraph } from "./wait-graph.ts";

const deadlocked = z.boolean().describe("it is in one of the deadlocks");

export const waitGraphSchema: z.ZodType<WaitGraph & { readonly ok: true }> = is.ok({
  nodes: z.array(is.object({ who: z.string(), deadlocked })).describe("the processes"),
  edges: z
    .array(
      is.object({
        waiter: z.string(),
        holder: z.string().describe("the process that is in the waiter's way"),
        kind: z.enum(["lock", "rwlock", "semaphore"]),
        name: z.string(),
        sinceMs: is.durationMs.optional(),
        deadlocked,
      }),
    )
    .describe("at most 500: those in deadlocks, then the longest waits"),
  deadlocks: z
    .array(is.object({ who: z.array(z.string()), summary: z.string() }))
    .describe("processes that wait for each other; probably, but not certainly, a deadlock"),
  truncated: z.boolean().describe("a limit was reached, so some waits are missing"),
});
