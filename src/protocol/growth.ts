/** Estimates the keys that a call adds. Each key repeats the namespace and the name of its object. */
import { TRACEPARENT_LENGTH } from "../contract/diagnostics.ts";
import type { KeyValue } from "../contract/requests.ts";
import { scheduleState } from "../mechanisms/assignment/schedule/state.ts";
import { prefixOf } from "../mechanisms/kit/values/name.ts";

/** The storage overhead of one key, in addition to its own bytes. */
export const KEY_BYTES = 256;
const KEYS_PER_ITEM = 4;
/** The number of extra keys for a job with a tenant. All its keys contain the tenant's name. */
const KEYS_PER_TENANT = 3;
const SCHEDULE_KEY = /^(ns\/[^/]*\/)*schedule\//;

/** The fields of an input or result that make a call store more keys. */
interface Items {
  readonly queue?: string;
  readonly tenant?: string;
  readonly children?: readonly Items[];
  readonly jobs?: readonly Items[];
  readonly with?: readonly string[];
  readonly units?: unknown;
  readonly events?: readonly { readonly partition?: number; readonly key?: string }[];
}

/**
 * Estimates the size of the keys that a call adds. Without `result`, it assumes that each distinct
 * event key creates a new partition.
 */
export function keyBytesOf(
  prefix: string,
  name: string,
  input: Items = {},
  result?: Items,
): number {
  const { queue = name, children = [], jobs = [], with: locks = [], units, events } = input;
  const routes = events && (result?.events ?? events).map(({ partition, key }) => partition ?? key);
  const keys =
    (input.tenant ? KEYS_PER_TENANT : 0) +
    KEYS_PER_ITEM * (1 + new Set(routes).size) +
    2 * (Array.isArray(units) ? units.length : 0);
  const nameBytes = Math.max(prefixOf("", name).length, prefixOf("", queue).length);
  let bytes =
    keys *
    (KEY_BYTES +
      prefix.length +
      nameBytes +
      (input.tenant ? prefixOf("", input.tenant).length : 0));
  for (const child of [...children, ...jobs]) bytes += keyBytesOf(prefix, queue, child);
  for (const lock of locks) bytes += keyBytesOf(prefix, lock);
  return bytes;
}

/** Returns the stored size of a trace context. It is sent once, but stored with each event. */
export function traceBytesOf({ events = [] }: Items): number {
  return events.length * (TRACEPARENT_LENGTH + 1);
}

/**
 * If `kv` is a schedule, estimates the size of its next job. The job is counted in advance, because
 * a schedule adds it without a request, and so without a quota check.
 */
export function plannedBytesOf(kv: KeyValue): number {
  const target = SCHEDULE_KEY.test(kv.key) ? scheduleState.read(kv)?.plan.target : undefined;
  // The first job also creates its queue.
  return target === undefined ? 0 : kv.value.length + 1.5 * keyBytesOf(kv.key, target.queue);
}
