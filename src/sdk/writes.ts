/**
 * Makes `close()` wait for the writes that a program has begun. One call can validate a payload, open
 * the connection and send several requests. Only its handle sees where it begins and ends, and that
 * it is the user's call and not the library's own.
 *
 * A method that also waits for others, such as `claim`, ends that wait when the connection closes.
 * Methods that run a callback or take a hold, such as a lock's `run` and `lease`, are not listed:
 * they tell the connection themselves how long they need it. So do the objects that a call returns,
 * such as an offer or an event.
 */
import { must } from "../base/assert.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { finishBeforeClose } from "../mechanisms/kit/object/object.ts";

/** The methods that write, for each kind of handle. */
export const WRITES = {
  blockSequence: ["next", "reserve", "delete"],
  config: ["set", "rollback", "delete"],
  counter: ["add", "reset"],
  dispatch: [
    "offer",
    "cancel",
    "accept",
    "extend",
    "decline",
    "complete",
    "release",
    "delete",
    "deleteAll",
  ],
  document: ["append", "compact", "saveVersion", "deleteVersion", "announce", "delete"],
  election: ["extendLease", "releaseLease"],
  group: ["lease", "extendLease", "releaseLease"],
  guard: ["admit", "delete"],
  inbox: ["receive"],
  inventory: ["stock", "withdraw", "hold", "extend", "confirm", "void", "restock", "delete"],
  kv: ["put", "delete"],
  latch: ["countDown", "delete"],
  limit: ["allow", "reserve", "settle", "reset"],
  lock: ["extendLease", "releaseLease", "revoke"],
  locks: ["extendLease", "releaseLease"],
  once: ["begin", "extend", "finish", "fail", "forget", "resolve", "delete", "deleteAll"],
  outbox: [
    "publish",
    "claim",
    "extend",
    "complete",
    "fail",
    "snooze",
    "release",
    "retry",
    "retryAll",
    "cancel",
    "pause",
    "resume",
    "setPolicy",
    "override",
    "clearOverride",
    "delete",
  ],
  queue: [
    "add",
    "addMany",
    "claim",
    "extend",
    "complete",
    "fail",
    "snooze",
    "release",
    "retry",
    "retryAll",
    "cancel",
    "cancelAll",
    "pause",
    "resume",
    "setPolicy",
    "override",
    "clearOverride",
    "deleteJob",
    "delete",
  ],
  registry: ["lease", "releaseLease", "delete"],
  rwlock: ["extendLease", "releaseLease"],
  saga: [
    "start",
    "signal",
    "cancel",
    "resume",
    "compensate",
    "retry",
    "retryAll",
    "skip",
    "setPolicy",
    "override",
    "clearOverride",
    "delete",
    "deleteAll",
  ],
  sagaGuard: ["run", "compensate"],
  schedule: ["addTo", "setPolicy", "runNow", "backfill", "pause", "resume", "delete"],
  semaphore: ["extendLease", "releaseLease"],
  sequence: ["next", "trim", "delete"],
  shards: ["create", "split", "merge", "move", "unpin", "drain", "undrain", "delete"],
  snowflake: ["next", "lease", "delete"],
  topic: [
    "publish",
    "publishMany",
    "producer",
    "create",
    "setPolicy",
    "consume",
    "ack",
    "reset",
    "retry",
    "skip",
    "redrive",
    "discard",
    "deleteGroup",
    "delete",
  ],
  twoPhase: ["recover"],
  waitingRoom: ["enter", "leave"],
  windows: ["flush", "delete"],
} as const;

type Kind = keyof typeof WRITES;
type Write = (...args: never) => Promise<unknown>;
type HandleOf<K extends Kind> = Readonly<Record<(typeof WRITES)[K][number], Write>>;

/** Replaces the writing methods of a new `handle` with ones that `close()` waits for, and returns it. */
export function trackWrites<K extends Kind, H extends HandleOf<K>>(
  { commitment: layer }: OnCommitment,
  kind: K,
  handle: H,
): H {
  const on = { layer, object: "name" in handle ? `${kind} ${String(handle.name)}` : kind };
  const methods = handle as Record<string, Write>;
  for (const name of WRITES[kind]) {
    const write = must(methods[name], name);
    methods[name] = (...args: unknown[]) =>
      finishBeforeClose(on, Reflect.apply(write, handle, args));
  }
  return handle;
}
