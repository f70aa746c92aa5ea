/**
 * Fires deadlines on backends that do not run Quorate's code. Every active client polls,
 * regardless of which primitives it uses. An idle client wakes only for the next deadline that it
 * has seen. A read-only client fires nothing.
 *
 * Invariants:
 * - I1 The transaction that fires a record also deletes it, so concurrent pollers are safe.
 * - I2 The client that fired last keeps firing on time. Another client takes over when it sees the
 *   same first record twice and that record is 300 ms overdue. This avoids duplicate work without a
 *   lock.
 * - I3 Each active client polls at least every 600 ms, so a killed client delays a deadline by at
 *   most 900 ms.
 * - I4 A record that cannot be fired stays in the index and does not block later records. It is
 *   logged, and retried after a growing pause.
 * - I5 Waiting for the next poll does not keep the process alive.
 * - I6 Namespaces take turns. The poller lists records faster than it fires them, so it soon finds
 *   those that wait behind the backlog of another namespace.
 * - I7 On etcd, records whose commit keeps conflicting go on by object, and the poller does not wait.
 *
 * Cost: about two reads per second for each active client.
 */
import { must } from "../base/assert.ts";
import { after, type Bytes } from "../base/bytes.ts";
import { asFailure, QuorateError } from "../base/errors.ts";
import { BEAT_MS, type Clock, idle, sleep, toBeat } from "../base/ports/clock.ts";
import type { Entropy } from "../base/ports/entropy.ts";
import { DeadlineFailures, reasonOf } from "../contract/deadline-failures.ts";
import { DeadlineTurns } from "../contract/deadline-turns.ts";
import {
  DEADLINE_BYTES_MAX,
  DEADLINE_END,
  DEADLINE_PREFIX,
  deadlineObject,
  deadlineTime,
  fireDeadline,
  namespacesOf,
  noteTrouble,
  parseDeadline,
  type FireArgs,
  type FireResult,
} from "../contract/deadline.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { procedure, procedureSet, type Procedure } from "../contract/procedure.ts";
import type { KeyValue } from "../contract/requests.ts";
import { exceedsLimit } from "../mechanisms/kit/records/batch.ts";
import { allProcedures } from "../mechanisms/procedures.ts";

const TAKEOVER_MS = 300;
const POLL_MS = 600;
/**
 * The shorter poll interval, used if this client has processed an expired deadline within the last
 * `BUSY_MS`. One deadline is often followed by more.
 */
const BUSY_POLL_MS = 100;
const BUSY_MS = 5_000;
const WARN_EVERY_MS = 600_000;
/** The maximum number of expired deadlines that are processed concurrently. */
const PAGE = 32;
/** Behind a backlog, a listing grows up to this many records, or about this many bytes. */
const LISTED_MAX = 512;
const LISTED_BYTES = 262_144;
/** While this many records wait for their turn, most others are left to a later listing. */
const WAITING_MAX = 10_000;

const procedures = procedureSet(allProcedures);

interface ListedDeadline {
  readonly key: Bytes;
  readonly modRevision: number;
  readonly inMs: number;
  readonly bytes: number;
  /** Copied from the procedure that runs when the deadline expires. */
  readonly ignoresRevisions: true | undefined;
}

interface PollerOptions {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger?: CommitmentLayer["logger"];
}

interface Poller {
  readonly clock: Clock;
  readonly keyspace: Keyspace;
  readonly signal: AbortSignal;
  readonly failures: DeadlineFailures;
  /** The keys of the records that are still firing after conflicts (I7), by object. */
  readonly contended: Map<string, Set<string>>;
  readonly wake: () => void;
  readonly logger: CommitmentLayer["logger"];
}

const readEarliest = procedure(
  "ordering/deadline/front@1",
  (tx, { from, limit }: { readonly from: Bytes; readonly limit: number }) =>
    tx.range(from, DEADLINE_END, { limit }).map((kv) => listingOf(kv, tx.now)),
  () => "due front",
);

/**
 * Deadlines of the same object would conflict if they were committed separately. Giving them the
 * same `contention` key batches them into shared commits.
 */
const fire = { ...fireDeadline(procedures), contention: () => "due" };

/** An executor runs these for the pollers of other clients, so that they do not conflict with it. */
export const pollerProcedures: readonly Procedure<never, unknown>[] = [
  readEarliest,
  fire,
  noteTrouble,
];

export interface DeadlinePoller {
  /** Switches regular polling off or on. After switching it on, resolves when a poll has ended. */
  setPolling(isOn: boolean): Promise<void>;
}

