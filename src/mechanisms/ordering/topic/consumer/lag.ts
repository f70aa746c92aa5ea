/** Explains the groups of a topic: who owns each partition, how far behind it is, and what fails. */
import { text } from "../../../../base/bytes.ts";
import { plural } from "../../../../base/plural.ts";
import type { CallOptions } from "../../../../contract/keyspace.ts";
import type { KeyValue } from "../../../../contract/requests.ts";
import { groupObject } from "../../../assignment/group/partitions.ts";
import { survey } from "../../../assignment/group/procedures.ts";
import { type AttemptInfo, attemptInfoOf } from "../../../kit/worker/attempt-history.ts";
import { dateOf } from "../../../kit/values/date-of.ts";
import { formatDuration, joinFacts } from "../../../kit/methods/explanation.ts";
import { describeNoRoom, findNoRoom, SUSPECT_MS } from "../../../kit/methods/full-store.ts";
import type { Metric } from "../../../kit/methods/metric.ts";
import { decodeKeyPart, prefixEnd } from "../../../kit/values/name.ts";
import type { PrimitiveObject } from "../../../kit/object/object.ts";
import { readPages } from "../../../kit/object/pages.ts";
import { withoutUndefined } from "../../../kit/object/results.ts";
import {
  SLOW_MS,
  slowestOf,
  slowWaitMs,
  type Wait,
  waitOf,
} from "../../../kit/methods/slowness.ts";
import { type Activity, readActivity } from "../../../kit/records/stats.ts";
import type { LogExplanation, PartitionInfo } from "../explanation.ts";
import { timeAt } from "../fetch.ts";
import { letterPart, LETTERS } from "./letters.ts";
import {
  groupRecord,
  GROUPS,
  positionIn,
  positionRecord,
  type PositionRecord,
  type Tries,
} from "./positions.ts";
import { basesOf } from "./counts.ts";

/** The event at which a partition waits. */
export interface FailingEvent {
  readonly position: number;
  /**
   * - `refused`: the worker's schema does not accept the payload.
   * - `stopped`: it has used up its attempts. With `retryAt`, it is still retried.
   * - `snoozed`: its handler has thrown a `Snooze`, whose reason is in `error`.
   */
  readonly state: "retrying" | "refused" | "stopped" | "snoozed";
  readonly error: string;
  readonly retryAt?: Date | undefined;
  readonly history: readonly AttemptInfo[];
}

export interface PartitionLag {
  readonly partition: number;
  /** The position of the next event to handle. */
  readonly position: number;
  /** The number of events that wait. With `latestPerKey`, it includes those that were replaced. */
  readonly lag: number;
  /** Such as `billing@pod-7 (pid 12)`. */
  readonly owner?: string | undefined;
  readonly failing?: FailingEvent | undefined;
  /** The event that has run, or has waited for a free handler, for over 10 minutes. With `lacksRoom`, it waits for room in the store. */
  readonly stalled?:
    | {
        readonly position: number;
        readonly hasBegun: boolean;
        readonly lacksRoom?: boolean | undefined;
      }
    | undefined;
}

export interface GroupLag {
  readonly group: string;
  /** The age of its oldest unhandled event. */
  readonly wait?: Wait | undefined;
  /** Absent if nothing has happened for 30 minutes. */
  readonly activity?: Activity | undefined;
  readonly members: number;
  readonly lag: number;
  /**
   * When the oldest event that waits or runs was published. If more than 16 partitions lag, it is
   * the oldest in those whose positions were stored longest ago.
   */
  readonly oldestAt?: Date | undefined;
  /** The number of events that retention has removed before the group read them, since its reset. */
  readonly missed: number;
  /** The number of partitions that have stopped at an event. */
  readonly stopped: number;
  readonly deadLetters: number;
  readonly partitions: readonly PartitionLag[];
}

/** The `lag`, `wait` and `activity` of a topic are those of the group with the oldest event. */
export interface GroupsExplanation {
  /** The number of events that wait for that group. Absent without a group. */
  readonly lag?: number | undefined;
  readonly groups: readonly GroupLag[];
}

const OLDEST_AMONG = 16;
/** An explanation has at most this many groups, and this many partitions in all of them. */
const GROUPS_MAX = 256;
const GROUP_PARTITIONS_MAX = 16_384;

