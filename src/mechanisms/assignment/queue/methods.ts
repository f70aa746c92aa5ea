/** The methods of the queue in the protocol and the CLI. */
import * as z from "zod";
import { pageOf, paging, scanPage } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, itemDeletion, read, type Target, write } from "../../kit/methods/method.ts";
import { durationMs, policyFields } from "./add-fields.ts";
import { CLAIM_COST, claimId, claimInput, claimMethods, claims, settled } from "./claim-methods.ts";
import { queueDescriptor } from "./descriptor.ts";
import { CHILD_STATES } from "./job-info.ts";
import { explanation, jobMethods, jobStreams, state } from "./job-methods.ts";
import { CHILD_POLICIES, PRIORITY_MAX } from "./layout.ts";
import { PAGE_JOBS } from "./procedures.ts";
import { type ChildJob, PARTS_MAX } from "./producer.ts";
import { type BulkJob, queue, type QueueHandle } from "./queue.ts";
import { policyMethods, queuePolicy, tenantFilter } from "./policy-methods.ts";

const handle = (at: Target): QueueHandle => queue(at, at.name);

const jobs = {
  item: "job",
  handle,
  missing: "finished jobs are deleted unless keepResultMs is set",
  retryAll: "requeue all failed jobs",
} as const;

const id = is.word.describe("the id of a job, or a number such as '#17'");

const jobFields = {
  payload: is.userValue.optional(),
  at: is.instant.optional().describe("the earliest start"),
  delayMs: durationMs.optional().describe("the delay before the job may start"),
  priority: z.int().min(-PRIORITY_MAX).max(PRIORITY_MAX).optional().describe("higher goes first"),
  startWithinMs: durationMs
    .min(1)
    .optional()
    .describe("it expires unless it starts this soon after its delay"),
  ...policyFields,
};

const rootFields = {
  ...jobFields,
  id: is.word.optional().describe("add nothing if a job with this id is waiting or running"),
  replace: z.boolean().optional().describe("replace the job that has this id"),
  maxDelayMs: durationMs
    .optional()
    .describe("with replace: it is due at the latest this long after the first add"),
};

const added = is.accepted.extend({ id: z.string() });

/** Returns the schema of a list of children that has at most `levels` levels. */
function childrenOf(levels: number): z.ZodOptional<z.ZodType<readonly ChildJob[]>> {
  const child = is.object({
    queue: is.word.optional().describe("default: the parent's queue"),
    onFailure: z.enum(CHILD_POLICIES).optional().describe("default: fail-parent"),
    ...jobFields,
    ...(levels > 1 && { children: childrenOf(levels - 1) }),
  });
  return (z.array(child).max(PARTS_MAX) as z.ZodType<readonly ChildJob[]>)
    .optional()
    .describe(`jobs that must end before this one starts; levels: at most ${levels}`);
}

/** Many generators of clients cannot read a recursive schema, so each level is written out. */
const CHILD_LEVELS = 4;

export const queueApi: Api = {
  descriptor: queueDescriptor,
  explanation,
  methods: {
    add: write({
      summary: "add a job",
      creates: true,
      positional: ["payload"],
      perLine: "payload",
      input: { ...rootFields, children: childrenOf(CHILD_LEVELS) },
      result: added,
      call: (at, { payload, ...options }) => handle(at).add(payload, { ...options, ...at.options }),
    }),
    addMany: write({
      summary: "add jobs in order",
      cost: `1 round trip and 1 flush for up to ${PAGE_JOBS} jobs`,
      creates: true,
      positional: ["jobs"],
      input: { jobs: z.array(is.object(rootFields)).max(is.ITEMS_MAX) },
      result: is.ok({ jobs: z.array(added) }),
      call: async (at, { jobs }) => ({
        ok: true,
        jobs: await handle(at).addMany(jobs as BulkJob[], at.options),
      }),
    }),
    claim: write({
      summary: "claim ready jobs until a deadline",
      cost: CLAIM_COST,
      room: "reserve",
      waits: true,
      creates: true,
      input: claimInput,
      result: is.ok({ jobs: claims }),
      call: (at, options) => handle(at).claim({ ...options, ...at.options }),
    }),
    complete: write({
      summary: "end a claimed job successfully",
      idempotent: true,
      positional: ["claimId"],
      input: {
        claimId,
        result: is.userValue.optional().describe("stored if the job has keepResultMs or a parent"),
      },
      result: settled,
      call: (at, { claimId, result }) => handle(at).complete(claimId, { result, ...at.options }),
    }),
    ...claimMethods("job", handle),
    ...jobMethods(jobs),
    ...policyMethods(queuePolicy, handle),
    result: read({
      summary: "wait for the result of a job, if the policy has keepResultMs",
      cost: "2 round trips, 1 watch",
      waits: true,
      positional: ["id"],
      input: { id, waitMs: is.waitMs },
      result: z.union([
        is.ok({ value: is.userValue.optional() }),
        is.refused(["failed", "cancelled", "replaced", "expired", "not-found", "timeout"]),
      ]),
      call: (at, { id, waitMs }) => handle(at).result(id, { waitMs, ...at.options }),
    }),
    children: read({
      summary: "list the children of a job",
      cost: "1 round trip, and 1 for 32 children",
      positional: ["id"],
      input: { id, state: z.enum(CHILD_STATES).optional(), ...paging },
      result: pageOf({
        queue: z.string(),
        number: z.string(),
        state: z.enum(CHILD_STATES),
        result: is.userValue.optional(),
        error: z.string().optional(),
      }),
      call: (at, { id, state, limit, after }) =>
        scanPage(
          at,
          handle(at).children(id, { after, ...at.options }),
          limit,
          (child) => child.state === (state ?? child.state),
        ),
    }),
    deleteJob: write({
      ...itemDeletion,
      summary: "delete a job that is done or has failed",
      positional: ["id"],
      input: { id, ifMatch: is.ifMatch },
      result: z.union([is.accepted, is.refused(["not-found", "open", "changed"])]),
      call: (at, { id, ifMatch }) => handle(at).deleteJob(id, { ifMatch, ...at.options }),
    }),
    cancelAll: write({
      summary: "cancel all jobs in a state, or delete those that are failed or done",
      cost: "2 round trips and 1 flush for 32 jobs",
      bulk: true,
      destructive: true,
      preview: "explain",
      positional: ["state"],
      input: { state, ...tenantFilter },
      result: is.ok({ count: is.count }),
      call: async (at, { state, ...filter }) => ({
        ok: true,
        count: await handle(at).cancelAll(state, {
          ...filter,
          onProgress: at.onProgress,
          ...at.options,
        }),
      }),
    }),
  },
  streams: jobStreams(jobs),
  sdkOnly: {
    work: ["run a handler for each job", "1 round trip and 1 flush for many jobs"],
    workBatches: ["run a handler for each batch of jobs", "1 round trip and 1 flush for many jobs"],
  },
};