/** Processes expired deadlines from the first `setPolling(true)` until `keyspace` is closed. */
export function pollDeadlines(keyspace: Keyspace, options: PollerOptions): DeadlinePoller {
  const { entropy, logger } = options;
  const clock = idle(options.clock);
  const closed = new AbortController();
  const { signal } = closed;
  /** Aborting this controller wakes the poll loop. */
  let pause = new AbortController();
  keyspace.observe((state) => {
    if (state !== "closed") return;
    closed.abort();
    pause.abort();
  });
  const wake = (): void => void (isPolling && pause.abort());
  const poller = {
    clock,
    wake,
    contended: new Map(),
    keyspace,
    signal,
    logger,
    failures: new DeadlineFailures(),
  };
  let retrying: Promise<void> | undefined;
  let looping: Promise<void> | undefined;
  let isPolling = false;
  const waiters: (() => void)[] = [];
  let isInCharge = true;
  let firedAt = -Infinity;
  let firstKey: Bytes | undefined;
  let warnedAt = -Infinity;

  /** Polls once. Returns the time until this client should process the next deadline, in ms. */
  const poll = async (): Promise<number> => {
    if (keyspace.status().isReadOnly === true) return Infinity;
    const [first] = await list(poller, DEADLINE_PREFIX, 1);
    const hasMoved = first?.key !== firstKey;
    firstKey = first?.key;
    const waitMs = (first?.inMs ?? Infinity) + (isInCharge ? 0 : TAKEOVER_MS);
    if (!isInCharge && hasMoved) return Math.max(waitMs, TAKEOVER_MS);
    if (waitMs > 0) return waitMs;
    const { lead, nextInMs } = await fireDeadlines(poller);
    if (lead !== 0) isInCharge = lead > 0;
    if (lead <= 0) return nextInMs;
    firedAt = clock.monotonicMs();
    // Poll again immediately, because a procedure that just ran may have set a deadline that has
    // already passed.
    return 0;
  };

  const onFailedPoll = (error: unknown): number => {
    // The connection itself logs an outage.
    if (signal.aborted || isTransient(error) || clock.monotonicMs() - warnedAt < WARN_EVERY_MS)
      return POLL_MS;
    warnedAt = clock.monotonicMs();
    const reason = reasonOf(asFailure(error, "poll"));
    logger?.warn(
      `${keyspace.label}: this client cannot read the deadlines, and fires none: ${reason}`,
    );
    return POLL_MS;
  };

  const loop = async (): Promise<void> => {
    while (!signal.aborted) {
      pause = new AbortController();
      const served = waiters.splice(0);
      // A client that returns from a pause cannot know whether another client is in charge.
      if (served.length > 0) isInCharge = true;
      const waitMs = await poll().catch(onFailedPoll);
      for (const resolve of served) resolve();
      retrying ??= retryFailed(poller).finally(() => (retrying = undefined));
      const isBusy = isInCharge && clock.monotonicMs() - firedAt < BUSY_MS;
      const jitterMs = entropy.u32() % BEAT_MS;
      const pauseMs = isBusy ? BUSY_POLL_MS : toBeat(clock, POLL_MS - jitterMs);
      await sleep(clock, isPolling ? Math.min(waitMs, pauseMs) : waitMs, pause.signal);
    }
  };

  return {
    setPolling: (isOn) =>
      new Promise((resolve) => {
        isPolling = isOn;
        if (!isOn || signal.aborted) return resolve();
        waiters.push(resolve);
        pause.abort();
        looping ??= loop();
      }),
  };
}

/**
 * Processes all expired deadlines, but stops early if another client is faster. The returned `lead`
 * is the number that this client processed, minus the number that other clients processed first.
 */
async function fireDeadlines(
  poller: Poller,
): Promise<{ readonly lead: number; readonly nextInMs: number }> {
  const { clock } = poller;
  const turns = new DeadlineTurns();
  const listed = new Map<Bytes, ListedDeadline>();
  let lead = 0;
  let nextInMs = Infinity;
  let limit = PAGE;
  let relistAt = 0;
  let from: Bytes | undefined = DEADLINE_PREFIX;
  while (from !== undefined || !turns.isEmpty) {
    if (from !== undefined) {
      const records: readonly ListedDeadline[] = await list(poller, from, limit);
      const due = records.filter(({ inMs }) => inMs <= 0);
      const wanted = due.filter((each) => !poller.failures.has(each));
      for (const record of listed.size < WAITING_MAX ? wanted : onePerNamespace(wanted)) {
        listed.set(record.key, record);
        turns.add(record.key);
      }
      const last = due[limit - 1];
      from = last && after(last.key);
      nextInMs = records[due.length]?.inMs ?? Infinity;
      relistAt = clock.monotonicMs() + TAKEOVER_MS;
      const largest = Math.max(1, ...records.map(({ bytes }) => bytes));
      limit = Math.min(LISTED_MAX, 4 * limit, Math.ceil(LISTED_BYTES / largest));
    }
    const before = lead;
    const firing = Array.from({ length: PAGE }, async () => {
      const key = turns.take();
      if (key === undefined) return;
      const record = must(listed.get(key), "a record was listed");
      listed.delete(key);
      const result = await fireUnlessHeldUp(poller, record);
      if (result !== "failed" && result !== "held up") lead += result === "fired" ? 1 : -1;
    });
    await Promise.allSettled(firing);
    if (lead < before) return { lead: lead - before, nextInMs };
    // Records can be set for any time, so a long pass begins its listing again.
    if (lead > before && !turns.isEmpty && clock.monotonicMs() > relistAt) from ??= DEADLINE_PREFIX;
  }
  return { lead, nextInMs };
}

