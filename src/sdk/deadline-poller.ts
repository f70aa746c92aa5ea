/**
 * Acts on deadlines where the backend does not run our code. Every connected client takes part, whatever primitives it uses.
 *
 * Invariants:
 * I1 a record is fired by the transaction that removes it, so two clients do no harm.
 * I2 the client that fired last goes on to fire on time. Another one takes over when it finds the same record in front twice, and that
 * is 300 ms late. That saves double work and needs no lock.
 * I3 each client looks at least every 600 ms. So a killed client delays nothing by more than 900 ms.
 * I4 a record that cannot be fired stays, and does not hold up those behind it.
 * I5 waiting does not keep the process alive.
 * Cost: about two reads a second for each client.
 */
import type { Bytes } from "../base/bytes.ts";
import { after } from "../base/bytes.ts";
import { DUE_END, DUE_PREFIX, dueTime, fireDue, parseDue, prefixed } from "../contract/due.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { procedure, procedureSet } from "../contract/procedure.ts";
import type { KeyValue } from "../contract/requests.ts";
import { hostClock, idleClock } from "../host/clock.ts";
import { allProcedures } from "../mechanisms/procedures.ts";
import { sleep } from "../base/ports/clock.ts";

const FIRST_LOOK_MS = 1_000;
const LATE_MS = 300;
const LOOK_MS = 600;
/** Of a client that has fired within the last `BUSY_MS`: where there was one deadline, short ones may follow. */
const BUSY_LOOK_MS = 100;
const BUSY_MS = 5_000;
/** Records that are fired at once. */
const PAGE = 32;

const procedures = procedureSet(allProcedures);

interface Due {
  readonly key: Bytes;
  readonly modRevision: number;
  readonly inMs: number;
  /** Of the procedure that it names. */
  readonly ignoresRevisions: true | undefined;
}

const front = procedure(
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

/** Records of one object would conflict with each other. With one contention they share commits instead. */
const fire = { ...fireDue(procedures, prefixed), contention: () => "due" };

/**
 * Fires what is due, until `keyspace` is closed. Resolves after the first look, or after a second: the first call of a short program
 * should not find a lock whose deadline passed while nobody was connected.
 */
export async function pollDeadlines(keyspace: Keyspace): Promise<void> {
  const looked = new AbortController();
  void react(keyspace, () => looked.abort());
  await sleep(hostClock, FIRST_LOOK_MS, looked.signal);
}

async function react(keyspace: Keyspace, hasLooked: () => void): Promise<void> {
  const closed = new AbortController();
  const { signal } = closed;
  keyspace.observe((state) => state === "closed" && closed.abort());
  let isInCharge = true;
  let firedAt = -Infinity;
  let inFront: Bytes | undefined;

  /** Returns the time until there is more to do, ms. */
  const look = async (): Promise<number> => {
    const [first] = (await keyspace.run(front, { from: DUE_PREFIX, limit: 1 }, { signal })).result;
    const hasMoved = first?.key !== inFront;
    inFront = first?.key;
    const waitMs = (first?.inMs ?? Infinity) + (isInCharge ? 0 : LATE_MS);
    if (!isInCharge && hasMoved) return Math.max(waitMs, LATE_MS);
    if (waitMs > 0) return waitMs;
    const { lead, nextInMs } = await fireFront(keyspace, signal);
    if (lead !== 0) isInCharge = lead > 0;
    if (lead <= 0) return nextInMs;
    firedAt = idleClock.monotonicMs();
    // What was fired may have set a deadline that is due at once.
    return 0;
  };

  while (!signal.aborted) {
    const waitMs = await look().catch(() => Infinity);
    hasLooked();
    const isBusy = isInCharge && idleClock.monotonicMs() - firedAt < BUSY_MS;
    const pauseMs = isBusy ? BUSY_LOOK_MS : LOOK_MS * (0.7 + 0.3 * Math.random());
    await sleep(idleClock, Math.min(waitMs, pauseMs), signal);
  }
}

/** Fires what is due. `lead`: how many more records this client fired than it found gone. It stops when another one is faster. */
async function fireFront(
  keyspace: Keyspace,
  signal: AbortSignal,
): Promise<{ readonly lead: number; readonly nextInMs: number }> {
  let lead = 0;
  for (let from = DUE_PREFIX; ;) {
    const { result: records } = await keyspace.run(front, { from, limit: PAGE }, { signal });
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
    // A record that cannot be read fails alone, when it is fired.
    return undefined;
  }
}
