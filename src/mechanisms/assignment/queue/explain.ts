/**
 * Explains a queue or an outbox. It writes nothing.
 *
 * Cost: two round trips. The first counts the state entries and reads a bounded sample of them. The
 * second reads the oldest job and the largest tenants. If jobs are due, see `findLongestWait`
 * and `findWorkersWithoutRoom`.
 */
import { plural } from "../../../base/plural.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../../contract/requests.ts";
import { abridge } from "../../kit/values/error-text.ts";
import {
  type Explanation,
  explanationOf,
  joinFacts,
  type Party,
} from "../../kit/methods/explanation.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { count } from "../../kit/records/schema.ts";
import { type Activity, activityIn, activityRanges, readRanges } from "../../kit/records/stats.ts";
import type { JobInfo } from "./job-info.ts";
import {
  isCaller,
  jobAt,
  jobNumber,
  keys,
  partText,
  ranges,
  RETIRED_TURN,
  SET_ASIDE,
  SNOOZED,
  STATE_LETTERS,
  triesOf,
  workerOf,
  WORKERS_MAX,
} from "./layout.ts";
import { LARGEST_AMONG } from "./tenants.ts";
import { describeFull, largestTenants, tenantAt, type TenantInfo } from "./tenant-views.ts";
import { policyRecord } from "../../kit/records/stored-policy.ts";
import { withoutUndefined } from "../../kit/object/results.ts";
import { slowWaitMs } from "../../kit/methods/slowness.ts";
import type { PolicyInfo } from "./policy-calls.ts";
import { overrideSchema, policySchema } from "./policy.ts";
import { describeWait, findLongestWait } from "./longest-wait.ts";
import {
  describeOverrides,
  describePauses,
  EXCEPTIONS_MAX,
  type ExceptionsInfo,
  exceptionsOf,
} from "./pause-views.ts";
import { findWorkersWithoutRoom } from "./no-room.ts";

/** A process that runs jobs. */
export interface JobHolder extends Party {
  /** The number of jobs that it has claimed. */
  readonly jobs: number;
}

/** The number of jobs in each state. `holders` has up to 100 processes that run jobs. */
export interface QueueExplanation<Kind extends string = "queue">
  extends Explanation<Kind, JobHolder, never>, PolicyInfo, ExceptionsInfo {
  readonly ready: number;
  readonly delayed: number;
  /** Jobs that are waiting for earlier jobs with the same key or id, or whose key is paused. */
  readonly parked: number;
  /** Jobs that are waiting for their children. */
  readonly blocked: number;
  readonly running: number;
  readonly failed: number;
  /**
   * The number of jobs ever added. Subtract the counts above to get the jobs that have succeeded,
   * were cancelled, or have failed and were deleted.
   */
  readonly added: number;
  /** How many of the failed jobs were set aside as unreadable. Absent if there are none. */
  readonly unreadable?: number | undefined;
  /** Jobs whose payload a worker's schema has refused. Absent if there are none. */
  readonly refused?: number | undefined;
  /**
   * The oldest job that is ready or running. With many tenants or priorities, it is the oldest of the
   * first 256 jobs in each of these states.
   */
  readonly oldest?:
    | (Pick<JobInfo, "id" | "state" | "addedAt" | "startedAt" | "by"> & { readonly dueAt: Date })
    | undefined;
  /**
   * The calls of `work`, plus the processes that use `claim`. One that died while it was idle still
   * counts for up to 90 s.
   */
  readonly workers: number;
  /** True from `pause` until `resume`. The pause of a snooze is in `pauses` instead. */
  readonly paused: boolean;
  /** The 10 tenants with the most unfinished jobs. Any other has at most a fifth more than the last. */
  readonly tenants?: readonly TenantInfo[] | undefined;
  /** Up to 100 paused tenants, first those with ready jobs. Absent if there are none. */
  readonly pausedTenants?: readonly string[] | undefined;
}

const OLDEST_AMONG = 256;
const HOLDERS_MAX = 100;
/** The number of delayed jobs that are checked for repeated failures. */
const DELAYED_MAX = 8;
/** A job that has failed this often is unlikely to succeed without help. */
const STUCK_ATTEMPTS = 10;
const ERROR_LENGTH_MAX = 200;

type Range = Pick<RangeRequest, "limit" | "keysOnly" | "countOnly" | "skipCount">;
const COUNT: Range = { countOnly: true };
const OLDEST: Range = { limit: OLDEST_AMONG, keysOnly: true };