function onePerNamespace(records: readonly ListedDeadline[]): Iterable<ListedDeadline> {
  return new Map(records.map((each) => [namespacesOf(each.key).join(), each])).values();
}

/** Lists records from the key `from` on. If they are too large to read, lists only their keys. */
async function list(
  { keyspace, signal }: Poller,
  from: Bytes,
  limit: number,
): Promise<readonly ListedDeadline[]> {
  try {
    return (await keyspace.run(readEarliest, { from, limit }, { signal })).result;
  } catch (error) {
    if (!exceedsLimit(error)) throw error;
  }
  const range = { key: from, end: DEADLINE_END, limit, keysOnly: true, skipCount: true };
  const { kvs } = await keyspace.call({ kind: "range", ...range }, { signal });
  const { time } = await keyspace.call({ kind: "status", isBrief: true }, { signal });
  return kvs.map((kv) => listingOf(kv, time));
}

function listingOf(kv: KeyValue, now: number): ListedDeadline {
  return {
    key: kv.key,
    modRevision: kv.modRevision,
    // A key without a time counts as due, so that it is reported and then skipped.
    inMs: (deadlineTime(kv.key) || 0) - now,
    bytes: kv.key.length + kv.value.length,
    ignoresRevisions: ignoresRevisions(kv),
  };
}

/** Retries the failed records whose pause is over, one at a time. */
async function retryFailed(poller: Poller): Promise<void> {
  const { clock, failures } = poller;
  try {
    while (failures.next !== undefined && failures.next.atMs <= clock.monotonicMs())
      if ((await fireUnlessHeldUp(poller, failures.next)) === "held up") return;
  } catch {
    // The next poll continues with the same record.
  }
}

/** "held up" means that the record goes on firing after conflicts, or waits for one that does. */
type Firing = FireResult | "failed" | "held up";

function fireUnlessHeldUp(poller: Poller, record: FireArgs): Promise<Firing> {
  const { contended } = poller;
  const object = deadlineObject(record.key);
  return new Promise((resolve, reject) => {
    if (contended.has(object)) return resolve("held up");
    const firing = fireRecord(poller, record, () => {
      const keys = contended.get(object) ?? new Set();
      contended.set(object, keys.add(record.key));
      const end = (): void => {
        keys.delete(record.key);
        if (keys.size === 0) contended.delete(object);
      };
      firing.finally(end).then(poller.wake, () => {});
      resolve("held up");
      return `due of ${object}`;
    });
    firing.then(resolve, reject);
  });
}

/** Fires one record, and logs it if it fails. Throws if the fault lies with the backend. */
async function fireRecord(
  { clock, keyspace, signal, failures, logger }: Poller,
  {
    key,
    modRevision,
    ignoresRevisions,
  }: FireArgs & Partial<Pick<ListedDeadline, "ignoresRevisions">>,
  separate: () => string,
): Promise<FireResult | "failed"> {
  const record = { key, modRevision };
  // A note is only a hint. If it cannot be written, the log still names the record.
  const note = (args: { readonly why?: string }): Promise<unknown> =>
    keyspace.run(noteTrouble, { key, ...args }, { signal }).catch(() => {});
  try {
    const own = { ...fire, ignoresRevisions, separate };
    const { result } = await keyspace.run(own, record, { signal });
    if (failures.delete(key)) await note({});
    return result;
  } catch (error) {
    if (signal.aborted || isTransient(error)) throw error;
    const failure = asFailure(error, "procedure");
    const warning = failures.add(record, failure, clock.monotonicMs());
    if (warning !== undefined) logger?.warn(`${keyspace.label}: ${warning}`);
    await note({ why: reasonOf(failure) });
    return "failed";
  }
}

/** Reports whether the fault lies with the backend, and not with a record. */
function isTransient(error: unknown): boolean {
  if (!QuorateError.is(error)) return false;
  return error.retry !== "never" || error.code === "CLOSED" || error.code === "MOVED";
}

function ignoresRevisions({ key, value }: KeyValue): true | undefined {
  if (value.length > DEADLINE_BYTES_MAX) return undefined;
  try {
    return procedures.get(parseDeadline(key, value).procedure)?.ignoresRevisions;
  } catch {
    // Ignore a deadline record that cannot be decoded. It fails later, when it is processed,
    // without affecting other deadlines.
    return undefined;
  }
}
