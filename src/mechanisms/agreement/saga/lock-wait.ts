/** Finds the run of a saga that has waited longest for a semantic lock. It writes nothing. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { afterInstant, instantOf, jobName, partText } from "../../assignment/queue/layout.ts";
import { read } from "../../assignment/queue/longest-wait.ts";
import { formatDuration } from "../../kit/methods/explanation.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readJson } from "../../kit/records/record.ts";
import { type Wait, waitOf } from "../../kit/methods/slowness.ts";
import { LOCK_WAITS, locksSchema, runRefSchema, runText } from "./layout.ts";
import { prefixOf } from "./locks.ts";

/**
 * How many waiting runs to read. Some may already have their locks, because a run stays in the
 * index until a worker wakes it.
 */
const RUNS_MAX = 32;

/** Cost: three round trips. */
export async function findLockWait(
  on: PrimitiveObject,
  slowMs: number | undefined,
  call: CallOptions,
): Promise<{ readonly wait: Wait; readonly why: string } | undefined> {
  const rangeOf = (part: string, limit: number) => {
    const key = on.withNamespace(part as Bytes);
    return { key, end: prefixEnd(key), limit, skipCount: true };
  };
  const index = rangeOf(on.prefix + LOCK_WAITS, RUNS_MAX);
  const runs = (await read(on, [index], call)).pages.flat().map(({ key }) => {
    const rest = key.slice(index.key.length);
    return { id: afterInstant(rest) as Bytes, since: instantOf(rest) };
  });
  const lists = runs.map(({ id }) => ({ key: on.withNamespace(`${on.prefix}L${id}` as Bytes) }));
  const waiters = (await read(on, lists, call)).pages.flatMap(([kv], at) => {
    const lock = kv && readJson(kv.value, locksSchema)?.findLast(({ ticket }) => ticket);
    const run = runs[at];
    return lock && run ? { ...run, lock } : [];
  });
  const firsts = waiters.map(({ lock }) => rangeOf(prefixOf(lock), 1));
  const { pages } = await read(on, firsts, call).catch((error: unknown) =>
    // The locks are outside the saga's prefix.
    QuorateError.is(error, "PERMISSION_DENIED") ? { pages: [] } : Promise.reject(error),
  );
  for (const [at, { id, since, lock }] of waiters.entries()) {
    const first = pages[at]?.[0];
    const holder = first && readJson(first.value, runRefSchema);
    if (holder === undefined || first?.key.endsWith(`/${jobName(lock.ticket ?? 0)}`)) continue;
    const wait = waitOf(on.layer.clock.wallMs() - since, slowMs);
    const what = `the lock ${partText(lock.name)}, held by ${runText(holder)}`;
    const why = `run ${text(id)} has waited ${formatDuration(wait.longestMs)} for ${what}`;
    return { wait, why };
  }
  return undefined;
}
