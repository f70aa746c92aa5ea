/** What the customers, the service and the model send each other. */
import { z } from "zod";

export const Upload = z.object({
  id: z.uuid(),
  customer: z.string().regex(/^\w{1,32}$/),
  text: z.string().min(1).max(2_000),
});
export type Upload = z.infer<typeof Upload>;

export const Prompt = z.object({ document: z.string(), chunk: z.string() });
export const Completion = z.object({ summary: z.string(), tokens: z.int() });

export const Webhook = z.object({
  customer: z.string(),
  document: z.string(),
  event: z.enum(["started", "done", "failed"]),
});
export type Webhook = z.infer<typeof Webhook>;

/** The rate that the model's provider allows. */
export const CALLS_PER_SECOND = 5;