const READS = {
  ready: [STATE_LETTERS.ready, OLDEST],
  running: [STATE_LETTERS.running, OLDEST],
  delayed: [STATE_LETTERS.delayed, { limit: DELAYED_MAX }],
  parked: [STATE_LETTERS.parked, COUNT],
  blocked: [STATE_LETTERS.blocked, COUNT],
  failed: [STATE_LETTERS.failed, COUNT],
  unreadable: [SET_ASIDE, COUNT],
  refused: [ranges.refused, COUNT],
  largest: [ranges.largest, { limit: LARGEST_AMONG, skipCount: true }],
  pausedTenants: [ranges.pausedTenants, { limit: 100, skipCount: true }],
  pauses: [ranges.pauses, { limit: EXCEPTIONS_MAX, skipCount: true }],
  overridden: [ranges.overridden, { limit: EXCEPTIONS_MAX, skipCount: true }],
  pause: [keys.paused, { limit: 1 }],
  policy: [keys.policy, { limit: 1, skipCount: true }],
  numbers: [keys.lastNumber, { limit: 2 }],
  workers: [ranges.workers, { limit: WORKERS_MAX, skipCount: true }],
} as const satisfies Record<string, readonly [part: string, Range]>;

interface Found {
  readonly count: number;
  /** The entries that were read. `rest` is the key after the part that they share. */
  readonly entries: readonly (Pick<KeyValue, "value"> & { readonly rest: string })[];
}

export async function explainQueue<Kind extends string>(
  kind: Kind,
  on: PrimitiveObject,
  get: (number: string) => Promise<JobInfo | undefined>,
  call: CallOptions,
): Promise<QueueExplanation<Kind>> {
  const [found, activity] = await readAll(on, call);
  const counts = {
    ready: found.ready.count,
    delayed: found.delayed.count,
    parked: found.parked.count,
    blocked: found.blocked.count,
    running: found.running.count,
    failed: found.failed.count,
  };
  const [unreadable, refused] = [found.unreadable.count, found.refused.count];
  const mark = found.pause.entries[0]?.value;
  const paused = mark !== undefined && mark !== SNOOZED;
  const exceptions = exceptionsOf(found.pauses.entries, found.overridden.entries);
  const pauses = describePauses(on.itemName, exceptions);
  const [stored] = found.policy.entries.map((entry) => policyRecord.read(entry));
  const policy = policySchema.read(stored?.policy);
  const override = overrideSchema.read(stored?.override);
  const { workers, holders } = workersIn(found.workers);
  const ranked = found.largest.entries.map(({ rest }) => rest);
  const [oldest, largest, longest] = await Promise.all([
    findOldest(found, get),
    largestTenants(on, ranked, call),
    findLongestWait(on, counts, ranked, policy, call),
  ]);
  const pausedTenants = found.pausedTenants.entries.map(
    ({ rest }) => partText(tenantAt(rest)) ?? "",
  );
  const [wait, isSlow] = [longest?.wait, slowWaitMs(longest?.wait) > 0];
  const waiting = counts.ready + counts.delayed + counts.parked + counts.blocked;
  const waits = describeWaits(counts.ready, waiting, longest, largest.tenants);
  const worker = kind === "outbox" ? "relay" : "worker";
  const states = Object.entries(counts).map(([state, jobs]) => jobs > 0 && `${jobs} ${state}`);
  const summary = joinFacts(
    joinFacts(...states) || "empty",
    workers === 0 ? `no ${worker}` : plural(workers, worker),
    paused && "paused",
    pauses,
    override && "limits overridden",
    describeOverrides(exceptions),
  );
  const oldestMs = oldest ? on.layer.clock.wallMs() - Number(oldest.dueAt ?? oldest.addedAt) : 0;
  const waitedMs =
    !oldest || mark !== undefined ? 0 : workers === 0 ? Infinity : counts.ready && oldestMs;
  const failures = joinFacts(
    await findWorkersWithoutRoom(on, found.workers.entries, waitedMs, call),
    paused && mark !== "" && "partly deleted (if that has stopped, delete it again)",
    counts.failed > 0 && `${counts.failed} failed`,
    refused > 0 && `${refused} refused by a ${worker}'s schema`,
    describeFull(waiting, largest.tenants, policy),
    describeStuck(on, found.delayed, oldest),
    found.pausedTenants.entries[0]?.rest.startsWith("0") && `tenant ${pausedTenants[0]} is paused`,
  );
  const standstill = counts.ready > 0 && (paused ? "paused" : workers === 0 && `no ${worker}`);
  const trouble =
    failures !== "" || standstill || isSlow
      ? joinFacts(failures || false, waits, standstill, isSlow && pauses)
      : "";
  return {
    ...explanationOf(kind, on, summary, trouble),
    holders,
    ...counts,
    added: countAdded(found.numbers),
    ...(unreadable > 0 && { unreadable }),
    ...(refused > 0 && { refused }),
    ...(oldest && { oldest: summaryOf(oldest) }),
    workers,
    paused,
    ...largest,
    ...exceptions,
    ...(pausedTenants.length > 0 && { pausedTenants }),
    ...withoutUndefined({ policy, override, activity, wait }),
  };
}

