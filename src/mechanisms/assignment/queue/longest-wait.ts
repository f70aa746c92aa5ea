/**
 * Finds the due job of a queue, an outbox or a saga that has waited longest. It writes nothing.
 *
 * Entries are in the order of their age only within a line: one priority of a tenant, or one key. So
 * the search reads a page, and skips the rest of that page's last line.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../../contract/requests.ts";
import { formatDuration, joinFacts } from "../../kit/explanation.ts";
import { prefixEnd } from "../../kit/name.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { slowestOf, type Wait, waitOf } from "../../kit/slowness.ts";
import {
  aloneMsOf,
  dueAtOf,
  formatJobId,
  instantOf,
  jobAt,
  jobNumber,
  jobRecord,
  type JobState,
  keys,
  partText,
  ranges,
  STATE_LETTERS,
  triesOf,
} from "./layout.ts";
import type { DefinedPolicy } from "./policy.ts";
import { tenantAt, type TenantInfo } from "./tenant-views.ts";

const [PAGE_KEYS, PAGES] = [256, 4];
/** Delayed entries are read with their values, which can have 128 KiB each. */
const PAGE_DELAYED = 32;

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
  policy: Pick<DefinedPolicy, "slowMs" | "perKey"> | undefined,
  call: CallOptions,
): Promise<LongestWait | undefined> {
  const prefix = on.withNamespace(on.prefix);
  const { slowMs, perKey } = policy ?? {};
  const tenants = ready > PAGE_KEYS ? largest.map((each) => ranges.ready(tenantAt(each))) : [];
  const found = await Promise.all([
    ready > 0 ? findOld(on, STATE_LETTERS.ready, tenants, call) : [],
    parked > 0 ? findOld(on, STATE_LETTERS.parked, [], call) : [],
    delayed > 0 && perKey?.rate ? findOld(on, STATE_LETTERS.delayed, [], call) : [],
  ]);
  const waits = found.flat().map(async ({ key, name, revision }) => {
    const both = [key, (prefix + keys.job(name)) as Bytes];
    const readAt = (at?: number) =>
      read(
        on,
        both.map((each) => ({ key: each, revision: at })),
        call,
      );
    // In a busy queue, the oldest job is gone a moment later.
    const { pages } = await readAt(revision).catch((error: unknown) =>
      QuorateError.is(error, "COMPACTED") ? readAt() : Promise.reject(error),
    );
    const [entry, record] = pages.flat();
    const job = record && jobRecord.read(record);
    if (entry === undefined || job === undefined) return [];
    const wait = waitOf(on.layer.clock.wallMs() - dueAtOf(job, triesOf(entry.value)), slowMs);
    const shares =
      key === prefix + keys.parkedForId(name)
        ? `id ${formatJobId(name, job)}`
        : `key ${partText(job.key)}`;
    const why = key.startsWith(prefix + STATE_LETTERS.parked)
      ? `behind another with ${shares}`
      : key.startsWith(prefix + STATE_LETTERS.delayed) && `for the rate of ${shares}`;
    return { wait, tenant: partText(job.tenant), why };
  });
  return slowestOf((await Promise.all(waits)).flat());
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

/** Returns the entry that got this state first, and that of the job which was added first. */
async function findOld(
  on: PrimitiveObject,
  letter: string,
  lines: readonly string[],
  call: CallOptions,
) {
  const prefix = on.withNamespace(on.prefix);
  const keysOnly = letter !== STATE_LETTERS.delayed;
  const rangeOf = (part: string, limit: number) => {
    const key = (prefix + part) as Bytes;
    return { key, end: prefixEnd(key), limit, keysOnly, skipCount: true };
  };
  const [all, heads] = [
    rangeOf(letter, keysOnly ? PAGE_KEYS : PAGE_DELAYED),
    lines.map((line) => rangeOf(line, 1)),
  ];
  const entries: { key: Bytes; name: string; since: number; revision: number }[] = [];
  for (let page = 0, from = all.key; page < PAGES && from < all.end; page++) {
    const { pages, revision } = await read(on, [...heads.splice(0), { ...all, key: from }], call);
    for (const { key, value, modRevision: since } of pages.flat()) {
      const rest = key.slice(all.key.length);
      const name = jobAt(letter, rest);
      if (keysOnly || waitsForRate(rest, value)) entries.push({ key, name, since, revision });
      from = prefixEnd(key.slice(0, key.length - name.length) as Bytes);
    }
    if (pages.at(-1)?.length !== all.limit) break;
  }
  const [first] = entries.sort((a, b) => jobNumber(a.name) - jobNumber(b.name));
  const [longest] = entries.sort((a, b) => a.since - b.since);
  return first && longest ? [...new Set([first, longest])] : [];
}

/** A delay has no slot, and a backoff ends at `dueAt`. A job that runs alone waits for its worker. */
function waitsForRate(rest: string, value: Bytes): boolean {
  const tries = triesOf(value);
  return tries.slot === true && !aloneMsOf(tries) && Math.ceil(tries.dueAt ?? 0) < instantOf(rest);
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
