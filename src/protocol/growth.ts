/** Estimates the keys that a call adds. Each key repeats the namespace and the name of its object. */
import { TRACEPARENT_LENGTH } from "../contract/diagnostics.ts";
import type { KeyValue } from "../contract/requests.ts";
import { scheduleState } from "../mechanisms/assignment/schedule/state.ts";
import { prefixOf } from "../mechanisms/kit/name.ts";

/** What a key costs a store, besides its own bytes. */
export const KEY_BYTES = 256;
const KEYS_PER_ITEM = 4;
/** The further keys of a job with a tenant. These and the job's own keys repeat the tenant. */
const KEYS_PER_TENANT = 3;
const SCHEDULE_KEY = /^(ns\/[^/]*\/)*schedule\//;

/** The fields of an input or result that stand for further keys. */
interface Items {
  readonly queue?: string;
  readonly tenant?: string;
  readonly children?: readonly Items[];
  readonly jobs?: readonly Items[];
  readonly with?: readonly string[];
  readonly units?: unknown;
  readonly events?: readonly { readonly partition?: number; readonly key?: string }[];
}

/** Returns the bytes of the keys of a call. Without `result`, each key of an event may begin a partition. */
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

/** Returns the bytes of a trace context, which a request has once and each of its events repeats. */
export function traceBytesOf({ events = [] }: Items): number {
  return events.length * (TRACEPARENT_LENGTH + 1);
}

/** Returns the bytes of the next job, if `kv` is a schedule. No request will ask for that room. */
export function plannedBytesOf(kv: KeyValue): number {
  const target = SCHEDULE_KEY.test(kv.key) ? scheduleState.read(kv)?.plan.target : undefined;
  // The first job also creates its queue.
  return target === undefined ? 0 : kv.value.length + 1.5 * keyBytesOf(kv.key, target.queue);
}