function countAdded({ entries }: Found): number {
  const [last = 0, before = 0] = [keys.lastNumber, keys.tombstone].map((key) =>
    count.read(
      Number.parseFloat(entries.find(({ rest }) => keys.lastNumber + rest === key)?.value ?? ""),
    ),
  );
  return Math.max(0, last - before);
}

/** Makes all `READS` and reads the activity, at one revision. */
async function readAll(
  on: PrimitiveObject,
  call: CallOptions,
): Promise<[Record<keyof typeof READS, Found>, Activity | undefined]> {
  const success = Object.values(READS).map(([part, range]): RangeRequest => {
    const key = on.withNamespace(on.key(part));
    return { kind: "range", key, end: prefixEnd(key), ...range };
  });
  const recent = activityRanges(on, [on.key(ranges.history)]);
  const responses = await readRanges(on, [...success, ...recent], call);
  const found = Object.keys(READS).map((name, at) => {
    const [response, length] = [responses[at], success[at]?.key.length];
    const { count = 0, kvs = [] } = response?.kind === "range" ? response : {};
    const entries = kvs.map(({ key, value }) => ({ rest: key.slice(length), value }));
    return [name, { count, entries }];
  });
  const all = Object.fromEntries(found) as Record<keyof typeof READS, Found>;
  const backlog = all.ready.count + all.parked.count + all.blocked.count;
  return [all, activityIn(on, responses.slice(success.length), backlog)];
}

function workersIn({ entries }: Found): Pick<QueueExplanation, "workers" | "holders"> {
  const [callers, held] = [new Set<string>(), new Map<string, number>()];
  let loops = 0;
  for (const entry of entries) {
    const { by = "", claims = 0, turn } = workerOf(entry) ?? {};
    if (isCaller(entry.rest)) callers.add(by);
    else if (turn !== RETIRED_TURN) loops++;
    if (claims > 0) held.set(by, (held.get(by) ?? 0) + claims);
  }
  const holders = [...held].slice(0, HOLDERS_MAX).map(([who, jobs]) => ({ who, jobs }));
  return { workers: loops + callers.size, holders };
}

async function findOldest(
  found: Record<"ready" | "running", Found>,
  get: (number: string) => Promise<JobInfo | undefined>,
): Promise<JobInfo | undefined> {
  const numbers = (["ready", "running"] as const)
    .flatMap((state) => found[state].entries.map(({ rest }) => jobAt(STATE_LETTERS[state], rest)))
    .map(jobNumber)
    .filter(Number.isSafeInteger);
  return numbers.length === 0 ? undefined : await get(`#${Math.min(...numbers)}`);
}

function summaryOf({
  id,
  state,
  addedAt,
  dueAt = addedAt,
  startedAt,
  by,
}: JobInfo): QueueExplanation["oldest"] {
  return { id, state, addedAt, dueAt, ...(startedAt && { startedAt, by }) };
}

/** Describes a job that keeps failing. By default, an outbox retries such a message forever. */
function describeStuck(
  { itemName }: PrimitiveObject,
  { entries }: Found,
  oldest: JobInfo | undefined,
): string | undefined {
  const ended = (oldest?.attempts ?? 0) - (oldest?.state === "running" ? 1 : 0);
  const all = [
    ...entries.map(({ value }) => triesOf(value)),
    { count: ended, error: oldest?.error },
  ];
  const stuck = all.find((each) => each.count >= STUCK_ATTEMPTS);
  const error = abridge(stuck?.error ?? "no error", ERROR_LENGTH_MAX);
  return stuck && `a ${itemName} has failed ${stuck.count} times (${error})`;
}

function describeWaits(
  ready: number,
  waiting: number,
  longest: Awaited<ReturnType<typeof findLongestWait>>,
  tenants: Parameters<typeof describeWait>[2],
): string | false {
  const isSlow = slowWaitMs(longest?.wait) > 0;
  const isLong = isSlow || (longest?.wait.longestMs ?? 0) >= 1_000;
  const facts = joinFacts(
    ready > 0 && (isSlow || !isLong) && `${ready} ready`,
    isLong && longest && `oldest ${describeWait(longest, waiting, isSlow ? tenants : [])}`,
  );
  return facts || false;
}
