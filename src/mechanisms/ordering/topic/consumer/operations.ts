/** What an operator does with a group: reset and delete it, and deal with events that have failed. */
import { must } from "../../../../base/assert.ts";
import type { Bytes } from "../../../../base/bytes.ts";
import { QuorateError } from "../../../../base/errors.ts";
import { requireCallOptions } from "../../../../contract/call-options.ts";
import type { CallOptions } from "../../../../contract/keyspace.ts";
import { groupObject } from "../../../assignment/group/partitions.ts";
import { survey } from "../../../assignment/group/procedures.ts";
import { requireId } from "../../../kit/values/arguments.ts";
import { type AttemptInfo, attemptInfoOf } from "../../../kit/worker/attempt-history.ts";
import { deletePages, type KeyRange, rangeOfPrefix } from "../../../kit/object/delete-pages.ts";
import { isReadable, type Listed, listItems, type ListOptions } from "../../../kit/object/list.ts";
import { prefixEnd } from "../../../kit/values/name.ts";
import type { PrimitiveObject, Refused } from "../../../kit/object/object.ts";
import { readPages } from "../../../kit/object/pages.ts";
import {
  type Accepted,
  type Deleted,
  deleteResult,
  notFound,
} from "../../../kit/object/results.ts";
import { asIndefinite } from "../../../kit/object/retry-waiting.ts";
import { parseEvent, requirePartitionNumber, type EventInfo } from "../events.ts";
import { readState } from "../fetch.ts";
import { requirePartition } from "../log.ts";
import { countsBase } from "../layout.ts";
import {
  type LetterFilter,
  letterPart,
  letterRecord,
  LETTERS,
  parseLetterKey,
  REDRIVES,
} from "./letters.ts";
import { groupKey } from "./positions.ts";
import { operate } from "./procedures.ts";
import { requirePartitionGiven, requirePosition, requireStart, startsOf } from "./start.ts";
import type { GroupStart } from "./api.ts";

export const LETTER_STATES = ["dead", "redriven"] as const;
const REDRIVE_PAGE = 32;

export interface ResetOptions extends CallOptions {
  /** Default: all partitions. */
  readonly partition?: number | undefined;
  /** Creates the group if it does not exist. Not with `partition`. Default: false. */
  readonly create?: boolean | undefined;
}

/** Names one event. */
export interface EventOptions extends CallOptions {
  /** The partition that waits. */
  readonly partition: number;
  /** The position of the event at which it waits. */
  readonly position: number;
}

/** Selects dead letters. Default: all of the group. A position needs its partition. */
export interface LetterOptions extends Omit<LetterFilter, "group">, CallOptions {}

export interface RedriveOptions extends LetterOptions {
  /** Receives the number of letters that were redriven so far. */
  readonly onProgress?: ((count: number) => void) | undefined;
}

export interface DeadLetterOptions extends ListOptions<DeadLetter["state"]> {
  /** Default: all groups. */
  readonly group?: string | undefined;
}

export interface DeadLetter<T = unknown> extends EventInfo<T> {
  readonly group: string;
  /** `redriven`: it waits for a worker of its group. */
  readonly state: (typeof LETTER_STATES)[number];
  readonly error: string;
  readonly history: readonly AttemptInfo[];
}

export type DeadLettersCounted =
  | { readonly ok: true; readonly count: number }
  | Refused<"not-found">;

export interface ConsumerReset {
  readonly ok: true;
  /** Set if the group did not exist before. */
  readonly created?: true | undefined;
}