/** Adds the groups to the explanation of a log. Cost: one or two round trips, and up to three per group. */
export async function withGroups(
  on: PrimitiveObject,
  log: LogExplanation,
  call: CallOptions = {},
): Promise<LogExplanation & GroupsExplanation> {
  const { length } = on.withNamespace(on.key(GROUPS));
  const stored = new Map<string, Map<string, KeyValue>>();
  const groupsMax = Math.min(GROUPS_MAX, Math.floor(GROUP_PARTITIONS_MAX / log.partitions.length));
  for await (const { kvs } of readPages(on, GROUPS, call, { limit: 1_000, isSnapshot: false })) {
    for (const kv of kvs) {
      const [part = "", partition = ""] = text(kv.key.slice(length) as typeof kv.key).split("/");
      const group = decodeKeyPart(part);
      if (group !== "") stored.set(group, (stored.get(group) ?? new Map()).set(partition, kv));
    }
    if (stored.size > groupsMax) break;
  }
  const shown = [...stored].slice(0, groupsMax);
  const found = await Promise.all(
    shown.map(([group, kvs]) => explainGroup(on, log, group, kvs, call)),
  );
  const groups = found.filter((each) => each !== undefined);
  const unreadable = shown.map(([group]) => group).filter((_, index) => found[index] === undefined);
  const behind = groups.toSorted((a, b) => b.lag - a.lag)[0];
  const slowest = slowestOf(groups);
  const { wait, activity } = slowest ?? { activity: await readActivity(on, basesOf(on), 0, call) };
  const summary = joinFacts(
    log.summary,
    groups.length > 0 && plural(groups.length, "group"),
    behind !== undefined && behind.lag > 0 && `${behind.group} is ${behind.lag} behind`,
    wait !== undefined &&
      wait.longestMs >= 1_000 &&
      `the oldest event of ${slowest?.group} waits ${formatDuration(wait.longestMs)}`,
  );
  const isSuspect = (wait?.longestMs ?? 0) >= SUSPECT_MS;
  const noRoom = isSuspect
    ? await findNoRoom(on, "work", "the work of its groups", call)
    : undefined;
  const trouble = [
    ...(noRoom === undefined ? [] : [noRoom]),
    ...(log.trouble === undefined ? [] : [log.trouble]),
    ...groups.flatMap(troubleOf),
    ...unreadable.map((group) => `group ${group} cannot be read`),
    ...(stored.size > groupsMax
      ? [`only its first ${groupsMax} groups are shown and measured`]
      : []),
  ].join("; ");
  return {
    ...log,
    summary,
    ...(trouble !== "" && { trouble }),
    ...withoutUndefined({ lag: slowest?.lag, wait, activity }),
    groups,
  };
}

/** Returns undefined if a record of the group cannot be read. */
async function explainGroup(
  on: PrimitiveObject,
  log: LogExplanation,
  group: string,
  kvs: ReadonlyMap<string, KeyValue>,
  call: CallOptions,
): Promise<GroupLag | undefined> {
  const own = kvs.get("");
  const record = own && groupRecord.read(own);
  if (record === undefined) return undefined;
  const object = groupObject({ commitment: on.layer }, group, on.name);
  const letters = on.key(letterPart(LETTERS, { group }));
  const [{ members }, deadLetters] = await Promise.all([
    object.run(survey, { prefix: object.prefix }, call),
    on.count(letters, prefixEnd(letters), call),
  ]);
  const owners = new Map(members.flatMap(({ who, holds }) => holds.map(({ unit }) => [unit, who])));
  // The one active worker of a windows job reads every partition.
  const ownerOfAll = members[0]?.partitions === 1 ? owners.get("0") : undefined;
  const partitions: PartitionLag[] = [];
  let missed = 0;
  for (const head of log.partitions) {
    const kv = kvs.get(String(head.partition));
    const stored = kv && positionRecord.read(kv);
    if (kv !== undefined && stored === undefined) return undefined;
    const current = positionIn(record, head.partition, stored);
    partitions.push(lagOf(head, current, ownerOfAll ?? owners.get(String(head.partition))));
    const uncounted = head.first - Math.max(current.position, current.missedUntil ?? 0);
    missed += (current.missed ?? 0) + Math.max(0, uncounted);
  }
  const lag = partitions.reduce((sum, each) => sum + each.lag, 0);
  const stopped = partitions.filter(({ failing }) => failing?.state === "stopped").length;
  const storedAt = (each: PartitionLag): number => kvs.get(`${each.partition}`)?.modRevision ?? 0;
  const suspects = partitions.toSorted((a, b) => storedAt(a) - storedAt(b));
  const [oldestAt, activity] = await Promise.all([
    findOldest(on, suspects, call),
    readActivity(on, basesOf(on, group), lag, call),
  ]);
  const wait = oldestAt && waitOf(on.layer.clock.wallMs() - Number(oldestAt), log.policy.slowMs);
  const counts = { members: members.length, lag, missed, stopped, deadLetters };
  return { group, ...counts, ...withoutUndefined({ oldestAt, wait, activity }), partitions };
}

