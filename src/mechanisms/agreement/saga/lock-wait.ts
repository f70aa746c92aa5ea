/** Finds the run of a saga that has waited longest for a semantic lock. It writes nothing. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { OPERATIONS_MAX } from "../../../contract/validate.ts";
import { jobName, partText } from "../../assignment/queue/layout.ts";
import { read } from "../../assignment/queue/longest-wait.ts";
import { formatDuration } from "../../kit/explanation.ts";
import { prefixEnd } from "../../kit/name.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { readJson } from "../../kit/record.ts";
import { type Wait, waitOf } from "../../kit/slowness.ts";
import { locksSchema, runPart, runRecord, runRefSchema, runText } from "./layout.ts";
import { prefixOf } from "./locks.ts";

const RUNS_MAX = 1_000;

/** Cost: two round trips, and one for each 128 runs that had to queue. */
export async function findLockWait(
  on: PrimitiveObject,
  slowMs: number | undefined,
  call: CallOptions,
): Promise<{ readonly wait: Wait; readonly why: string } | undefined> {
  const rangeOf = (part: Bytes, limit: number) => {
    const key = on.withNamespace(part);
    return { key, end: prefixEnd(key), limit, skipCount: true };
  };
  const lists = rangeOf(on.key("L"), RUNS_MAX);
  const candidates = (await read(on, [lists], call)).pages
    .flat()
    .sort((a, b) => a.createRevision - b.createRevision)
    .flatMap(({ key, value }) => {
      const lock = readJson(value, locksSchema)?.findLast(({ ticket }) => ticket);
      // The first ticket of a lock never waits.
      return lock && lock.ticket !== 1 ? { id: key.slice(lists.key.length) as Bytes, lock } : [];
    });
  let waiter;
  while (waiter === undefined && candidates.length > 0) {
    const page = candidates.splice(0, OPERATIONS_MAX);
    const firsts = page.map(({ lock }) => rangeOf(prefixOf(lock), 1));
    const { pages } = await read(on, firsts, call).catch((error: unknown) =>
      // The locks are outside the saga's prefix.
      QuorateError.is(error, "PERMISSION_DENIED") ? { pages: [] } : Promise.reject(error),
    );
    waiter = page
      .map((each, at) => ({ ...each, first: pages[at]?.[0] }))
      .find(({ lock, first }) => first?.key.endsWith(`/${jobName(lock.ticket ?? 0)}`) === false);
  }
  if (waiter?.first === undefined) return undefined;
  const key = on.withNamespace((on.prefix + runPart(waiter.id)) as Bytes);
  const [record] = (await read(on, [{ key }], call)).pages.flat();
  const step = record && runRecord.read(record)?.steps.find(({ kind }) => kind === "lock");
  const since =
    step?.state === "waiting"
      ? step.startedAt
      : step?.state === "compensating" && step.compensationStartedAt;
  const holder = readJson(waiter.first.value, runRefSchema);
  if (!since || holder === undefined) return undefined;
  const wait = waitOf(on.layer.clock.wallMs() - since, slowMs);
  const lock = `the lock ${partText(waiter.lock.name)}, held by ${runText(holder)}`;
  return {
    wait,
    why: `run ${text(waiter.id)} has waited ${formatDuration(wait.longestMs)} for ${lock}`,
  };
}