export async function resetGroup(
  on: PrimitiveObject,
  group: string,
  to: GroupStart | number,
  options: ResetOptions = {},
): Promise<ConsumerReset | Refused<"not-found">> {
  requireCallOptions(on.object, options, { partition: true, create: true });
  requireId(on, "group", group);
  if (typeof to === "number") requirePosition(on, to);
  else requireStart(on, "to", to);
  const { partition, create = false, ...call } = options;
  requirePartitionNumber(on, partition);
  if (typeof create !== "boolean") throw on.invalidValue("create", create, "Give true or false.");
  if (create && partition !== undefined)
    throw on.invalid("a new group needs a start in every partition", "Give create or partition.");
  const state = await readState(on, call);
  if (state.settings === undefined) return notFound(on.object);
  const { partitions } = state.settings;
  requirePartition(on.object, partition ?? 0, partitions);
  if (typeof to === "number") {
    if (partition === undefined && partitions > 1)
      throw on.invalid("each partition has its own positions", "Give partition too.");
    const next = state.heads.get(partition ?? 0)?.next ?? 0;
    if (to > next) throw on.invalid(`has no position ${to}`, `Give at most ${next}.`);
  }
  const starts =
    typeof to === "number"
      ? Array<number>(partitions).fill(to)
      : await startsOf(on, state, partitions, to, call);
  const at = { prefix: on.prefix, group };
  const step =
    partition === undefined
      ? ({ do: "reset", ...at, starts } as const)
      : ({ do: "move", ...at, partition, position: must(starts[partition], "a start") } as const);
  const { kv: before } = await on.read(groupKey(at), call);
  if (before === undefined && !create)
    return notFound(
      `group ${group} of ${on.object}; explain lists its groups, and create adds one`,
    );
  const outcome = await on.step(operate, step, call);
  if (outcome === "not-found") return notFound(`group ${group} of ${on.object}`);
  return { ok: true, ...(before === undefined && { created: true }) };
}

export async function deleteGroup(
  on: PrimitiveObject,
  group: string,
  options: CallOptions = {},
): Promise<Deleted | Refused<"in-use">> {
  requireCallOptions(on.object, options, {});
  requireId(on, "group", group);
  const object = groupObject({ commitment: on.layer }, group, on.name);
  const [member] = (await object.run(survey, { prefix: object.prefix }, options)).members;
  if (member !== undefined)
    return {
      ok: false,
      reason: "in-use",
      why: `${member.who} is a member of group ${group}: stop it first`,
    };
  const key = groupKey({ prefix: on.prefix, group });
  const positions = await on.count(key, prefixEnd(key), options);
  const last = [key, countsBase(on.prefix, group)].map((each) => rangeOfPrefix(on, each));
  const letters = await deleteLetters(on, { group }, options, last);
  return deleteResult(`group ${group} of ${on.object}`, letters + positions > 0);
}

export async function retryOrSkip(
  on: PrimitiveObject,
  verb: "retry" | "skip",
  group: string,
  options: EventOptions,
): Promise<Accepted | Refused<"not-found" | "not-failing">> {
  requireCallOptions(on.object, options, { partition: true, position: true });
  requireId(on, "group", group);
  requirePartitionGiven(on, options?.partition);
  const { partition, position, ...call } = options;
  requirePosition(on, position);
  const step = { do: verb, prefix: on.prefix, group, partition, position };
  const outcome = await on.step(operate, step, call);
  if (outcome === "not-found") return notFound(`group ${group} of ${on.object}`);
  if (outcome !== "not-failing") return { ok: true, duplicate: outcome === "duplicate" };
  const why = `event ${position} of partition ${partition} has not failed in group ${group}`;
  return { ok: false, reason: outcome, why };
}

export async function* listLetters(
  on: PrimitiveObject,
  options: DeadLetterOptions = {},
): AsyncGenerator<Listed<DeadLetter>, void> {
  requireCallOptions(on.object, options, { group: true, state: true, limit: true, after: true });
  const { group, ...listing } = options;
  if (group !== undefined) requireId(on, "group", group);
  yield* listItems<DeadLetter>(on, listing, {
    states: LETTER_STATES,
    part: group === undefined ? LETTERS : letterPart(LETTERS, { group }),
    paging: { limit: 100, isSnapshot: false },
    mayBeLarge: true,
    read: (kvs) =>
      kvs.map((kv) => {
        if (!isReadable(on, letterRecord, kv)) return undefined;
        const { partition, event, history, isRedriven, ...letter } = letterRecord.decode(kv);
        // A payload that is not JSON is shown as text.
        const asText = { ...event, keyJson: "", payloadJson: JSON.stringify(event.payloadJson) };
        const { missed: _, ...parsed } =
          parseEvent(partition, event, 0) ?? must(parseEvent(partition, asText, 0), "text is JSON");
        return {
          group: letter.group,
          ...parsed,
          state: isRedriven === true ? "redriven" : "dead",
          error: history.at(-1)?.error ?? "",
          history: history.map(attemptInfoOf),
        };
      }),
  });
}