/** Returns when the oldest event of the first 16 `partitions` that lag was published. */
export async function findOldest(
  on: PrimitiveObject,
  partitions: readonly PartitionLag[],
  call: CallOptions,
): Promise<Date | undefined> {
  const reads = partitions
    .filter(({ lag }) => lag > 0)
    .slice(0, OLDEST_AMONG)
    .map(({ partition, position }) => timeAt(on, partition, position, call));
  const times = (await Promise.all(reads)).filter((each) => each !== undefined);
  return times.length === 0 ? undefined : dateOf(Math.min(...times));
}

function lagOf(
  { partition, first, next }: PartitionInfo,
  { position, tries, stall }: PositionRecord,
  owner: string | undefined,
): PartitionLag {
  const lag = Math.max(0, next - Math.max(position, first));
  const failing = tries && failingOf(tries);
  const owned = owner && { owner, ...(stall && { stalled: stall }) };
  return { partition, position, lag, ...owned, ...(failing && { failing }) };
}

function failingOf(tries: Tries): FailingEvent {
  const { position, error, retryAt, isStuck, isSnoozed, refusedAt, history } = tries;
  const event = { position, error, history: history.map(attemptInfoOf) };
  if (retryAt === undefined) return { ...event, state: "stopped" };
  const waiting = isSnoozed === true ? "snoozed" : "retrying";
  const state = refusedAt === undefined ? waiting : "refused";
  return {
    ...event,
    state: isStuck === true ? "stopped" : state,
    retryAt: dateOf(Math.min(retryAt, 8.64e15)),
  };
}

function troubleOf({
  group,
  partitions,
  stopped,
  deadLetters,
  wait,
  lag,
  members,
}: GroupLag): string[] {
  const inState = (state: FailingEvent["state"]): PartitionLag | undefined =>
    partitions.find(({ failing }) => failing?.state === state);
  const place = ({ partition, failing }: PartitionLag): string =>
    `event ${failing?.position} of partition ${partition}`;
  const [first, refused] = [inState("stopped"), inState("refused")];
  const others = stopped > 1 ? ` and in ${stopped - 1} more` : "";
  const waitedMs = slowWaitMs(wait);
  const facts = joinFacts(
    first && `has stopped at ${place(first)}${others}`,
    refused && `refuses the payload of ${place(refused)}`,
    describeStall(partitions),
    waitedMs > 0 && `is ${formatDuration(waitedMs)} behind (${plural(lag, "event")})`,
    waitedMs > 0 && members === 0 && "has no member",
    deadLetters > 0 && `has ${plural(deadLetters, "dead letter")}`,
  );
  return facts === "" ? [] : [`group ${group} ${facts}`];
}

/** Prefers a running handler, because it may be what the other partitions wait for. */
function describeStall(partitions: readonly PartitionLag[]): string | false {
  const all = partitions.filter(({ stalled }) => stalled !== undefined);
  const full = all.find(({ stalled }) => stalled?.lacksRoom);
  if (full !== undefined)
    return `waits because ${describeNoRoom(`the outcome of an event of partition ${full.partition}`)}`;
  const { partition, stalled } = all.find((each) => each.stalled?.hasBegun) ?? all[0] ?? {};
  if (stalled === undefined) return false;
  const what = stalled.hasBegun ? "has been handling" : "has had no free handler for";
  return `${what} event ${stalled.position} of partition ${partition} for over ${SLOW_MS.handler / 60_000} minutes`;
}

type Counter = "lag" | "members" | "missed" | "stopped" | "deadLetters";

function perGroup(name: string, field: Counter, help: string): Metric<GroupsExplanation> {
  return {
    name,
    help,
    label: "group",
    read: ({ groups }) => Object.fromEntries(groups.map((each) => [each.group, each[field]])),
  };
}

export const GROUP_METRICS: readonly Metric<GroupsExplanation>[] = [
  perGroup("quorate_consumer_lag_events", "lag", "Events that a group has not handled yet."),
  perGroup("quorate_consumer_members", "members", "Members of a topic's group."),
  perGroup("quorate_consumer_missed_events", "missed", "Events removed before a group read them."),
  perGroup("quorate_consumer_stopped_partitions", "stopped", "Partitions stopped at an event."),
  perGroup("quorate_consumer_dead_letters", "deadLetters", "Dead letters of a group."),
  {
    name: "quorate_consumer_slow_wait_seconds",
    help: "The age of a group's oldest unhandled event if it exceeds slowMs, or 0.",
    label: "group",
    combine: "max",
    read: ({ groups }) =>
      Object.fromEntries(groups.map(({ group, wait }) => [group, slowWaitMs(wait) / 1_000])),
  },
];
