/**
 * Fires deadlines on backends that do not run Quorate's code. Every connected client polls,
 * regardless of which primitives it uses.
 *
 * Invariants:
 * - I1 The transaction that fires a record also deletes it, so concurrent pollers are safe.
 * - I2 The client that fired last keeps firing on time. Another client takes over when it sees the
 *   same first record twice and that record is 300 ms overdue. This avoids duplicate work without a
 *   lock.
 * - I3 Each client polls at least every 600 ms, so a killed client delays a deadline by at most 900
 *   ms.
 * - I4 A record that cannot be fired stays in the index and does not block later records.
 * - I5 Waiting for the next poll does not keep the process alive.
 *
 * Cost: about two reads per second for each client.
 */
import type { Bytes } from "../base/bytes.ts";
import { after } from "../base/bytes.ts";
import { DUE_END, DUE_PREFIX, dueTime, fireDue, parseDue, withKeyPrefix } from "../contract/due.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { procedure, procedureSet } from "../contract/procedure.ts";
import type { KeyValue } from "../contract/requests.ts";
import { hostClock, idleClock } from "../host/clock.ts";
import { allProcedures } from "../mechanisms/procedures.ts";
import { sleep } from "../base/ports/clock.ts";

const FIRST_POLL_MS = 1_000;
const TAKEOVER_MS = 300;
const POLL_MS = 600;
/**
 * The shorter poll interval, used if this client has processed an expired deadline within the last
 * `BUSY_MS`. One deadline is often followed by more.
 */
const BUSY_POLL_MS = 100;
const BUSY_MS = 5_000;
/** The maximum number of expired deadlines that are processed concurrently. */
const PAGE = 32;

const procedures = procedureSet(allProcedures);

interface Due {
  readonly key: Bytes;
  readonly modRevision: number;
  readonly inMs: number;
  /** Copied from the procedure that runs when the deadline expires. */
  readonly ignoresRevisions: true | undefined;
}

const readEarliest = procedure(
  "ordering/due/front@1",
  (tx, { from, limit }: { readonly from: Bytes; readonly limit: number }) =>
    tx.range(from, DUE_END, { limit }).map((kv): Due => ({
      key: kv.key,
      modRevision: kv.modRevision,
      inMs: dueTime(kv.key) - tx.now,
      ignoresRevisions: ignoresRevisions(kv),
    })),
  () => "due front",
);

/**
 * Deadlines of the same object would conflict if they were committed separately. Giving them the
 * same `contention` key batches them into shared commits.
 */
const fire = { ...fireDue(procedures, withKeyPrefix), contention: () => "due" };

/**
 * Processes expired deadlines in the background until `keyspace` is closed. Resolves after the
 * first poll, or after one second at most. This keeps a program's first call from seeing a lock
 * that expired while no client was connected.
 */
export async function pollDeadlines(keyspace: Keyspace): Promise<void> {
  const polled = new AbortController();
  void pollLoop(keyspace, () => polled.abort());
  await sleep(hostClock, FIRST_POLL_MS, polled.signal);
}

async function pollLoop(keyspace: Keyspace, onPolled: () => void): Promise<void> {
  const closed = new AbortController();
  const { signal } = closed;
  keyspace.observe((state) => state === "closed" && closed.abort());
  let isInCharge = true;
  let firedAt = -Infinity;
  let firstKey: Bytes | undefined;

  /** Polls once. Returns the time until this client should process the next deadline, in ms. */
  const poll = async (): Promise<number> => {
    const [first] = (await keyspace.run(readEarliest, { from: DUE_PREFIX, limit: 1 }, { signal }))
      .result;
    const hasMoved = first?.key !== firstKey;
    firstKey = first?.key;
    const waitMs = (first?.inMs ?? Infinity) + (isInCharge ? 0 : TAKEOVER_MS);
    if (!isInCharge && hasMoved) return Math.max(waitMs, TAKEOVER_MS);
    if (waitMs > 0) return waitMs;
    const { lead, nextInMs } = await fireDueRecords(keyspace, signal);
    if (lead !== 0) isInCharge = lead > 0;
    if (lead <= 0) return nextInMs;
    firedAt = idleClock.monotonicMs();
    // Poll again immediately, because a procedure that just ran may have set a deadline that has
    // already passed.
    return 0;
  };

  while (!signal.aborted) {
    const waitMs = await poll().catch(() => Infinity);
    onPolled();
    const isBusy = isInCharge && idleClock.monotonicMs() - firedAt < BUSY_MS;
    const pauseMs = isBusy ? BUSY_POLL_MS : POLL_MS * (0.7 + 0.3 * Math.random());
    await sleep(idleClock, Math.min(waitMs, pauseMs), signal);
  }
}

/**
 * Processes all expired deadlines, but stops early if another client is faster. The returned `lead`
 * is the number that this client processed, minus the number that other clients processed first.
 */
async function fireDueRecords(
  keyspace: Keyspace,
  signal: AbortSignal,
): Promise<{ readonly lead: number; readonly nextInMs: number }> {
  let lead = 0;
  for (let from = DUE_PREFIX; ;) {
    const { result: records } = await keyspace.run(readEarliest, { from, limit: PAGE }, { signal });
    const due = records.filter(({ inMs }) => inMs <= 0);
    const before = lead;
    const firing = due.map(async ({ key, modRevision, ignoresRevisions }) => {
      const { result } = await keyspace.run(
        { ...fire, ignoresRevisions },
        { key, modRevision },
        { signal },
      );
      lead += result === "fired" ? 1 : -1;
    });
    await Promise.allSettled(firing);
    const nextInMs = records[due.length]?.inMs ?? Infinity;
    if (lead < before) return { lead: lead - before, nextInMs };
    const last = due[PAGE - 1];
    if (last === undefined) return { lead, nextInMs };
    from = after(last.key);
  }
}

function ignoresRevisions({ key, value }: KeyValue): true | undefined {
  try {
    return procedures.get(parseDue(key, value).procedure)?.ignoresRevisions;
  } catch {
    // Ignore a deadline record that cannot be decoded. It fails later, when it is processed,
    // without affecting other deadlines.
    return undefined;
  }
}