export async function redrive(
  on: PrimitiveObject,
  group: string,
  options: RedriveOptions = {},
): Promise<DeadLettersCounted> {
  requireCallOptions(on.object, options, { partition: true, position: true, onProgress: true });
  const { partition, position, onProgress, ...call } = options;
  requireFilter(on, { group, partition, position });
  let count = 0;
  const mark = async (letters: readonly Omit<EventOptions, keyof CallOptions>[]): Promise<void> => {
    const step = { do: "redrive", prefix: on.prefix, group } as const;
    const steps = letters.map((letter) => on.step(operate, { ...step, ...letter }, call));
    const outcomes = await Promise.allSettled(steps);
    count += outcomes.filter((each) => "value" in each && each.value === "changed").length;
    const errors = outcomes.flatMap((each): unknown[] => ("reason" in each ? [each.reason] : []));
    const indefinite = errors.find(
      (each) => QuorateError.is(each) && each.outcome === "indefinite",
    );
    if (errors.length > 0) throw indefinite ?? errors[0];
    onProgress?.(count);
  };
  const paging = { limit: REDRIVE_PAGE, isSnapshot: false, keysOnly: true };
  try {
    if (partition !== undefined && position !== undefined) await mark([{ partition, position }]);
    else
      for await (const page of readPages(
        on,
        letterPart(LETTERS, { group, partition }),
        call,
        paging,
      ))
        await mark(page.kvs.flatMap(({ key }) => parseLetterKey(key) ?? []));
  } catch (error) {
    throw count > 0 ? asIndefinite(error) : error;
  }
  return await counted(on, group, count, call);
}

export async function discard(
  on: PrimitiveObject,
  group: string,
  options: LetterOptions = {},
): Promise<DeadLettersCounted> {
  requireCallOptions(on.object, options, { partition: true, position: true });
  const { partition, position, ...call } = options;
  const filter = { group, partition, position };
  requireFilter(on, filter);
  return await counted(on, group, await deleteLetters(on, filter, call), call);
}

/** Tells a group without matching letters from one that does not exist. */
async function counted(
  on: PrimitiveObject,
  group: string,
  count: number,
  call: CallOptions,
): Promise<DeadLettersCounted> {
  const exists = count > 0 || (await on.read(groupKey({ prefix: on.prefix, group }), call)).kv;
  return exists === undefined ? notFound(`group ${group} of ${on.object}`) : { ok: true, count };
}

function requireFilter(on: PrimitiveObject, { group, partition, position }: LetterFilter): void {
  requireId(on, "group", group);
  if (position === undefined) return requirePartitionNumber(on, partition);
  requirePartitionGiven(on, partition);
  requirePosition(on, position);
}

/**
 * Deletes letters together with their requests for another attempt, and returns their number. The
 * last page also deletes the ranges of `last`.
 */
function deleteLetters(
  on: PrimitiveObject,
  filter: LetterFilter,
  call: CallOptions,
  last: readonly KeyRange[] = [],
): Promise<number> {
  const { length } = on.withNamespace(on.key(LETTERS));
  const redriveKey = (key: Bytes): Bytes =>
    (on.withNamespace(on.key(REDRIVES)) + key.slice(length)) as Bytes;
  const letters = rangeOfPrefix(on, on.key(letterPart(LETTERS, filter)));
  return deletePages(on, letters, call, ({ key, end }) => [
    { key: redriveKey(key), end: redriveKey(end) },
    ...(end === letters.end ? last : []),
  ]);
}
