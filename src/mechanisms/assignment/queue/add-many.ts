/**
 * Adds a list of jobs in pages. Each job is checked and added by the code of `add`.
 *
 * Invariants:
 * - I1 All jobs are checked before the first one is added, those without an id also against `maxWaiting`.
 * - I2 A page is atomic, and is sent after the reply to the page before it. So the added jobs are
 *   always the first of the list.
 * - I3 With `tx`, each job is a staged call of its own. A staged page could not be split if it
 *   exceeded the limits of a transaction.
 */
import { QuorateError } from "../../../base/errors.ts";
import { pageEnd } from "../../../base/page-end.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { DeferredCall } from "../../../contract/sql.ts";
import { exceedsLimit } from "../../kit/records/batch.ts";
import { inCallOrder, withinLimits } from "../../kit/object/call-order.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import type { TxOptions } from "../../kit/object/sql-transaction.ts";
import type { QueueDefinition } from "./definition.ts";
import { jsonBytes } from "./layout.ts";
import { missingParts } from "./policy.ts";
import type { Addition } from "./add-steps.ts";
import { NEEDS_MAX, PAGE_JOBS, type PageReply, queueSteps } from "./procedures.ts";
import { addedOf, deferAdd, explainSize, JOB_OPTIONS, prepareJob } from "./producer.ts";
import type { Added, BulkJob } from "./queue.ts";
import { findDuplicates } from "./staged-duplicates.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";

const FIELDS = { payload: 0, ...JOB_OPTIONS, id: 0, replace: 0, maxDelayMs: 0 };
const REMEDY = "Give a list of { payload }.";
const PAGE_BYTES = 256 << 10;
/** Validation yields to the event loop after this many jobs, so that heartbeats can be sent. */
const SLICE_JOBS = 1_000;

/** The results so far, and the number of jobs in the page that has no reply. */
interface Progress {
  readonly added: Added[];
  sent: number;
}

export async function addMany(
  on: PrimitiveObject,
  definition: QueueDefinition,
  given: readonly BulkJob[],
  options: TxOptions,
): Promise<Added[]> {
  requireCallOptions(on.object, options, { tx: 0 });
  if (!Array.isArray(given)) throw on.invalidValue("jobs", given, REMEDY);
  const [jobs, { tx, signal, timeoutMs }] = [[...given], options];
  const progress: Progress = { added: [], sent: 0 };
  const prepare = async (start = 0): Promise<Addition[]> => {
    const slice = jobs.slice(start, start + SLICE_JOBS);
    const all = Promise.all(slice.map((job, at) => prepareAt(on, definition, job, start + at)));
    await withinLimits(on, [all], { signal, timeoutMs });
    return await all;
  };
  await inCallOrder(on, options, {
    hasSchema: false,
    prepare,
    send: async (first, onSent, _left, joining) => {
      // Without `tx`, let later calls proceed now. They would time out behind a long list. Calls in
      // a transaction have no timeout, so they wait.
      if (joining === undefined) onSent();
      const joined = await joining;
      const [additions, calls]: [Addition[], DeferredCall[]] = [[], []];
      for (let slice = first; ; slice = await prepare(additions.length)) {
        const deferred = joined ? slice.map((each) => deferAdd(on, each)) : [];
        const duplicates = joined ? await findDuplicates(on, joined, slice) : [];
        for (const [at, { call, added }] of deferred.entries()) {
          calls.push(call);
          progress.added.push({ ...added, duplicate: duplicates[at] === true });
        }
        if (additions.push(...slice) === jobs.length) break;
        await joined?.pin?.();
        await new Promise<void>((resolve) => on.layer.clock.soon(resolve));
      }
      await (joined?.stage(calls) ?? sendPages(on, additions, { signal, timeoutMs }, progress));
    },
  }).catch((error: unknown) => {
    throw tx === undefined ? withProgress(error, progress, jobs.length) : error;
  });
  return progress.added;
}

async function prepareAt(
  on: PrimitiveObject,
  definition: QueueDefinition,
  job: BulkJob,
  at: number,
): Promise<Addition> {
  if (typeof job !== "object" || job === null) throw on.invalidValue(`jobs[${at}]`, job, REMEDY);
  try {
    requireKnownOptions(on.object, job, FIELDS);
    const { replace, maxDelayMs } = job;
    return { replace, maxDelayMs, ...(await prepareJob(on, definition, job.payload, job)) };
  } catch (error) {
    if (!QuorateError.is(error)) throw error;
    const what = `jobs[${at}]: ${error.failure.what}`;
    throw new QuorateError({ ...error.failure, what }, error.cause);
  }
}

async function sendPages(
  on: PrimitiveObject,
  all: readonly Addition[],
  call: CallOptions,
  progress: Progress,
): Promise<void> {
  const [{ added }, most] = [progress, { count: PAGE_JOBS, size: PAGE_BYTES }];
  while (added.length < all.length) {
    const end = pageEnd(all, added.length, most, ({ job }) => jsonBytes(job.payload));
    const jobs = all.slice(added.length, end);
    const whole = added.length === 0 && end < all.length ? summaryOf(all) : undefined;
    const step = { do: "addMany", prefix: on.prefix, jobs, ...whole } as const;
    progress.sent = jobs.length;
    try {
      // If the first job has no tenant, the first page has waited for all earlier commits.
      // Later pages then need not wait.
      const object = added.length === 0 || all[0]?.job.tenant !== undefined ? on : on.unordered;
      const items = jobs.map(({ job }) => job);
      const page = await object.step(queueSteps, step, call, items);
      const { replies } = page as PageReply;
      warnOfOtherPolicy(on, jobs[0]?.job.policy, page.policy);
      added.push(...replies.map((reply, at) => addedOf(reply, jobs[at]?.job.id)));
    } catch (error) {
      if (jobs.length === 1) throw explainSize(on, jobs[0]?.job.payload, error);
      if (!exceedsLimit(error) || (error as QuorateError).outcome !== "definite") throw error;
      most.count = Math.ceil(jobs.length / 2);
    }
  }
}

/** Describes a list for the checks of its first page, so that a later page is not the first to be refused. */
function summaryOf(all: readonly Addition[]) {
  // A job with an id may exist already, as when a caller repeats the list. Its page checks it.
  const added = all.filter(({ job }) => job.id === undefined);
  const tenants = [...Map.groupBy(added, ({ job }) => job.tenant)]
    .flatMap(([tenant, { length }]) => (tenant === undefined ? [] : { tenant, count: length }))
    .sort((a, b) => b.count - a.count);
  return {
    missing: missingParts(all.map(({ job }) => job)),
    needs: [{ count: added.length }, ...tenants].slice(0, NEEDS_MAX),
  };
}

/** Attaches the progress to `error`. It stays definite only if no job can have been added. */
function withProgress(error: unknown, progress: Progress, total: number): unknown {
  if (!QuorateError.is(error)) return error;
  const added = progress.added.length;
  const unknown = error.outcome === "definite" ? 0 : progress.sent;
  const failure = { ...error.failure, details: { ...error.details, added, unknown } };
  if (added + unknown === 0) return new QuorateError(failure, error.cause);
  const doubt = unknown === 0 ? "" : `, and the next ${unknown} may have been`;
  const what = `${failure.what}; the first ${added} of ${total} jobs were added${doubt}`;
  const remedy = `${error.help} Continue at jobs[${added}].`;
  return new QuorateError({ ...failure, what, remedy, outcome: "indefinite" }, error.cause);
}
