/**
 * Finds the due job of a queue, an outbox or a saga that has waited longest. It writes nothing.
 *
 * Entries are in the order of their age only within a line: one priority of a tenant, or one key. So
 * the search reads a page, and skips the rest of that page's last line.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { plural } from "../../../base/plural.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../../contract/requests.ts";
import { formatDuration, joinFacts } from "../../kit/methods/explanation.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { slowestOf, type Wait, waitOf } from "../../kit/methods/slowness.ts";
import {
  afterInstant,
  formatJobId,
  jobAt,
  jobNumber,
  jobRecord,
  type JobState,
  keys,
  partText,
  ranges,
  STATE_LETTERS,
  type Job,
  type Tries,
  triesOf,
  waitingSince,
} from "./layout.ts";
import type { DefinedPolicy } from "./policy.ts";
import { tenantAt, type TenantInfo } from "./tenant-views.ts";

const [PAGE_KEYS, PAGES] = [256, 4];

interface LongestWait {
  readonly wait: Wait;
  readonly tenant: string | undefined;
  /** What holds the job back, such as `behind another with key ann`. */
  readonly why: string | false;
}

/** `largest` is the start of the index of tenants. Cost: up to five round trips, if any job may be due. */
export async function findLongestWait(
  on: PrimitiveObject,
  { ready = 0, parked = 0, delayed = 0 }: Partial<Readonly<Record<JobState, number>>>,
  largest: readonly string[],
  policy: Pick<DefinedPolicy, "slowMs"> | undefined,
  call: CallOptions,
): Promise<LongestWait | undefined> {
  const prefix = on.withNamespace(on.prefix);
  const slowMs = policy?.slowMs;
  const tenants = ready > PAGE_KEYS ? largest.map((each) => ranges.ready(tenantAt(each))) : [];
  const found = await Promise.all([
    ready > 0 ? findOld(on, STATE_LETTERS.ready, tenants, call) : [],
    parked > 0 ? findOld(on, STATE_LETTERS.parked, [], call) : [],
    delayed > 0 ? findRateWait(on, call) : [],
  ]);
  const waits = found.flat().map(async ({ key, name, revision }) => {
    const both = [key, (prefix + keys.job(name)) as Bytes];
    const readAt = (at?: number) =>
      read(
        on,
        both.map((each) => ({ key: each, revision: at })),
        call,
      );
    // Read at the scan's revision, because in a busy queue the oldest job may already be gone.
    const { pages } = await readAt(revision).catch((error: unknown) =>
      QuorateError.is(error, "COMPACTED") ? readAt() : Promise.reject(error),
    );
    const [entry, record] = pages.flat();
    const job = record && jobRecord.read(record);
    if (entry === undefined || job === undefined) return [];
    const tries = triesOf(entry.value);
    const wait = waitOf(on.layer.clock.wallMs() - waitingSince(job, tries), slowMs);
    return {
      wait,
      tenant: partText(job.tenant),
      why: whyOf(key.slice(prefix.length), name, job, tries),
    };
  });
  return slowestOf((await Promise.all(waits)).flat());
}

/** `entry` is the job's state entry. */
function whyOf(
  entry: string,
  name: string,
  job: Job,
  { snoozed, snoozes = 0 }: Tries,
): LongestWait["why"] {
  if (snoozed !== undefined)
    return `after ${plural(snoozes, "snooze")}${snoozed.reason === undefined ? "" : ` (${snoozed.reason})`}`;
  if (entry === keys.parkedForId(name)) return `behind another with id ${formatJobId(name, job)}`;
  if (entry.startsWith(STATE_LETTERS.delayed)) return `for the rate of key ${partText(job.key)}`;
  if (!entry.startsWith(STATE_LETTERS.parked)) return false;
  if (job.gate !== undefined) return `for the limits of step ${job.gate}`;
  return `behind another with key ${partText(job.key)}`;
}

/** Names the tenant that has most of the `waiting` jobs, or else that of the oldest. */
export function describeWait(
  { wait, tenant, why }: LongestWait,
  waiting: number,
  tenants: readonly TenantInfo[] = [],
): string {
  const cause =
    tenants.find((each) => 2 * each.waiting > waiting) ??
    tenants.find((each) => each.tenant === tenant);
  return joinFacts(
    `waits ${formatDuration(wait.longestMs)}${why ? ` ${why}` : ""}`,
    cause && `tenant ${cause.tenant} has ${cause.waiting} waiting`,
  );
}

/** Returns the entry that has been in this state longest, and the entry of the oldest job. */
async function findOld(
  on: PrimitiveObject,
  letter: string,
  lines: readonly string[],
  call: CallOptions,
) {
  const prefix = on.withNamespace(on.prefix);
  const rangeOf = (part: string, limit: number) => {
    const key = (prefix + part) as Bytes;
    return { key, end: prefixEnd(key), limit, keysOnly: true, skipCount: true };
  };
  const [all, heads] = [rangeOf(letter, PAGE_KEYS), lines.map((line) => rangeOf(line, 1))];
  const entries: { key: Bytes; name: string; since: number; revision: number }[] = [];
  for (let page = 0, from = all.key; page < PAGES && from < all.end; page++) {
    const { pages, revision } = await read(on, [...heads.splice(0), { ...all, key: from }], call);
    for (const { key, modRevision: since } of pages.flat()) {
      const name = jobAt(letter, key.slice(all.key.length));
      entries.push({ key, name, since, revision });
      from = prefixEnd(key.slice(0, key.length - name.length) as Bytes);
    }
    if (pages.at(-1)?.length !== all.limit) break;
  }
  const [first] = entries.sort((a, b) => jobNumber(a.name) - jobNumber(b.name));
  const [longest] = entries.sort((a, b) => a.since - b.since);
  return first && longest ? [...new Set([first, longest])] : [];
}

/** Returns the state entry of the job that has snoozed, or waited for the rate of its key, for longest. */
async function findRateWait(on: PrimitiveObject, call: CallOptions) {
  const prefix = on.withNamespace(on.prefix);
  const start = (prefix + ranges.rateWaits) as Bytes;
  const first = { key: start, end: prefixEnd(start), limit: 1, skipCount: true };
  const { pages, revision } = await read(on, [first], call);
  return pages.flat().map(({ key, value }) => {
    const name = afterInstant(key.slice(start.length));
    return { key: (prefix + STATE_LETTERS.delayed + value + name) as Bytes, name, revision };
  });
}

/** Reads the ranges at one revision. */
export async function read(
  on: PrimitiveObject,
  all: readonly Omit<RangeRequest, "kind">[],
  call: CallOptions,
): Promise<{ readonly pages: readonly (readonly KeyValue[])[]; readonly revision: number }> {
  const success = all.map((range) => ({ kind: "range", ...range }) as const);
  const request = { kind: "txn", compare: [], success, failure: [] } as const;
  const { responses, revision } = await on.unordered.call(request, call);
  return { pages: responses.map((each) => ("kvs" in each ? each.kvs : [])), revision };
}
