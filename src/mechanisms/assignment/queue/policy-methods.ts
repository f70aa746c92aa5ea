/** The stored policy of a queue, an outbox or a saga in the protocol and the CLI. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, type Target, write } from "../../kit/methods/method.ts";
import { durationMs, policyFields, rate } from "./add-fields.ts";
import type { PolicyMethods } from "./policy-calls.ts";
import { CLAIM_MS_MIN } from "./policy.ts";

const limits = {
  concurrency: is.positive.optional().describe("the most that may run at once"),
  rate: rate.optional().describe("the most starts in a period, such as 10/s"),
};
const withTenants = {
  ...limits,
  perTenant: is
    .object(limits)
    .optional()
    .describe('the limits of each tenant, such as {"concurrency":1}'),
};
const present = z.literal(true).optional();

export const override = is
  .object(withTenants)
  .optional()
  .describe("replaces the limits of the policy");

/** The options that queues, outboxes and sagas share. */
export const handlerPolicy = {
  retry: policyFields.retry,
  timeoutMs: policyFields.attemptTimeoutMs,
  claimMs: durationMs.min(CLAIM_MS_MIN).optional().describe("how long a claim lasts"),
  slowMs: is.slowMs,
};

const maxWaiting = is.positive.optional().describe("new work is refused while this many wait");

export const tenantPolicy = {
  tenant: present.describe("each job or run needs a tenant"),
  weight: present.describe("the definition gives tenants a weight"),
  perTenant: is
    .object({ ...limits, maxWaiting })
    .optional()
    .describe("the limits of each tenant"),
  maxWaiting,
};
export const tenantFilter = { tenant: is.word.optional().describe("only those of this tenant") };
export const tenants = z
  .array(is.object({ tenant: z.string(), waiting: is.count, running: is.count }))
  .optional()
  .describe("the 10 tenants with the most unfinished jobs or steps");

export const exceptions = {
  pauses: z
    .array(
      is.object({
        tenant: z.string().optional(),
        key: z.string().optional(),
        since: is.instant,
        until: is.instant,
        id: z.string().describe("the job, message or run that has snoozed"),
        by: z.string().describe("its process"),
        reason: z.string().optional(),
      }),
    )
    .optional()
    .describe("up to 100 pauses that snoozes have begun; without tenant and key, of all work"),
  tenantOverrides: z
    .array(is.object({ tenant: z.string(), ...limits }))
    .optional()
    .describe("up to 100 tenants with limits of their own"),
};

export const queuePolicy = is.object({
  ...limits,
  key: present.describe("each job or message needs a key"),
  perKey: is.object(limits).optional().describe("the limits of each key"),
  ...tenantPolicy,
  ...handlerPolicy,
  keepResultMs: durationMs.optional().describe("how long a result is kept; default 0"),
  keepFailedMs: durationMs.optional().describe("how long a failed job is kept; default 14 days"),
});

export function policyMethods(
  policy: z.ZodObject,
  handle: (at: Target) => PolicyMethods<object>,
): Api["methods"] {
  const shared = { idempotent: true, result: is.accepted } as const;
  const hasTenants = "perTenant" in policy.shape;
  const ofTenant = {
    tenant: is.word.optional().describe("for this tenant alone, in place of perTenant"),
  };
  return {
    setPolicy: write({
      ...shared,
      summary: "replace the whole stored policy, and drop each option that is left out",
      destructive: true,
      preview: "explain",
      creates: true,
      positional: ["policy"],
      input: { policy },
      call: (at, input) => handle(at).setPolicy(input.policy, at.options),
    }),
    override: write({
      ...shared,
      summary: `override the limits of all workers${hasTenants ? ", or of one tenant" : ""}`,
      input: (hasTenants ? { ...withTenants, ...ofTenant } : limits) as typeof withTenants &
        typeof ofTenant,
      call: (at, { tenant, ...input }) =>
        handle(at).override(input, { ...(tenant && { tenant }), ...at.options }),
    }),
    clearOverride: write({
      ...shared,
      summary: "let the limits of the policy apply again",
      room: "none",
      input: (hasTenants ? ofTenant : {}) as typeof ofTenant,
      call: (at, filter) => handle(at).clearOverride({ ...filter, ...at.options }),
    }),
  };
}
