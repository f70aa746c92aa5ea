/**
 * Finds the due job of a queue, an outbox or a saga that has waited longest. It writes nothing.
 *
 * Entries are in the order of their age only within a line: one priority of a tenant, or one key. So
 * the search reads a page, and skips the rest of that page's last line.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { formatDuration, joinFacts } from "../../kit/explanation.ts";
import { prefixEnd } from "../../kit/name.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { slowestOf, type Wait, waitOf } from "../../kit/slowness.ts";
import { rangesOf, readRanges } from "../../kit/stats.ts";
import type { FoundJob } from "./jobs.ts";
import {
  dueAtOf,
  formatJobNumber,
  jobAt,
  jobName,
  jobNumber,
  partText,
  ranges,
  STATE_LETTERS,
} from "./layout.ts";
import { queueSteps } from "./procedures.ts";
import { tenantAt, type TenantInfo } from "./tenant-views.ts";

const [PAGE_KEYS, PAGES] = [256, 4];
const DUE = ["ready", "parked"] as const;

type Sizes = Partial<Record<(typeof DUE)[number], number>>;
type Waiting = FoundJob & { readonly wait: Wait };

/** `largest` is the start of the index of tenants. Cost: two to five round trips, if any job is due. */
export async function findLongestWait(
  on: PrimitiveObject,
  sizes: Sizes,
  largest: readonly string[],
  slowMs: number | undefined,
  call: CallOptions,
): Promise<Waiting | undefined> {
  const tenants = (sizes.ready ?? 0) > PAGE_KEYS ? largest.map(tenantAt) : [];
  const searches = DUE.filter((state) => sizes[state]).map((state) =>
    findOld(on, STATE_LETTERS[state], state === "ready" ? tenants.map(ranges.ready) : [], call),
  );
  const looks = [...new Set((await Promise.all(searches)).flat())].map(async (number) => {
    const step = { do: "look", prefix: on.prefix, name: `#${jobName(number)}` } as const;
    const reply = await on.step(queueSteps, step, call);
    if (reply.is !== "found") return [];
    const { state, job, tries } = reply.found;
    // The job may have been claimed since. It must still count, or a busy queue would look healthy.
    const until = state === "running" ? tries.startedAt : on.layer.clock.wallMs();
    if (until === undefined || job.isUnreadable) return [];
    return { ...reply.found, wait: waitOf(until - dueAtOf(job, tries), slowMs) };
  });
  return slowestOf((await Promise.all(looks)).flat());
}
